"""Checks that a pass over all buckets covers every import from its source."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.importer.objects.connection import RejectedError
from rucket.importer.objects.report import BucketReport
from rucket.importer.objects.source_listing import list_buckets
from rucket.importer.objects.target import TargetBucket
from rucket.importer.objects.workers import drain

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.importer.objects.connection import S3Connection
    from rucket.importer.objects.report import Options


def vanished_advice(destination: str) -> str:
    """Returns the message for an import whose source bucket no longer exists."""
    return (
        "the source no longer has this bucket, but Rucket still serves its copy. Run `rucket "
        f"import abandon {destination}`, and then delete the bucket unless you want to keep it"
    )


def uncovered_report(old: str, new: str, text: str, options: Options) -> BucketReport:
    """Names a bucket with a warning, or in the last pass with an error."""
    report = BucketReport(old, new, is_covered=False)
    if options.finishes:
        report.error = text
    else:
        report.warn(text[0].upper() + text[1:])
    return report


async def uncovered_buckets(
    source: S3Connection, target: S3Connection, covered: Mapping[str, str], options: Options
) -> list[BucketReport]:
    """Returns a report for each bucket that a pass over `covered` has left out.

    These are the running imports whose source has vanished or has another name, and in the last
    pass the source's new buckets. In the last pass, each of these reports has an error.
    """
    reports = []

    def add(old: str, new: str, text: str) -> None:
        reports.append(uncovered_report(old, new, text, options))

    async def check(name: str) -> None:
        bucket = TargetBucket(target, name)
        try:
            await bucket.load_state()
        except RejectedError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            return  # This key cannot have imported into the bucket.
        url, _, old = bucket.state.source.rpartition("/")
        if bucket.state.phase != "running" or url != source.url:
            return
        if await _has_vanished(source, old):
            add(old, name, vanished_advice(name))
        else:
            advice = f"Name it as {old}:{name}, or run `rucket import abandon {name}`"
            add(old, name, f"this pass has not covered the running import. {advice}")

    names = set(await list_buckets(target)).difference(covered.values())
    await drain(target.tasks, iter(sorted(names)), check, options.concurrency)
    if options.finishes:
        for name in sorted(set(await list_buckets(source)).difference(covered)):
            advice = "Stop all writers, and run the command again"
            add(name, name, f"the bucket was created during the last pass. {advice}")
    return sorted(reports, key=lambda each: each.destination)


async def _has_vanished(source: S3Connection, name: str) -> bool:
    try:
        await source.document(name, {"versioning": ""})
    except RejectedError as error:
        return error.code == "NoSuchBucket"
    return False
