"""Runs a pass of the import: lists both stores, and applies the differences.

A pass keeps no state of its own, so the next pass resumes an interrupted pass.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeVar

from rucket.migration.objects.changes import Changes
from rucket.migration.objects.connection import RejectedError
from rucket.migration.objects.inventory import open_inventory
from rucket.migration.objects.report import BucketReport
from rucket.migration.objects.source import SourceBucket, UncopyableError
from rucket.migration.objects.source_listing import SourceListing
from rucket.migration.objects.target import TargetBucket
from rucket.migration.objects.workers import drain
from rucket.model.errors import OperatingError
from rucket.model.imports import ImportControl

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Mapping

    from rucket.migration.objects.connection import S3Connection
    from rucket.migration.objects.inventory import Inventory, Pair
    from rucket.migration.objects.listing import Listed
    from rucket.migration.objects.report import Observer, Options
    from rucket.model.imports import StoredVersion

T = TypeVar("T")

_ORDER_MARGIN_MS: Final = 1000
_HIDDEN_OBJECTS: Final = '"Hidden objects" in the guide "Moving from MinIO"'


@dataclass(frozen=True)
class ObjectImport:
    """An import from one store into Rucket."""

    source: S3Connection
    target: S3Connection
    options: Options
    observer: Observer

    async def run(self, buckets: Mapping[str, str]) -> list[BucketReport]:
        """Runs one pass. `buckets` maps the names in the source to the names in Rucket.

        No bucket is finished unless all buckets are ready. After a failed last pass, the writers
        can therefore return to the source, and every bucket still accepts passes.
        """
        passes = [_BucketPass(self, BucketReport(*names)) for names in buckets.items()]
        for each in passes:
            await each.attempt(each.run)
        # A writer that was left running may change one bucket while the next bucket is copied.
        for each in passes:
            await each.attempt(each.confirm)
        unfinished = [each for each in passes if not each.report.finished]
        if all(each.report.confirmed is not None for each in unfinished):
            for each in unfinished:
                await each.attempt(each.finish)
        return [each.report for each in passes]


class _BucketPass:
    def __init__(self, job: ObjectImport, report: BucketReport) -> None:
        self.report = report
        self._options = job.options
        self._observer = job.observer
        self._tasks = job.source.tasks
        self._source = SourceBucket(job.source, report.source, job.options)
        self._listing = SourceListing(self._source, job.options)
        self._target = TargetBucket(job.target, report.destination)
        self._changes = Changes(self._source, self._target, job.options, job.observer, report)
        self._exists = False
        self._expected: tuple[bytes, int] | None = None
        self._newest_ms = job.target.clock.wall_ms()

    async def attempt(self, step: Callable[[], Awaitable[None]]) -> None:
        try:
            await step()
        except OperatingError as error:
            self.report.error = str(error)

    async def run(self) -> None:
        options, report = self._options, self.report
        await self._begin()
        with open_inventory() as inventory:
            await self._list(inventory)
            if not options.is_dry_run:
                await self._enable_versioning()
            self._report_other_writers(inventory)
            await self._copy(inventory)
            kept_count = await self._remove(inventory)
            await self._add_warnings()
            accepted_count = report.failed_permanently if options.accepts_missing else 0
            if not options.finishes or options.is_dry_run or report.failed > accepted_count:
                return
            self._expected = inventory.fingerprint(), kept_count

    async def confirm(self) -> None:
        if self._expected is not None:
            await self._compare_again(*self._expected)

    async def finish(self) -> None:
        await self._target.control(ImportControl("finish", pass_id=self._target.state.pass_id))
        self.report.finished = self._target.state.phase == "finished"

    async def _begin(self) -> None:
        source, target = self._source, self._target
        identity = f"{source.connection.url}/{source.name}"
        self._exists = await target.load_state()
        if target.state.phase == "finished":
            self.report.finished = True
            raise OperatingError(
                f"the import from {target.state.source} is finished, so the bucket refuses "
                "further passes. Nothing was compared"
            )
        if target.state.phase == "running" and target.state.source != identity:
            raise OperatingError(
                f"the bucket is being imported from {target.state.source}. Use that source, or "
                f"run `rucket import abandon {target.name}`"
            )
        is_open = self._exists and target.state.phase != "running"
        if is_open and not self._options.changes_used_buckets and await target.has_versions():
            raise OperatingError(
                "Rucket's bucket already contains objects, and an import would block its writers. "
                "Import into an empty bucket, or pass --change-used-buckets"
            )
        await self._listing.inspect()
        needs_locks = bool(source.has_locks) and not self._options.skips_locks
        if (
            self._exists
            and needs_locks
            and not await target.has_setting("object-lock", b">Enabled<")
        ):
            raise OperatingError(
                "Object Lock is enabled in the source, but not in Rucket's bucket. Enable it, or "
                "pass --skip-locks"
            )
        if not self._exists:
            self.report.warn(
                "The bucket is new in Rucket. This command does not copy its policy, lifecycle "
                "rules, default encryption or default retention"
            )
        if self._options.is_dry_run:
            return
        if not self._exists:
            await self._create(has_locks=needs_locks)
        await target.control(ImportControl("begin", identity))
        self._newest_ms = target.state.changed_ms - _ORDER_MARGIN_MS

    async def _create(self, *, has_locks: bool) -> None:
        await self._target.create(has_locks=has_locks)
        self._exists = True
        if self._source.is_minio:
            try:
                await self._target.adopt_minio_behavior()
            except RejectedError as error:
                self.report.warn(f"The bucket may treat ACLs and keys unlike MinIO: {error}")

    async def _enable_versioning(self) -> None:
        source, target = self._source, self._target
        is_versioned = source.versioning or source.has_version_ids
        if is_versioned and not await target.has_setting("versioning", b"<Status>"):
            is_suspended = source.versioning == "Suspended"
            await target.set_versioning("Suspended" if is_suspended else "Enabled")

    async def _list(self, inventory: Inventory) -> None:
        def record(page: list[Listed]) -> int:
            self._observer.advance(len(page))
            return inventory.add_listed(page)

        self._observer.begin_stage(f"Listing {self.report.source}")
        listings: list[Callable[[], Awaitable[None]]] = [lambda: self._listing.list_into(record)]
        if self._exists:
            listings.append(lambda: self._target.list_into(inventory.add_stored))
        await drain(self._tasks, iter(listings), lambda listing: listing(), len(listings))

    def _report_other_writers(self, inventory: Inventory) -> None:
        for version, is_conflict in inventory.not_imported():
            if is_conflict:
                reason = (
                    "this version in Rucket was not imported, and can hide the source's versions "
                    "of the key. Import into an empty bucket"
                )
                self._changes.fail(version, reason, is_permanent=True)
            else:
                self.report.warn("Rucket has objects from other writers, which were kept", 1)

    async def _copy(self, inventory: Inventory) -> None:
        report, options = self.report, self._options
        copy_count = copy_bytes = recheck_count = 0
        for pair in inventory.pairs(self._newest_ms):
            report.versions += not pair.listed.is_delete_marker
            report.delete_markers += pair.listed.is_delete_marker
            report.size_bytes += pair.listed.size_bytes
            if pair.is_equal:
                report.unchanged += 1
                if pair.stored is not None and pair.stored.modified_ms != pair.listed.modified_ms:
                    report.warn("Locked copies keep a date that the source has changed since", 1)
                recheck_count += not pair.listed.is_delete_marker
            elif pair.needs_copy:
                copy_count += 1
                copy_bytes += pair.listed.size_bytes
        if copy_count:
            verb, size_bytes = ("Checking", 0) if options.is_dry_run else ("Copying", copy_bytes)
            self._observer.begin_stage(f"{verb} {report.source}", copy_count, size_bytes)
            pairs = inventory.pairs(self._newest_ms)
            await self._for_each((each for each in pairs if each.needs_copy), self._changes.copy)
        if recheck_count and options.rechecks and not (options.skips_tags and options.skips_locks):
            self._observer.begin_stage(f"Tags and locks of {report.source}", recheck_count)
            pairs = filter(_is_copied_object, inventory.pairs(self._newest_ms))
            await self._for_each(pairs, self._changes.recheck)

    async def _remove(self, inventory: Inventory) -> int:
        """Removes the versions that the source has deleted. Returns how many of them remain."""
        report, changes = self.report, self._changes
        count = sum(1 for _ in inventory.unlisted())
        if not count:
            return 0
        if not report.versions + report.delete_markers and not self._options.allows_empty_source:
            raise OperatingError(
                f"the source's listing is empty, but Rucket has {count:,} imported versions. "
                "Nothing was removed. If the bucket was emptied on purpose, pass "
                "--allow-empty-source"
            )

        async def check(version: StoredVersion) -> None:
            with changes.isolating(version):
                if not await self._listing.is_absent(version):
                    if self._source.is_minio and (other := inventory.listed_ancestor(version.key)):
                        raise UncopyableError(
                            f"MinIO no longer lists this key, because the key {other!r} hides it. "
                            f"The copy was kept, but may be outdated. See {_HIDDEN_OBJECTS}"
                        )
                    raise OperatingError(
                        f"the source's listing is incomplete: it omits version "
                        f"{version.version_id} of {version.key!r}, which still exists. Nothing "
                        "was removed. Check the source, and run the command again"
                    )
                inventory.add_absent(version)

        self._observer.begin_stage(f"Deletions in {report.source}", 2 * count)
        await self._for_each(inventory.unlisted(), check)
        await self._for_each(inventory.absent(), changes.remove)
        return count - report.removed

    async def _for_each(self, items: Iterator[T], work: Callable[[T], Awaitable[None]]) -> None:
        async def counted(item: T) -> None:
            await work(item)
            self._observer.advance(1)

        await drain(self._tasks, items, counted, self._options.concurrency)
        await self._changes.flush()

    async def _add_warnings(self) -> None:
        source, options, encrypted_count = (
            self._source,
            self._options,
            self._changes.encrypted_count,
        )
        for applies, text in (
            (not source.lists_versions, "The source lists only the current objects"),
            (not source.supports_tags, "The source does not support tags"),
            (options.skips_tags, "Tags were neither copied nor compared"),
            (options.skips_locks, "Retention and legal holds were neither copied nor compared"),
        ):
            if applies:
                self.report.warn(text)
        if source.is_minio:
            self.report.warn(
                "If the keys a and a/b both exist, MinIO does not list a/b, which is then not "
                f"copied. See {_HIDDEN_OBJECTS}"
            )
        opposite = {"Enabled": "Suspended", "Suspended": "Enabled"}.get(source.versioning or "")
        if opposite and await self._target.has_setting("versioning", f">{opposite}<".encode()):
            self.report.warn(
                f"Versioning is {source.versioning} in the source, but {opposite} in Rucket. "
                "Check this setting before you switch the applications"
            )
        if encrypted_count and not await self._target.has_setting("encryption", b"<SSEAlgorithm>"):
            self.report.warn(
                "Encrypted versions are stored unencrypted, because Rucket's bucket has no "
                "default encryption",
                encrypted_count,
            )

    async def _compare_again(self, fingerprint: bytes, kept_count: int) -> None:
        """Lists both stores again. Only the versions that the pass has named may differ."""
        report = self.report
        with open_inventory() as inventory:
            await self._list(inventory)
            if inventory.fingerprint() != fingerprint:
                raise OperatingError(
                    "the source's listing changed during the last pass. Stop all writers and the "
                    "source's lifecycle rules, and run the command again"
                )
            equal_count = sum(pair.is_equal for pair in inventory.pairs(self._newest_ms))
            extra_count = sum(1 for _ in inventory.unlisted())
        if (equal_count, extra_count) != (report.unchanged + report.copied, kept_count):
            raise OperatingError(
                f"the final comparison found {equal_count:,} equal and {extra_count:,} surplus "
                f"versions in Rucket, instead of {report.unchanged + report.copied:,} and "
                f"{kept_count:,}. Run the command again"
            )
        report.confirmed = equal_count


def _is_copied_object(pair: Pair) -> bool:
    return pair.is_equal and not pair.listed.is_delete_marker
