"""Compares a bucket with its source at any time, and adds selected versions after the import.

After an import, clients delete and overwrite objects. A difference is therefore not proof of a
fault, and only the operator can decide which versions to add.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal

import msgspec

from rucket.importer.objects.caveats import MISLEADING_ETAGS, listing_caveats, warn_about_copies
from rucket.importer.objects.changes import Changes
from rucket.importer.objects.connection import RejectedError, TransientError
from rucket.importer.objects.inventory import open_inventory
from rucket.importer.objects.listing import NULL_VERSION, Listed
from rucket.importer.objects.passes import ORDER_MARGIN_MS
from rucket.importer.objects.preparation import check_distinct, check_locks
from rucket.importer.objects.report import PROBLEMS_KEPT, BucketReport
from rucket.importer.objects.source import ChangedError, SourceBucket
from rucket.importer.objects.source_listing import SourceListing
from rucket.importer.objects.survey import Survey
from rucket.importer.objects.target import TargetBucket
from rucket.importer.objects.workers import drain, run_all
from rucket.model.errors import OperatingError
from rucket.model.objects.imports import ADDITIONS, StoredVersion

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rucket.importer.objects.inventory import Inventory, Pair
    from rucket.importer.objects.passes import ObjectImport

MAY_BE_DELETED: Final = (
    "A version that Rucket lacks may have been deleted on purpose after the import, by a client or "
    "a lifecycle rule. Copying it would bring it back."
)


class Difference(msgspec.Struct, frozen=True):
    """A version of the source that Rucket does not have in the same form.

    Attributes:
        bucket: The bucket in Rucket.
        status: ``unknown`` means that the source's listings disagree about the key.
        is_current: Whether the version is the key's current version in the source.
    """

    bucket: str
    key: str
    version_id: str
    status: Literal["missing", "different", "unknown"] = "missing"
    is_current: bool = False
    is_delete_marker: bool = False
    size_bytes: int = 0
    modified_ms: int = 0


@dataclass
class ComparisonReport:
    """The result for one bucket.

    Attributes:
        only_in_rucket: The imported versions that the source no longer lists.
        differences: The first `PROBLEMS_KEPT` differences.
    """

    source: str
    destination: str
    equal: int = 0
    missing: int = 0
    different: int = 0
    unknown: int = 0
    only_in_rucket: int = 0
    differences: list[Difference] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    error: str = ""


class BucketComparison:
    """One bucket in both stores. `on_difference` receives the versions to show to the operator."""

    def __init__(
        self, job: ObjectImport, old: str, new: str, on_difference: Callable[[Difference], None]
    ) -> None:
        self._job = job
        self._source = SourceBucket(job.source, old, job.options)
        self._listing = SourceListing(self._source, job.options)
        self._target = TargetBucket(job.target, new)
        self._on_difference = on_difference

    async def compare(self) -> ComparisonReport:
        """Lists both stores, and changes nothing."""
        report = ComparisonReport(self._source.name, self._target.name)
        try:
            await self._load_state()
            with open_inventory() as inventory:
                report.warnings += await self._inspect()
                await self._list(inventory)
                report.only_in_rucket = await self._confirm_unlisted(inventory)
                for difference in self._differences(inventory, report):
                    if len(report.differences) < PROBLEMS_KEPT:
                        report.differences.append(difference)
                    self._on_difference(difference)
        except OperatingError as error:
            report.error = str(error)
        else:
            report.warnings += listing_caveats(self._source, self._job.options)
        return report

    async def copy(self, selection: Iterable[tuple[str, str | None]]) -> BucketReport:
        """Adds the missing versions with these keys and IDs. An ID of None selects all versions.

        The server refuses any version that would displace a current version. The same checks here
        make the preview accurate.
        """
        job, target = self._job, self._target
        report = BucketReport(self._source.name, target.name)
        changes = Changes(self._source, target, job.options, job.observer, report)
        try:
            await self._begin_additions()
            await self._inspect()
            await check_locks(self._source, target, job.options)
            with open_inventory() as inventory:
                inventory.select(selection)
                await self._list(inventory)
                for key, version_id in inventory.unmatched_selection():
                    version = Listed(key, version_id or "any", 0)
                    changes.fail(version, "the source does not list it", is_permanent=True)
                # A key that Rucket lacks gets its current version first, and its history behind it.
                await self._copy_all(self._current_versions(inventory, changes, report), changes)
                if report.copied and not job.options.is_dry_run:
                    inventory.clear_stored()
                    await self._list_stored(inventory)
                await self._copy_all(self._older_versions(inventory, changes), changes)
            warn_about_copies(self._source, job.options, report)
        except OperatingError as error:
            report.error = str(error)
        return report

    async def _load_state(self) -> None:
        if not await self._target.load_state():
            raise OperatingError(f"{self._target.connection.url} has no bucket {self._target.name}")

    async def _begin_additions(self) -> None:
        target = self._target
        await self._load_state()
        if target.state.phase not in {"finished", "abandoned"}:
            raise OperatingError(
                "the bucket has no finished or abandoned import. Use `rucket import objects`"
            )
        target.state = msgspec.structs.replace(target.state, pass_id=ADDITIONS)

    async def _inspect(self) -> list[str]:
        await self._listing.inspect()
        return await check_distinct(self._source, self._target)

    async def _list(self, inventory: Inventory) -> None:
        job = self._job
        survey = Survey(self._listing, inventory.views, job.options, job.observer, is_strict=True)
        job.observer.begin_stage(f"Listing {self._source.name}")
        await run_all(job.source.tasks, survey.list_first, lambda: self._list_stored(inventory))
        await survey.cross_check()

    async def _confirm_unlisted(self, inventory: Inventory) -> int:
        """Counts the imported versions that the source has deleted.

        If the source still serves such a version, its listings may omit other versions too.
        """
        job, count = self._job, 0

        async def check(version: StoredVersion) -> None:
            nonlocal count
            try:
                if await self._listing.is_absent(version):
                    count += 1
                    return
            except (ChangedError, RejectedError, TransientError) as error:
                if isinstance(error, TransientError) and not error.status:
                    raise
            inventory.views.add_unsettled(version.key, "an unlisted version may still exist")

        await drain(job.source.tasks, inventory.unlisted(), check, job.options.concurrency)
        return count

    async def _list_stored(self, inventory: Inventory) -> None:
        prefix = self._job.options.prefix
        await self._target.list_into(
            lambda page: inventory.add_stored([v for v in page if v.key.startswith(prefix)])
        )

    def _pairs(self, inventory: Inventory) -> Iterator[Pair]:
        # An added version then sorts before everything that clients have written since the import.
        ended_ms = self._target.state.changed_ms or self._target.connection.clock.wall_ms()
        return inventory.pairs(ended_ms - ORDER_MARGIN_MS)

    def _differences(self, inventory: Inventory, report: ComparisonReport) -> Iterator[Difference]:
        for pair in self._pairs(inventory):
            if pair.stored is None:
                report.missing += 1
                yield self._describe(pair.listed, "missing")
            elif _has_same_content(pair):
                report.equal += 1
                if pair.stored.has_misleading_etag and MISLEADING_ETAGS not in report.warnings:
                    report.warnings.append(MISLEADING_ETAGS)
            else:
                report.different += 1
                yield self._describe(pair.listed, "different")
        for twin in inventory.views.twins():
            inventory.views.add_unsettled(twin.key, "several objects have the same key and ID")
        for key, _ in inventory.views.unsettled():
            report.unknown += 1
            yield Difference(self._target.name, key, "", "unknown")

    def _describe(self, listed: Listed, status: Literal["missing", "different"]) -> Difference:
        return Difference(
            self._target.name,
            listed.key,
            listed.version_id,
            status,
            listed.is_latest,
            listed.is_delete_marker,
            listed.size_bytes,
            listed.modified_ms,
        )

    def _selected(self, inventory: Inventory) -> Iterator[Pair]:
        return (pair for pair in self._pairs(inventory) if inventory.is_selected(pair.listed))

    def _current_versions(
        self, inventory: Inventory, changes: Changes, report: BucketReport
    ) -> Iterator[Pair]:
        for pair in self._selected(inventory):
            listed = pair.listed
            changes.damage.offer(listed)
            if pair.stored is not None and _has_same_content(pair):
                report.unchanged += 1
            elif pair.stored is not None:
                changes.fail(listed, "Rucket has another version with this ID", is_permanent=True)
            elif inventory.views.is_unsettled(listed.key):
                changes.fail(listed, "the source's listings disagree", is_permanent=False)
            elif listed.is_latest and inventory.newest_order(listed.key) is None:
                inventory.deselect(listed)
                if self._job.options.is_dry_run:
                    planned = listed.key, listed.version_id, listed.modified_ms, pair.order
                    inventory.add_stored([StoredVersion(*planned, is_imported=False)])
                yield pair

    def _older_versions(self, inventory: Inventory, changes: Changes) -> Iterator[Pair]:
        key, newest_order = "", None
        for pair in self._selected(inventory):
            if pair.stored is not None or inventory.views.is_unsettled(pair.listed.key):
                continue
            if pair.listed.key != key:
                key, newest_order = pair.listed.key, inventory.newest_order(pair.listed.key)
            if newest_order is not None and pair.order < newest_order:
                yield pair
                continue
            reason = (
                "it would become current, although the source has a newer version. Select that "
                "version too"
                if newest_order is None
                else "it would displace the key's current version. To replace that version, "
                "upload the object with an S3 client"
            )
            changes.fail(pair.listed, reason, is_permanent=True)

    async def _copy_all(self, pairs: Iterator[Pair], changes: Changes) -> None:
        async def copy(pair: Pair) -> None:
            listed = pair.listed
            if is_versioned or (listed.version_id == NULL_VERSION and not listed.is_delete_marker):
                self._on_difference(self._describe(listed, "missing"))
                await changes.copy(pair)
            else:
                reason = "Rucket's bucket has no versioning. Enable it, or pass --current-only"
                changes.fail(listed, reason, is_permanent=True)
            self._job.observer.advance(1)

        job, is_versioned = self._job, await self._target.has_setting("versioning", b"<Status>")
        job.observer.begin_stage(f"Selected versions of {self._source.name}")
        await drain(job.source.tasks, pairs, copy, job.options.concurrency)
        await changes.flush()


def _has_same_content(pair: Pair) -> bool:
    """Also accepts a version that another tool has copied, with its own date."""
    listed, stored = pair.listed, pair.stored
    assert stored is not None
    return pair.is_equal or (
        not stored.is_imported
        and (stored.is_delete_marker, stored.size_bytes, stored.etag)
        == (listed.is_delete_marker, listed.size_bytes, listed.etag)
    )
