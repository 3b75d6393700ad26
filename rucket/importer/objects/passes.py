"""Runs a pass of the import: lists both stores, and applies the differences.

A pass keeps no state of its own, so the next pass resumes an interrupted pass.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.importer.objects.bucket_losses import bucket_losses
from rucket.importer.objects.caveats import (
    HIDDEN_OBJECTS,
    MISLEADING_ETAGS,
    listing_caveats,
    warn_about_copies,
)
from rucket.importer.objects.changed_pages import ChangedPages
from rucket.importer.objects.changes import Changes
from rucket.importer.objects.connection import RejectedError, TransientError
from rucket.importer.objects.coverage import uncovered_buckets, uncovered_report
from rucket.importer.objects.downtime import Downtime
from rucket.importer.objects.hidden_objects import (
    check_top_directory,
    require_hidden_keys,
    why_not_copied,
)
from rucket.importer.objects.inventory import open_inventory
from rucket.importer.objects.listing import ADDED_MARKER_PREFIX, NULL_VERSION, Listed
from rucket.importer.objects.preparation import begin_pass
from rucket.importer.objects.report import BucketReport
from rucket.importer.objects.source import ChangedError, SourceBucket, UncopyableError
from rucket.importer.objects.source_listing import SourceListing
from rucket.importer.objects.survey import STOP_WRITERS, Survey
from rucket.importer.objects.target import TargetBucket
from rucket.importer.objects.workers import drain, run_all
from rucket.model.errors import OperatingError
from rucket.model.objects.imports import ImportControl

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Mapping

    from rucket.importer.objects.changed_pages import KeyRange
    from rucket.importer.objects.connection import S3Connection
    from rucket.importer.objects.inventory import Inventory, Pair
    from rucket.importer.objects.report import Observer, Options
    from rucket.importer.objects.views import Fingerprint
    from rucket.model.objects.imports import StoredVersion


ORDER_MARGIN_MS: Final = 1000
_CHANGED: Final = f"the source's listing changed during the last pass. {STOP_WRITERS}"


@dataclass(frozen=True)
class ObjectImport:
    """An import from one store into Rucket."""

    source: S3Connection
    target: S3Connection
    options: Options
    observer: Observer

    async def run(
        self, buckets: Mapping[str, str], *, is_whole_store: bool = False
    ) -> list[BucketReport]:
        """Runs one pass. `buckets` maps the names in the source to the names in Rucket.

        No bucket is finished unless all buckets are ready. After a failed last pass, the writers
        can therefore return to the source, and every bucket still accepts passes.
        """
        check_top_directory(buckets, self.options)
        passes = [_BucketPass(self, BucketReport(*names)) for names in buckets.items()]
        for each in passes:
            await each.attempt(each.run)
        # A writer that was left running may change one bucket while the next bucket is copied.
        for each in passes:
            await each.attempt(each.confirm)
        if doubtful := [each for each in passes if each.is_doubtful]:
            for each in doubtful:
                await each.attempt(each.repeat)
            for each in passes:
                await each.attempt(each.confirm)
                if each.is_doubtful and not each.report.error:
                    each.report.error = _CHANGED
        uncovered = await self._uncovered(buckets) if is_whole_store else []
        unfinished = [each for each in passes if not each.report.finished]
        if not uncovered and all(each.report.confirmed is not None for each in unfinished):
            for each in unfinished:
                await each.attempt(each.finish)
        if self.options.estimates_downtime:
            for each in passes:
                await each.attempt(each.estimate)
        return [*(each.report for each in passes), *uncovered]

    async def _uncovered(self, buckets: Mapping[str, str]) -> list[BucketReport]:
        try:
            return await uncovered_buckets(self.source, self.target, buckets, self.options)
        except OperatingError as error:
            text = f"cannot check for buckets that have vanished from the source: {error}"
            return [uncovered_report("*", "*", text, self.options)]


class _Expected(NamedTuple):
    """What the last pass has found. `confirm` must find the same contents."""

    first: Fingerprint
    settled: Fingerprint
    equal_count: int
    is_disputed: bool
    has_overlapped: bool


class _BucketPass:
    """A pass over one bucket.

    While the writers are stopped, each listing is downtime. A last pass therefore copies from one
    listing, and the independent listing both confirms it and reveals a running writer. Only if the
    two disagree does `repeat` run the pass again from all the evidence.

    Attributes:
        is_doubtful: Whether the pass needs `repeat`.
    """

    def __init__(self, job: ObjectImport, report: BucketReport) -> None:
        self.report = report
        self.is_doubtful = False
        self._options = job.options
        self._observer = job.observer
        self._tasks = job.source.tasks
        self._source = SourceBucket(job.source, report.source, job.options)
        self._listing = SourceListing(self._source, job.options)
        self._target = TargetBucket(job.target, report.destination)
        self._changes = Changes(self._source, self._target, job.options, job.observer, report)
        self._downtime = Downtime(self._target, report, job.options.concurrency)
        self._pages = ChangedPages()
        self._exists = False
        self._expected: _Expected | None = None
        self._newest_ms = job.target.clock.wall_ms()

    async def attempt(self, step: Callable[[], Awaitable[None]]) -> None:
        try:
            await step()
        except OperatingError as error:
            self.report.error = str(error)
            self.report.confirmed = self._expected = None

    async def run(self) -> None:
        options, target = self._options, self._target
        self._exists = await begin_pass(self._listing, target, options, self.report)
        require_hidden_keys(self._source, options)
        if not options.is_dry_run:
            self._newest_ms = target.state.changed_ms - ORDER_MARGIN_MS
        is_urgent = options.finishes and not options.is_dry_run and target.state.pass_count > 1
        await self._synchronize(cross_checks=not is_urgent)

    async def repeat(self) -> None:
        await self._synchronize(cross_checks=True)

    async def confirm(self) -> None:
        expected, self.report.confirmed = self._expected, None
        if expected is None:
            return
        with open_inventory() as inventory:
            survey = self._survey(inventory)
            if expected.is_disputed:
                await survey.list_first()
                await survey.cross_check(suspects_fault=expected.has_overlapped)
                if survey.fingerprint() != expected.settled or any(inventory.views.unsettled()):
                    raise OperatingError(_CHANGED)
            else:
                with self._downtime.timing("confirmation"):
                    self.is_doubtful = not await survey.matches(expected.settled)
                if self.is_doubtful:
                    return
        self.report.confirmed = expected.equal_count

    async def finish(self) -> None:
        await self._target.control(ImportControl("finish", pass_id=self._target.state.pass_id))
        self.report.finished = self._target.state.phase == "finished"

    async def estimate(self) -> None:
        async def recheck(version: Listed) -> None:
            await self._changes.checks.read_attributes(version, None, None, [])

        if not (self.report.error or self.report.finished):
            await self._downtime.estimate(recheck, has_bucket=self._exists)

    def _survey(self, inventory: Inventory) -> Survey:
        options = self._options
        return Survey(
            self._listing, inventory.views, options, self._observer, is_strict=options.finishes
        )

    async def _synchronize(self, *, cross_checks: bool) -> None:
        options, report = self._options, self.report
        earlier, self._expected, self.is_doubtful = self._expected, None, False
        self._pages = ChangedPages()
        with open_inventory() as inventory:
            survey = self._survey(inventory)
            self._observer.begin_stage(f"Listing {report.source}")
            with self._downtime.timing("listing"):
                await run_all(self._tasks, survey.list_first, lambda: self._list_stored(inventory))
                first = survey.fingerprint()
            if earlier is not None and first != earlier.first:
                raise OperatingError(_CHANGED)
            if cross_checks or inventory.views.disputed_count() or inventory.views.is_empty():
                with self._downtime.timing("confirmation"):
                    await survey.cross_check()
            if not await self._confirm_deletions(inventory):
                inventory.clear_absent()
                await survey.cross_check(suspects_fault=True)
            if not options.is_dry_run:
                await self._enable_versioning()
            equal_count, kept_count = await self._apply(inventory)
            if earlier is None:
                await self._add_warnings()
            accepted_count = report.failed_permanently if options.accepts_missing else 0
            if not options.finishes or options.is_dry_run or report.failed > accepted_count:
                return
            if report.copied or report.removed:
                await self._compare_again(inventory, equal_count, kept_count)
            is_disputed = earlier is not None or bool(report.disputed_keys)
            settled = survey.fingerprint() if is_disputed else first
            self._expected = _Expected(
                first, settled, equal_count, is_disputed, survey.has_overlapped
            )

    async def _apply(self, inventory: Inventory) -> tuple[int, int]:
        """Returns how many versions should now be equal, and how many only Rucket should have."""
        report = self.report
        copied_before, removed_before = report.copied, report.removed
        report.versions = report.delete_markers = report.size_bytes = report.rechecked = 0
        report.failed = report.failed_permanently = 0
        report.problems.clear()
        report.warnings.pop(MISLEADING_ETAGS, None)
        self._changes.on_failure = inventory.add_failed
        report.disputed_keys = inventory.views.disputed_count()
        self._report_unsettled(inventory)
        self._report_other_writers(inventory)
        await self._report_hidden(inventory)
        equal_count = await self._copy(inventory)
        report.unchanged = max(0, equal_count - copied_before)
        surplus_count = await self._remove(inventory)
        return (
            equal_count + report.copied - copied_before,
            surplus_count - report.removed + removed_before,
        )

    async def _enable_versioning(self) -> None:
        source, target = self._source, self._target
        is_versioned = source.versioning or source.has_version_ids
        if is_versioned and not await target.has_setting("versioning", b"<Status>"):
            is_suspended = source.versioning == "Suspended"
            await target.set_versioning("Suspended" if is_suspended else "Enabled")

    async def _list_stored(self, inventory: Inventory, only: KeyRange | None = None) -> None:
        """Records Rucket's versions within the prefix. The pass cannot change any others."""
        options = self._options

        def record(page: list[StoredVersion]) -> None:
            if options.prefix or options.is_current_only:
                for version in page:
                    _check_scope(version, options)
                page = [each for each in page if each.key.startswith(options.prefix)]
            inventory.add_stored(page)

        if self._exists:
            await self._target.list_into(record, pages=None if only else self._pages, only=only)

    def _report_unsettled(self, inventory: Inventory) -> None:
        for key, reason in inventory.views.unsettled():
            if self._options.finishes:
                text = f"the source's listings disagree about this key, and {reason}"
                self._changes.fail(Listed(key, "unknown", 0), text, is_permanent=False)
            else:
                self.report.deferred += 1
        for twin in inventory.views.twins():
            reason = (
                "the source lists different objects with the same key and ID, and only one can be "
                "copied. Check whether the source or a proxy alters keys or version IDs"
            )
            self._changes.fail(twin, reason, is_permanent=True)

    async def _report_hidden(self, inventory: Inventory) -> None:
        async def check(key: str) -> None:
            if reason := await why_not_copied(self._listing, inventory, key):
                self._changes.fail(Listed(key, "unknown", 0), reason, is_permanent=True)

        options = self._options
        keys = (options.hidden_keys or {}).get(self.report.source, ())
        wanted = (key for key in keys if key.startswith(options.prefix))
        await drain(self._tasks, wanted, check, options.concurrency)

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

    async def _copy(self, inventory: Inventory) -> int:
        """Returns the number of versions that were already equal."""
        report, options = self.report, self._options
        equal_count = copy_count = copy_bytes = recheck_count = 0
        with self._downtime.timing("listing"):
            for pair in inventory.pairs(self._newest_ms):
                listed = pair.listed
                if listed.is_delete_marker:
                    report.delete_markers += 1
                    if listed.version_id.startswith(ADDED_MARKER_PREFIX):
                        report.warn("Deleted keys got a delete marker that the source lacks", 1)
                else:
                    report.versions += 1
                    report.size_bytes += listed.size_bytes
                    self._downtime.offer(listed)
                    self._changes.damage.offer(listed)
                if pair.is_equal:
                    equal_count += 1
                    if pair.stored is not None and pair.stored.modified_ms != listed.modified_ms:
                        report.warn(
                            "Locked copies keep a date that the source has changed since", 1
                        )
                    if pair.stored is not None and pair.stored.has_misleading_etag:
                        report.warn(MISLEADING_ETAGS, 1)
                    recheck_count += not listed.is_delete_marker
                elif pair.needs_copy:
                    self._pages.note_change(listed.key)
                    copy_count += 1
                    copy_bytes += listed.size_bytes
        if copy_count:
            verb, size_bytes = ("Checking", 0) if options.is_dry_run else ("Copying", copy_bytes)
            self._observer.begin_stage(f"{verb} {report.source}", copy_count, size_bytes)
            pairs = inventory.pairs(self._newest_ms)
            await self._for_each((each for each in pairs if each.needs_copy), self._changes.copy)
        if recheck_count and options.rechecks and not (options.skips_tags and options.skips_locks):
            self._observer.begin_stage(f"Tags and locks of {report.source}", recheck_count)
            pairs = filter(_is_copied_object, inventory.pairs(self._newest_ms))
            with self._downtime.timing("recheck"):
                await self._for_each(pairs, self._changes.recheck)
        return equal_count

    async def _confirm_deletions(self, inventory: Inventory) -> bool:
        """Returns whether direct requests prove the absence of every unlisted version."""
        count, is_proven = sum(1 for _ in inventory.unlisted()), True

        async def check(version: StoredVersion) -> None:
            nonlocal is_proven
            with suppress(ChangedError, RejectedError, TransientError):
                if await self._listing.is_absent(version):
                    inventory.add_absent(version)
                    return
            is_proven = False

        if count and (self._options.allows_empty_source or not inventory.views.is_empty()):
            self._observer.begin_stage(f"Deletions in {self.report.source}", count)
            await self._for_each(takewhile(lambda _: is_proven, inventory.unlisted()), check)
        return is_proven

    async def _remove(self, inventory: Inventory) -> int:
        """Removes the versions that the source has deleted. Returns how many are unlisted."""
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
            if not await self._listing.is_absent(version):
                if other := inventory.listed_ancestor(version.key):
                    raise UncopyableError(
                        f"the source no longer lists this key, because the key {other!r} hides "
                        f"it. The copy was kept, but may be outdated. See {HIDDEN_OBJECTS}"
                    )
                raise OperatingError(
                    f"the source's listing is incomplete: it omits version "
                    f"{version.version_id} of {version.key!r}, which still exists. Nothing "
                    "was removed. Check the source, and run the command again"
                )
            inventory.add_absent(version)

        if not any(inventory.absent()):
            self._observer.begin_stage(f"Deletions in {report.source}", count)
            await self._for_each(
                inventory.unlisted(), lambda each: changes.attempt(each, lambda: check(each))
            )
        for version in inventory.absent():
            self._pages.note_change(version.key)
        self._observer.begin_stage(f"Removing from {report.destination}", count)
        removable = (each for each in inventory.absent() if not inventory.is_only_copy(each))
        await self._for_each(removable, changes.remove)
        return count

    async def _for_each[T](self, items: Iterator[T], work: Callable[[T], Awaitable[None]]) -> None:
        async def counted(item: T) -> None:
            await work(item)
            self._observer.advance(1)

        await drain(self._tasks, items, counted, self._options.concurrency)
        await self._changes.flush()

    async def _add_warnings(self) -> None:
        source, options = self._source, self._options
        for text in listing_caveats(source, options):
            self.report.warn(text)
        warn_about_copies(source, options, self.report)
        if options.is_dry_run:
            for text in await bucket_losses(source, self._target):
                self.report.warn(text)
        opposite = {"Enabled": "Suspended", "Suspended": "Enabled"}.get(source.versioning or "")
        if opposite and await self._target.has_setting("versioning", f">{opposite}<".encode()):
            self.report.warn(
                f"Versioning is {source.versioning} in the source, but {opposite} in Rucket. "
                "Check this setting before you switch the applications"
            )
        if source.omitted_versioning == "Enabled" and not await self._target.has_setting(
            "versioning", b">Enabled<"
        ):
            self.report.warn(
                "Versioning is Enabled in the source, but not in Rucket. Check this setting before "
                "you switch the applications"
            )

    async def _compare_again(self, inventory: Inventory, equal_count: int, kept_count: int) -> None:
        """Lists the changed keys again. Only the versions that the pass has named may differ."""
        self._observer.begin_stage(f"Listing {self.report.destination} in Rucket")
        with self._downtime.timing("listing"):
            for keys in self._pages.ranges():
                inventory.forget_stored(keys.after_key, keys.last_key)
                await self._list_stored(inventory, keys)
            found_count = sum(pair.is_equal for pair in inventory.pairs(self._newest_ms))
            extra_count = sum(1 for _ in inventory.unlisted())
        if (found_count, extra_count) != (equal_count, kept_count):
            raise OperatingError(
                f"the final comparison found {found_count:,} equal and {extra_count:,} surplus "
                f"versions in Rucket, instead of {equal_count:,} and {kept_count:,}. Run the "
                "command again"
            )


def _check_scope(version: StoredVersion, options: Options) -> None:
    """Refuses a narrower pass that would delete earlier copies, or finish without checking them."""
    if not version.is_imported:
        return
    if not version.key.startswith(options.prefix):
        if options.finishes:
            raise OperatingError(
                f"an earlier pass has copied {version.key!r}, which --prefix would not compare. "
                "Run the last pass with a prefix that covers all copies, or without --prefix"
            )
    elif options.is_current_only and (
        version.version_id != NULL_VERSION or version.is_delete_marker
    ):
        raise OperatingError(
            f"an earlier pass has copied the history of {version.key!r}, which --current-only "
            "would delete. Omit the option, or import into another bucket"
        )


def _is_copied_object(pair: Pair) -> bool:
    return pair.is_equal and not pair.listed.is_delete_marker
