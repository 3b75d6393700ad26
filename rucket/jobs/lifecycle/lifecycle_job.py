"""Applies lifecycle rules: expiration, storage class transitions and aborting incomplete uploads.

A pass lists the versions under the prefixes of each bucket's rules, key by key and newest first.
The due actions are performed by `rucket.jobs.lifecycle.lifecycle_actions`. A bucket or object that
is held or fails is reported, and the pass continues. Actions on a version are held while it is
waiting to be replicated.

An interrupted pass continues where it was, on any node
(`rucket.jobs.lifecycle.lifecycle_progress`). If the scan of a bucket fails, the next pass continues
that scan first and then covers the earlier keys.

If several actions are due for a version, permanent deletion takes precedence, then the transition
to the coldest class, then a delete marker. `rucket.service.s3.lifecycle_rules` computes the due
dates.

Source: S3 User Guide, "Managing your storage lifecycle" and "How Amazon S3 handles conflicts in
lifecycle configurations".
"""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from rucket.jobs.lifecycle.lifecycle_actions import (
    ACTIONS_IN_FLIGHT_MAX,
    BucketActions,
    DueAbort,
    DueExpiration,
    DueTransition,
)
from rucket.jobs.lifecycle.lifecycle_progress import PassProgress, Progress
from rucket.jobs.runner import Job, StepResult
from rucket.model.buckets.compatibility import compatibility_of
from rucket.model.buckets.configurations import LIFECYCLE
from rucket.model.buckets.replication import REPLICATION
from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import OperatingError
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.imported_ids import modified_ms
from rucket.model.jobs.holds import HeldError, HoldReason, Holds
from rucket.model.objects.imports import is_importing
from rucket.model.objects.storage_classes import CLASSES_BY_COLDNESS, may_transition
from rucket.ports.jobs import JobName
from rucket.service.bucket_replication.status import (
    awaits_replication,
    awaits_replication_elsewhere,
    awaits_tag_replication,
)
from rucket.service.geo.membership.former_peers import record_removal_of_peers
from rucket.service.geo.recovery.catch_up import CatchUp
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.geo.requests.placement import is_home_region
from rucket.service.geo.target_backlogs import take_over_backlogs
from rucket.service.s3.buckets import iter_buckets
from rucket.service.s3.key_history import written_hlc
from rucket.service.s3.lifecycle_rules import (
    DAY_MS,
    BucketRules,
    RankedVersion,
    covering_prefixes,
    due_ms,
    kept_version_count,
    matches_prefix,
    rules_of,
)
from rucket.service.s3.upload_listing import UploadQuery, last_activities_ms, list_uploads
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.commands import ExaminedVersion
from rucket.state.versions.object_versions import VERSIONING_ENABLED, name_of
from rucket.state.versions.revisions import revision_of
from rucket.validation.lifecycle import filters_by_key_only

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

    from rucket.model.buckets.configurations import LifecycleRule
    from rucket.model.jobs.holds import Hold
    from rucket.model.records import BucketInfo, MultipartUpload, VersionName
    from rucket.observe.metrics.job_metrics import LifecycleMetrics
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.s3.upload_listing import ListedUpload

__all__ = ["ACTIONS_IN_FLIGHT_MAX", "LifecyclePass"]

_BLOCKED_POLL_S = 2.0
_LEADER_POLL_S = 5.0
_RESCAN_FACTOR = 10
"""The least pause after a pass with holds, as a multiple of the duration of the pass."""

_logger = logging.getLogger(__name__)


class LifecyclePass:
    """A pass over all buckets that have lifecycle rules or expire idle uploads.

    Args:
        day_ms: The length of a day. Only tests use a different value.
        replicated_by: Returns another region's report on its bucket replication progress
            (`RegionHandshake`).
        regions: All other regions, whose changes must arrive before an action is performed.
        region_tasks: Runs the blocking calls to those regions.
    """

    def __init__(
        self,
        context: ServiceContext,
        observer: LifecycleMetrics,
        day_ms: int = DAY_MS,
        replicated_by: Callable[[str], Mapping[str, int] | None] = lambda _: None,
        regions: Sequence[PeerRegion] = (),
        region_tasks: Tasks | None = None,
    ) -> None:
        self._context = context
        self._replicated_by = replicated_by
        self._observer = observer
        self._day_ms = day_ms
        self._catch_up = CatchUp(context, OldStateGuard(context, regions, region_tasks))
        self._progress = PassProgress(context)
        self._resumed = Progress()  # The progress from which the last run started.
        self._started_ms = 0
        self._scanned_at_s = 0.0
        self._holds = Holds()  # The holds that the last pass found.
        self._stopped_by: Hold | None = None
        self._waiting_since_s: float | None = None
        self._rescan_s = _BLOCKED_POLL_S

    def job(self, interval_s: float) -> Job:
        """Returns the job that runs a pass every `interval_s` seconds."""
        return Job(
            name=JobName.LIFECYCLE,
            step=partial(self._step, interval_s),
            unit="objects and uploads",
            leader_only=True,
            retry_s=interval_s,
            corruption_retry_s=interval_s,
            leader_poll_s=min(interval_s, _LEADER_POLL_S),
            prepare=partial(record_removal_of_peers, self._context),
            stand_by=self._stand_by,
            run_now=self._progress.start_over,
            holds=self.holds,
            is_periodic=True,
        )

    def holds(self) -> list[Hold]:
        """Returns the reasons why the last pass left due actions undone."""
        return [*self._holds] if self._stopped_by is None else [self._stopped_by]

    async def _step(self, interval_s: float) -> StepResult:
        now_s = self._context.clock.monotonic_s
        try:
            # A stopped job scans only once per interval, to learn whether anything is still due.
            if self._stopped_by is not None and now_s() - self._scanned_at_s < interval_s:
                await self._catch_up.confirm()
            self._scanned_at_s = now_s()
            count = await self.run()
        except HeldError as error:
            self._stopped_by = error.hold
            self._report_waiting()
            return StepResult(min(interval_s, _BLOCKED_POLL_S))
        self._stopped_by = None
        self._report_waiting()
        if self._resumed.position is not None:
            # The keys before the position must not wait longer than without the interruption.
            age_s = max(0, self._context.clock.wall_ms() - self._resumed.started_ms) / 1000
            interval_s = 0.0 if self._resumed.has_holds else max(0.0, interval_s - age_s)
        if not any(each.reason is not HoldReason.FAILING for each in self._holds):
            self._rescan_s = _BLOCKED_POLL_S
            return StepResult(interval_s, count)
        # Most holds end within seconds.
        pause_s = max(self._rescan_s, _RESCAN_FACTOR * (now_s() - self._scanned_at_s))
        self._rescan_s = min(2 * self._rescan_s, max(interval_s, _BLOCKED_POLL_S))
        return StepResult(min(interval_s, pause_s), count)

    def _report_waiting(self) -> None:
        """Reports for how long all buckets have been held."""
        hold = next((each for each in self.holds() if not each.bucket), None)
        now_s = self._context.clock.monotonic_s()
        if hold is not None:
            if self._waiting_since_s is None:
                self._waiting_since_s = now_s
                _logger.warning("lifecycle rules are waiting, because %s", hold.detail)
            self._observer.waits(now_s - self._waiting_since_s)
        elif self._waiting_since_s is not None:
            self._waiting_since_s = None
            self._observer.waits(0.0)

    def _stand_by(self) -> None:
        self._holds, self._stopped_by = Holds(), None
        self._report_waiting()

    def _record_action(self, action: str) -> None:
        if self._stopped_by is not None:
            self._stopped_by = None
            self._report_waiting()
        self._observer.acted(action)

    async def run(self) -> int:
        """Performs the actions that are due and returns how many were performed.

        `holds` then returns the actions that are held or have failed.

        Raises:
            IncompleteStateError: An action is due, but this node may lack changes that cancel it.
            OperatingError: The buckets cannot be listed.
        """
        holds = Holds()
        count = 0
        # Due dates are compared with a time before any confirmation. A rule that was removed before
        # it became due is therefore never applied, however long the pass takes.
        self._started_ms = self._context.clock.wall_ms()
        self._catch_up.discard()
        await take_over_backlogs(self._context)
        buckets = [
            each
            async for each in iter_buckets(self._context)
            if active_lifecycle(each) is not None or self._expires_uploads(each)
        ]
        self._resumed = self._progress.begin(buckets[0].name if buckets else "")
        position = self._resumed.position
        for bucket in buckets:
            if position is not None and bucket.name < position.bucket_name:
                continue
            actions = BucketActions(
                self._context, self._record_action, self._catch_up, bucket, holds
            )
            if not is_importing(bucket):
                await self._scan_versions(bucket, actions, holds)
                await _isolated(actions, self._scan_uploads(bucket, actions))
            elif LIFECYCLE in bucket.configurations:
                actions.hold(
                    HoldReason.IMPORT_UNFINISHED, f"bucket {bucket.name} is being imported"
                )
            count += actions.count
        await self._progress.finish({each.name for each in buckets})
        self._holds = holds
        if count:
            _logger.info("lifecycle rules were applied to %d objects and uploads", count)
        return count

    async def _scan_versions(
        self, bucket: BucketInfo, actions: BucketActions, holds: Holds
    ) -> None:
        progress = self._progress
        resumed_key, failed_key = progress.resumed_key(bucket), progress.take_failed_key(bucket)
        await progress.advance(bucket, resumed_key, has_holds=any(holds))
        ranges: list[tuple[str, str | None]] = [(resumed_key, None)]
        if failed_key and not resumed_key:
            # A permanent error after the key must not keep the earlier keys from being examined.
            ranges = [(failed_key, None), ("", failed_key)]
        for after, last in ranges:
            key = after
            try:
                async for key in self._scan_range(bucket, actions, after, last):
                    # The stored position claims that all earlier keys have been examined.
                    is_in_order = after in ("", resumed_key)
                    await progress.advance(bucket, key if is_in_order else "", has_holds=any(holds))
            except HeldError:
                raise
            except OperatingError as error:
                actions.record_failure(error)
                if key and last is None:
                    progress.record_failure(bucket, key)

    async def _scan_range(
        self, bucket: BucketInfo, actions: BucketActions, after: str, last: str | None
    ) -> AsyncIterator[str]:
        """Applies the rules to the keys after `after`, up to and including `last`.

        Yields the last completed key after each page.
        """
        document = active_lifecycle(bucket)
        if document is None:
            return
        rules = rules_of(document)
        # Only the bucket's home region removes versions, but each region transitions its own data.
        may_remove = is_home_region(self._context.settings, bucket)
        for prefix in rules.version_prefixes if may_remove else rules.transition_prefixes:
            if last is not None and prefix > last:
                return
            if prefix < after and not after.startswith(prefix):
                continue
            query = VersionQuery(bucket.bucket_id, prefix, key_marker=after)
            async for key in self._scan_prefix(
                bucket, rules, actions, query, last, may_remove=may_remove
            ):
                yield key

    async def _scan_prefix(
        self,
        bucket: BucketInfo,
        rules: BucketRules,
        actions: BucketActions,
        query: VersionQuery,
        last_key: str | None,
        *,
        may_remove: bool,
    ) -> AsyncIterator[str]:
        previous: ListedVersion | None = None  # The previously listed version.
        newer: VersionName | None = None  # The nearest newer version that this pass keeps.
        newer_noncurrent_count = 0
        while True:
            page = await list_versions(self._context, query)
            versions = [entry for entry in page.entries if isinstance(entry, ListedVersion)]
            is_truncated = page.is_truncated
            if last_key is not None and versions and versions[-1].key > last_key:
                versions, is_truncated = [each for each in versions if each.key <= last_key], False
            next_versions: list[ListedVersion | None] = [*versions[1:], None]
            if is_truncated:
                # Defer the last version to the next page, which shows whether its key has more
                # versions.
                next_versions.pop()
            due: list[DueTransition | DueExpiration] = []
            for version, next_version in zip(versions, next_versions, strict=False):
                if previous is None or previous.key != version.key:
                    previous, newer, newer_noncurrent_count = None, None, 0
                listed = RankedVersion(
                    version.key,
                    version.metadata,
                    None if previous is None else physical_ms_of(written_hlc(previous.metadata)),
                    newer_noncurrent_count,
                    is_only_version=previous is None
                    and (next_version is None or next_version.key != version.key),
                )
                found = self._actions(bucket, rules, listed, newer, may_remove=may_remove)
                is_removal = any(isinstance(each, DueExpiration) for each in found)
                if found and self._awaits_replication(bucket, listed, is_removal=is_removal):
                    detail = f"{bucket.name}/{version.key} has not reached its replication target"
                    actions.hold(HoldReason.TARGET_BEHIND, detail, version.key)
                    found, is_removal = [], False
                due += found
                if newer is None or not is_removal:
                    newer = name_of(version.metadata)
                if previous is not None and not version.metadata.is_delete_marker:
                    newer_noncurrent_count += 1
                previous = version
            await actions.perform([each for each in due if isinstance(each, DueTransition)])
            # Older versions go first, because their expiration relies on the newer versions.
            expirations = [each for each in due if isinstance(each, DueExpiration)]
            expirations.sort(key=lambda each: (each.key, each.metadata.hlc))
            await actions.perform(expirations)
            unfinished_key = versions[-1].key if is_truncated else None
            if finished := [each.key for each in versions if each.key != unfinished_key]:
                yield finished[-1]
            if not is_truncated:
                return
            last = versions[-2] if len(versions) > 1 else versions[-1]
            query = replace(query, key_marker=last.key, version_marker=name_of(last.metadata))

    def _actions(
        self,
        bucket: BucketInfo,
        rules: BucketRules,
        version: RankedVersion,
        newer: VersionName | None,
        *,
        may_remove: bool,
    ) -> list[DueTransition | DueExpiration]:
        """Returns the actions that are due for a version: a transition, a removal, or both."""
        matching = rules.for_version(version)
        expiring = [rule for rule in matching if self._removes(rule, version)]
        storage_class = None
        if not expiring:
            storage_class = self._due_class(rules, matching, version, self._started_ms)
        elif not may_remove:
            return []
        elif _stays_behind_marker(bucket, version):
            expired_ms = min(
                each for rule in matching for each in self._expiration_ms(rule, version)
            )
            storage_class = self._due_class(rules, matching, version, expired_ms)
        if not expiring and storage_class is None:
            return []
        metadata = version.metadata
        keep_count = 0 if newer is None else min(map(kept_version_count, expiring), default=0)
        examined = ExaminedVersion(name_of(metadata), revision_of(metadata), newer, keep_count)
        due: list[DueTransition | DueExpiration] = []
        if storage_class is not None:
            due.append(DueTransition(version.key, examined, storage_class, metadata.size_bytes))
        if expiring:
            due.append(DueExpiration(version.key, examined, metadata))
        return due

    def _awaits_replication(
        self, bucket: BucketInfo, version: RankedVersion, *, is_removal: bool
    ) -> bool:
        """Returns whether an action must wait until the version has been replicated.

        If another region is responsible for replicating the version, a removal must wait but a
        transition can proceed.
        """
        if REPLICATION not in bucket.configurations:
            return False
        key_and_metadata = version.key, version.metadata
        reports = [self._replicated_by(name) for name in self._context.settings.other_regions]
        with self._context.index.snapshot() as snapshot:
            if is_removal and awaits_tag_replication(snapshot, bucket, *key_and_metadata, reports):
                return True
        home = version.metadata.home_region
        if home in self._context.settings.other_regions:
            replicated = self._replicated_by(home)
            return is_removal and awaits_replication_elsewhere(
                bucket, *key_and_metadata, replicated
            )
        # This region replicates its own versions, and those of a region that has been removed.
        with self._context.index.snapshot() as snapshot:
            return awaits_replication(snapshot, bucket, *key_and_metadata, home)

    def _removes(self, rule: LifecycleRule, version: RankedVersion) -> bool:
        """Returns whether a version or delete marker is due to expire under a rule."""
        if version.noncurrent_since_ms is not None:
            return self._noncurrent_expires(rule, version)
        if version.metadata.is_delete_marker:
            return version.is_only_version and self._marker_is_due(rule, version)
        return self._expires(rule, version)

    def _expires(self, rule: LifecycleRule, version: RankedVersion) -> bool:
        return any(each <= self._started_ms for each in self._expiration_ms(rule, version))

    def _expiration_ms(self, rule: LifecycleRule, version: RankedVersion) -> Sequence[int]:
        """Returns the time at which a current version expires under a rule.

        The result is empty if the rule never expires the version.
        """
        expiration, created_ms = rule.expiration, modified_ms(version.metadata)
        if expiration is None:
            return ()
        return self._due_times_ms(expiration.days, expiration.date, created_ms)

    def _marker_is_due(self, rule: LifecycleRule, version: RankedVersion) -> bool:
        """Returns whether a delete marker with no remaining versions is due to expire, either
        because of ExpiredObjectDeleteMarker or because of its age.
        """
        expiration = rule.expiration
        return expiration is not None and (
            bool(expiration.expired_object_delete_marker) or self._expires(rule, version)
        )

    def _noncurrent_expires(self, rule: LifecycleRule, version: RankedVersion) -> bool:
        expiration = rule.noncurrent_version_expiration
        if expiration is None or version.noncurrent_since_ms is None:
            return False
        keep_count = kept_version_count(rule)
        if not expiration.noncurrent_days and keep_count < 1:
            return False  # The rule specifies neither an age nor a number of versions to keep.
        if version.newer_noncurrent_count < keep_count:
            return False
        return self._is_due(expiration.noncurrent_days or 0, None, version.noncurrent_since_ms)

    def _due_class(
        self,
        rules: BucketRules,
        matching: Sequence[LifecycleRule],
        version: RankedVersion,
        by_ms: int,
    ) -> str | None:
        """Returns the storage class that a version should move to by `by_ms`, if any.

        If several transitions are due, the coldest class is chosen.
        """
        current_class, due = version.metadata.storage_class, list[str]()
        for rule in matching:
            if version.noncurrent_since_ms is None:
                created_ms = modified_ms(version.metadata)
                due += [
                    transition.storage_class
                    for transition in rule.transition
                    for each in self._due_times_ms(transition.days, transition.date, created_ms)
                    if each <= by_ms
                    and rules.allows_transition(rule, version, transition.storage_class)
                ]
            else:
                due += [
                    transition.storage_class
                    for transition in rule.noncurrent_version_transition
                    if rules.allows_transition(rule, version, transition.storage_class)
                    and version.newer_noncurrent_count
                    >= (transition.newer_noncurrent_versions or 0)
                    and self._is_due(
                        transition.noncurrent_days or 0, None, version.noncurrent_since_ms
                    )
                ]
        # A rule may refer to an archive class that is no longer offered.
        offered = (each for each in due if self._context.settings.offers_storage_class(each))
        colder = (each for each in offered if may_transition(current_class, each))
        return max(colder, key=CLASSES_BY_COLDNESS.index, default=None)

    def _is_due(self, days: int | None, date: str | None, since_ms: int) -> bool:
        return any(each <= self._started_ms for each in self._due_times_ms(days, date, since_ms))

    def _due_times_ms(self, days: int | None, date: str | None, since_ms: int) -> Sequence[int]:
        """Returns the due time given by `date` or `days`, or an empty sequence if neither is
        set.
        """
        if date is not None:
            date_ms = parse_iso8601(date)
            return () if date_ms is None else (date_ms,)
        return () if days is None else (due_ms(since_ms, days, self._day_ms),)

    async def _scan_uploads(self, bucket: BucketInfo, actions: BucketActions) -> None:
        document = active_lifecycle(bucket)
        rules = () if document is None else rules_of(document).enabled
        limits = [
            (rule, rule.abort_incomplete_multipart_upload.days_after_initiation)
            for rule in rules
            if rule.abort_incomplete_multipart_upload is not None and filters_by_key_only(rule)
        ]
        prefixes = covering_prefixes(rule for rule, _ in limits)
        for prefix in [""] if self._expires_uploads(bucket) else prefixes:
            await self._abort_uploads(bucket, actions, limits, prefix)

    async def _abort_uploads(
        self,
        bucket: BucketInfo,
        actions: BucketActions,
        limits: Sequence[tuple[LifecycleRule, int | None]],
        prefix: str,
    ) -> None:
        query = UploadQuery(bucket.bucket_id, prefix)
        while True:
            page = await list_uploads(self._context, query)
            await actions.perform(await self._abandoned(bucket, page.uploads, limits))
            if not page.is_truncated or not page.uploads:
                break
            last = page.uploads[-1]
            query = replace(query, key_marker=last.key, upload_id_marker=last.upload.upload_id)

    def _expires_uploads(self, bucket: BucketInfo) -> bool:
        return self._context.settings.idle_upload_s > 0 and compatibility_of(bucket).expire_uploads

    async def _abandoned(
        self,
        bucket: BucketInfo,
        uploads: Sequence[ListedUpload],
        limits: Sequence[tuple[LifecycleRule, int | None]],
    ) -> list[DueAbort]:
        """Returns the uploads that are due under their rules or, without rules, have been idle."""
        due: set[bytes] = set()
        old: list[MultipartUpload] = []
        limit_ms = self._started_ms - self._context.settings.idle_upload_s * 1000
        for each in uploads:
            initiated_ms = physical_ms_of(each.upload.initiated_hlc)
            rule_days = [days for rule, days in limits if matches_prefix(rule, each.key)]
            if any(self._is_due(days, None, initiated_ms) for days in rule_days):
                due.add(each.upload.upload_id)
            elif not rule_days and initiated_ms <= limit_ms and self._expires_uploads(bucket):
                old.append(each.upload)
        activities_ms = await last_activities_ms(self._context, old)
        due.update(upload_id for upload_id, at_ms in activities_ms.items() if at_ms <= limit_ms)
        return [
            DueAbort(it.key, it.upload.upload_id) for it in uploads if it.upload.upload_id in due
        ]


async def _isolated(actions: BucketActions, scan: Awaitable[None]) -> None:
    """Runs a scan of one bucket, so that its failure does not end the pass."""
    try:
        await scan
    except HeldError:
        raise
    except OperatingError as error:
        actions.record_failure(error)


def _stays_behind_marker(bucket: BucketInfo, version: RankedVersion) -> bool:
    """Returns whether an expiring version is retained behind a delete marker."""
    metadata = version.metadata
    if version.noncurrent_since_ms is not None or metadata.is_delete_marker:
        return False
    return bucket.versioning == VERSIONING_ENABLED or (
        bucket.versioning != "" and not metadata.is_null_version
    )
