"""Checks that a bucket in Rucket can receive a pass, creates the bucket, and begins the pass."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.importer.objects.connection import RejectedError, TransientError
from rucket.importer.objects.coverage import vanished_advice
from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import OperatingError
from rucket.model.objects.imports import BucketModes, ImportControl, ImportState

if TYPE_CHECKING:
    from rucket.importer.objects.report import BucketReport, Options
    from rucket.importer.objects.source import SourceBucket
    from rucket.importer.objects.source_listing import SourceListing
    from rucket.importer.objects.target import TargetBucket

_IMPORT_ACTION: Final = "admin:ImportObjects"


async def begin_pass(
    listing: SourceListing, target: TargetBucket, options: Options, report: BucketReport
) -> bool:
    """Begins a pass unless it is a dry run. Returns whether Rucket now has the bucket."""
    source = listing.source
    identity = f"{source.connection.url}/{source.name}"
    exists = await target.load_state()
    report.finished = target.state.phase == "finished"
    _check_state(target, identity)
    is_open = exists and target.state.phase != "running"
    is_used = is_open and await target.has_versions()
    if is_used and not options.changes_used_buckets:
        raise OperatingError(
            "Rucket's bucket already contains objects, and an import would block its writers. "
            "Import into an empty bucket, or pass --change-used-buckets"
        )
    try:
        await listing.inspect()
    except RejectedError as error:
        if error.code == "NoSuchBucket" and target.state.phase == "running":
            raise OperatingError(f"{vanished_advice(target.name)} ({error})") from error
        raise
    for text in await check_distinct(source, target):
        report.warn(text)
    needs_locks = bool(source.has_locks) and not options.skips_locks
    if exists:
        await check_locks(source, target, options)
    modes = None
    if target.state.phase == "none" and not is_used:
        modes = _modes(source, options, is_new=not exists)
    if not exists:
        report.warn(
            "The bucket is new in Rucket. This command does not copy its policy, lifecycle "
            "rules, default encryption or default retention"
        )
    if modes is not None:
        _describe(modes, report)
    if options.is_dry_run:
        return exists
    if not exists:
        await target.create(has_locks=needs_locks)
    await target.control(ImportControl("begin", identity, modes=modes))
    return True


async def check_distinct(source: SourceBucket, target: TargetBucket) -> list[str]:
    """Refuses to compare a bucket with itself, after the source's address has moved to Rucket.

    Returns a warning if the source is a Rucket server that does not reveal its imports.
    """
    if target.state.phase == "none":
        return []
    connection, query = source.connection, {"x-rucket-import": "", "max-keys": "0"}
    try:
        response = await connection.call("GET", source.name, query, is_brief=True)
        state = json_decoder(ImportState).decode(response.body)
    except RejectedError as error:
        warning = (
            f"The source is a Rucket server too. Check that {connection.url} does not route to the "
            "destination, which would then be compared with itself"
        )
        return [warning] if _IMPORT_ACTION in str(error) else []
    except TransientError, msgspec.DecodeError, UnicodeError:
        return []
    if (state.source, state.started_ms) == (target.state.source, target.state.started_ms):
        raise OperatingError(
            f"{connection.url} routes to Rucket, so the bucket would be compared with itself. Use "
            "an address that still reaches the old store"
        )
    return []


async def check_locks(source: SourceBucket, target: TargetBucket, options: Options) -> None:
    """Refuses an existing bucket that cannot keep the source's locks."""
    needs_locks = source.has_locks and not options.skips_locks
    if needs_locks and not await target.has_setting("object-lock", b">Enabled<"):
        raise OperatingError(
            "Object Lock is enabled in the source, but not in Rucket's bucket. Enable it, or "
            "pass --skip-locks"
        )


def _check_state(target: TargetBucket, identity: str) -> None:
    if target.state.phase == "finished":
        raise OperatingError(
            f"the import from {target.state.source} is finished, so the bucket refuses further "
            "passes. Nothing was compared. Use `rucket import compare` to look for missing versions"
        )
    if target.state.phase == "running" and target.state.source != identity:
        raise OperatingError(
            f"the bucket is being imported from {target.state.source}. Use that source, or "
            f"run `rucket import abandon {target.name}`"
        )


def _modes(source: SourceBucket, options: Options, *, is_new: bool) -> BucketModes | None:
    """No read-only request shows whether a source applies ACLs, so every bucket ignores them."""
    strips_slashes = source.is_minio if options.strips_slashes is None else options.strips_slashes
    modes = BucketModes(not options.keeps_acls, strips_slashes, source.is_minio, is_new)
    return modes if modes.ignores_acls or strips_slashes or modes.expires_uploads else None


def _describe(modes: BucketModes, report: BucketReport) -> None:
    subject = "The bucket" if modes.is_new else "Unless you have configured its ACLs, the bucket"
    if modes.ignores_acls:
        report.warn(
            f"{subject} ignores ACLs, so that no upload becomes public. If applications need "
            "ACLs, pass --keep-acls in the first pass"
        )
    if modes.strips_slashes:
        report.warn(
            f"{subject} strips leading slashes from keys, as MinIO does. To prevent this, pass "
            "--keep-slashes in the first pass"
        )
