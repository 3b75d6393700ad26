"""Applies lifecycle rules: expiration, storage class transitions and aborting incomplete uploads.

A pass lists the versions of every bucket that has rules, key by key and newest first. Actions use
the same commands as client requests and refer to a specific version, so a newer object is never
affected and Object Lock is enforced. Actions on a version are postponed while it is waiting to be
replicated. An interrupted pass starts over, but does not repeat the actions that it has completed.

If several actions are due for a version, permanent deletion takes precedence, then the transition
to the coldest class, then a delete marker. `rucket.service.s3.lifecycle_rules` computes the due
dates.

Source: S3 User Guide, "Managing your storage lifecycle" and "How Amazon S3 handles conflicts in
lifecycle configurations".
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING

from rucket.jobs.runner import Job, every
from rucket.model.configurations import LIFECYCLE
from rucket.model.dates import parse_iso8601
from rucket.model.errors import CorruptionError, OperatingError, S3Error
from rucket.model.hlc import physical_ms_of
from rucket.model.notifications import LIFECYCLE_EXPIRATION, EventOrigin
from rucket.model.replication import REPLICATION
from rucket.model.storage_classes import CLASSES_BY_COLDNESS, may_transition
from rucket.ports.jobs import JobName
from rucket.service.bucket_replication.status import (
    awaits_replication,
    awaits_replication_elsewhere,
)
from rucket.service.geo.placement import is_home_region
from rucket.service.notifications.origins import caused_by
from rucket.service.s3.buckets import iter_buckets
from rucket.service.s3.content_moving import move_to_class
from rucket.service.s3.lifecycle_rules import (
    DAY_MS,
    BucketRules,
    RankedVersion,
    due_ms,
    filters_by_key_only,
    matches_prefix,
    rules_of,
)
from rucket.service.s3.multipart import UploadName, abort_upload
from rucket.service.s3.objects import Deletion, delete_object
from rucket.service.s3.upload_listing import UploadQuery, list_uploads
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.commands import DeleteCondition
from rucket.state.object_versions import VERSIONING_ENABLED, name_of

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Mapping, Sequence
    from typing import Any

    from rucket.model.configurations import LifecycleRule
    from rucket.model.records import BucketInfo
    from rucket.observe.job_metrics import LifecycleMetrics
    from rucket.service.context import ServiceContext

ACTIONS_IN_FLIGHT_MAX = 32

_EXPIRATION = EventOrigin(LIFECYCLE_EXPIRATION, "s3.amazonaws.com")
"""The event origin for lifecycle expirations. It uses the same principal as Amazon S3."""

_logger = logging.getLogger(__name__)


class LifecyclePass:
    """A pass over all buckets that have lifecycle rules.

    Args:
        day_ms: The length of a day. Only tests use a different value.
        replicated_by: Returns another region's report on its bucket replication progress
            (`RegionHandshake`).
    """

    def __init__(
        self,
        context: ServiceContext,
        observer: LifecycleMetrics,
        day_ms: int = DAY_MS,
        replicated_by: Callable[[str], Mapping[str, int] | None] = lambda _: None,
    ) -> None:
        self._context = context
        self._replicated_by = replicated_by
        self._observer = observer
        self._day_ms = day_ms

    def job(self, interval_s: float) -> Job:
        """Returns the job that runs a pass every `interval_s` seconds."""
        return Job(
            name=JobName.LIFECYCLE,
            step=every(interval_s, self.run),
            unit="objects and uploads",
            leader_only=True,
            retry_s=interval_s,
            corruption_retry_s=interval_s,
            leader_poll_s=interval_s,
        )

    async def run(self) -> int:
        """Performs the actions that are due and returns how many were performed.

        Raises:
            OperatingError: An action could not be committed. The remaining actions wait for the
                next pass.
        """
        count = 0
        buckets = iter_buckets(self._context)
        for bucket in [each async for each in buckets if LIFECYCLE in each.configurations]:
            rules = rules_of(bucket.configurations[LIFECYCLE])
            if rules.enabled:
                count += await self._scan_versions(bucket, rules)
                count += await self._scan_uploads(bucket, rules.enabled)
        if count:
            _logger.info("lifecycle rules were applied to %d objects and uploads", count)
        return count

    async def _scan_versions(self, bucket: BucketInfo, rules: BucketRules) -> int:
        count = 0
        # Only the bucket's home region removes versions, but each region transitions its own data.
        may_remove = is_home_region(self._context.settings, bucket)
        query = VersionQuery(bucket.bucket_id)
        previous: ListedVersion | None = None  # The previously listed version.
        newer_noncurrent_count = 0
        while True:
            page = await list_versions(self._context, query)
            versions = [entry for entry in page.entries if isinstance(entry, ListedVersion)]
            next_versions: list[ListedVersion | None] = [*versions[1:], None]
            if page.is_truncated:
                # Defer the last version to the next page, which shows whether its key has more
                # versions.
                next_versions.pop()
            due: list[Coroutine[Any, Any, str]] = []
            for version, next_version in zip(versions, next_versions, strict=False):
                if previous is None or previous.key != version.key:
                    previous, newer_noncurrent_count = None, 0
                listed = RankedVersion(
                    version.key,
                    version.metadata,
                    None if previous is None else physical_ms_of(previous.metadata.hlc),
                    newer_noncurrent_count,
                    is_only_version=previous is None
                    and (next_version is None or next_version.key != version.key),
                )
                due += self._actions(bucket, rules, listed, may_remove=may_remove)
                if previous is not None and not version.metadata.is_delete_marker:
                    newer_noncurrent_count += 1
                previous = version
            count += await self._execute(due)
            if not page.is_truncated:
                return count
            last = versions[-2] if len(versions) > 1 else versions[-1]
            query = VersionQuery(
                bucket.bucket_id, key_marker=last.key, version_marker=name_of(last.metadata)
            )

    def _actions(
        self,
        bucket: BucketInfo,
        rules: BucketRules,
        version: RankedVersion,
        *,
        may_remove: bool,
    ) -> list[Coroutine[Any, Any, str]]:
        """Returns the actions that are due for a version: a transition, a removal, or both."""
        matching = rules.for_version(version)
        removal = self._removal(bucket, matching, version)
        storage_class = None
        if removal is None:
            storage_class = self._due_class(rules, matching, version, self._now_ms())
        elif not may_remove:
            return []
        elif _stays_behind_marker(bucket, version):
            expired_ms = min(
                each for rule in matching for each in self._expiration_ms(rule, version)
            )
            storage_class = self._due_class(rules, matching, version, expired_ms)
        if removal is None and storage_class is None:
            return []
        if self._awaits_replication(bucket, version, is_removal=removal is not None):
            return []
        return [self._apply_actions(bucket, version, storage_class, removal)]

    def _awaits_replication(
        self, bucket: BucketInfo, version: RankedVersion, *, is_removal: bool
    ) -> bool:
        """Returns whether an action must wait until the version has been replicated.

        If another region is responsible for replicating the version, a removal must wait but a
        transition can proceed.
        """
        if REPLICATION not in bucket.configurations:
            return False
        region, key_and_metadata = self._context.settings.region, (version.key, version.metadata)
        home = version.metadata.home_region
        if home in self._context.settings.other_regions:
            replicated = self._replicated_by(home)
            return is_removal and awaits_replication_elsewhere(
                bucket, *key_and_metadata, replicated
            )
        with self._context.index.snapshot() as snapshot:
            return awaits_replication(snapshot, bucket, *key_and_metadata, region)

    def _removal(
        self, bucket: BucketInfo, matching: Sequence[LifecycleRule], version: RankedVersion
    ) -> Callable[[], Coroutine[Any, Any, str]] | None:
        """Returns a function that expires or removes a version, or None if neither is due."""
        if version.metadata.is_delete_marker and version.noncurrent_since_ms is None:
            is_due = version.is_only_version and any(
                self._marker_is_due(r, version) for r in matching
            )
            return partial(self._remove, bucket, version, "marker_removed") if is_due else None
        if version.noncurrent_since_ms is None:
            if any(self._expires(rule, version) for rule in matching):
                return partial(self._expire, bucket, version)
        elif any(self._noncurrent_expires(rule, version) for rule in matching):
            return partial(self._remove, bucket, version, "expired")
        return None

    def _expires(self, rule: LifecycleRule, version: RankedVersion) -> bool:
        return any(each <= self._now_ms() for each in self._expiration_ms(rule, version))

    def _expiration_ms(self, rule: LifecycleRule, version: RankedVersion) -> Sequence[int]:
        """Returns the time at which a current version expires under a rule.

        The result is empty if the rule never expires the version.
        """
        expiration, created_ms = rule.expiration, physical_ms_of(version.metadata.hlc)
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
        keep_count = expiration.newer_noncurrent_versions or 0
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
                created_ms = physical_ms_of(version.metadata.hlc)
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
        return any(each <= self._now_ms() for each in self._due_times_ms(days, date, since_ms))

    def _due_times_ms(self, days: int | None, date: str | None, since_ms: int) -> Sequence[int]:
        """Returns the due time given by `date` or `days`, or an empty sequence if neither is
        set.
        """
        if date is not None:
            date_ms = parse_iso8601(date)
            return () if date_ms is None else (date_ms,)
        return () if days is None else (due_ms(since_ms, days, self._day_ms),)

    def _now_ms(self) -> int:
        return self._context.clock.wall_ms()

    async def _execute(self, due: list[Coroutine[Any, Any, str]]) -> int:
        """Runs actions concurrently, so that they share WAL syncs."""
        tasks, count = self._context.tasks, 0
        for start in range(0, len(due), ACTIONS_IN_FLIGHT_MAX):
            batch = [
                tasks.spawn(action, "lifecycle")
                for action in due[start : start + ACTIONS_IN_FLIGHT_MAX]
            ]
            failure: OperatingError | None = None
            for task in batch:
                try:
                    self._observer.acted(await task)
                    count += 1
                except S3Error as error:  # The version is locked or has changed.
                    _logger.debug("lifecycle: %s", error)
                except CorruptionError as error:  # Damage must not block other objects.
                    _logger.warning("cannot apply a lifecycle rule: %s", error)
                except OperatingError as error:
                    failure = error
            if failure is not None:
                for action in due[start + ACTIONS_IN_FLIGHT_MAX :]:
                    action.close()
                raise failure
        return count

    async def _apply_actions(
        self,
        bucket: BucketInfo,
        version: RankedVersion,
        storage_class: str | None,
        removal: Callable[[], Coroutine[Any, Any, str]] | None,
    ) -> str:
        """Performs the actions that are due for a version.

        The storage class transition runs before the removal.
        """
        if storage_class is not None:
            action = await self._transition(bucket, version, storage_class)
            if removal is None:
                return action
            self._observer.acted(action)
        assert removal is not None, "a lifecycle action is due"
        return await removal()

    async def _expire(self, bucket: BucketInfo, version: RankedVersion) -> str:
        """Expires a version as if a client had deleted the object.

        In a versioned bucket, this adds a delete marker.
        """
        if not bucket.versioning:
            return await self._remove(bucket, version, "expired")
        metadata = version.metadata
        condition = DeleteCondition(
            if_match=metadata.etag, if_match_last_modified_s=physical_ms_of(metadata.hlc) // 1000
        )
        deletion = Deletion(
            version.key, condition, requester_id=bucket.owner_id, is_replicated=False
        )
        await caused_by(_EXPIRATION, delete_object(self._context, bucket, deletion))
        return "expired"

    async def _remove(self, bucket: BucketInfo, version: RankedVersion, action: str) -> str:
        deletion = Deletion(version.key, version=name_of(version.metadata))
        await caused_by(_EXPIRATION, delete_object(self._context, bucket, deletion))
        return action

    async def _transition(
        self, bucket: BucketInfo, version: RankedVersion, storage_class: str
    ) -> str:
        await move_to_class(
            self._context, bucket, version.key, name_of(version.metadata), storage_class
        )
        return "transitioned"

    async def _scan_uploads(self, bucket: BucketInfo, rules: Sequence[LifecycleRule]) -> int:
        limits = [
            (rule, rule.abort_incomplete_multipart_upload.days_after_initiation)
            for rule in rules
            if rule.abort_incomplete_multipart_upload is not None and filters_by_key_only(rule)
        ]
        count, query = 0, UploadQuery(bucket.bucket_id)
        while limits:
            page = await list_uploads(self._context, query)
            due = [
                self._abort(bucket, listed.key, listed.upload.upload_id)
                for listed in page.uploads
                if any(
                    matches_prefix(rule, listed.key)
                    and self._is_due(days, None, physical_ms_of(listed.upload.initiated_hlc))
                    for rule, days in limits
                )
            ]
            count += await self._execute(due)
            if not page.is_truncated or not page.uploads:
                break
            last = page.uploads[-1]
            query = UploadQuery(
                bucket.bucket_id, key_marker=last.key, upload_id_marker=last.upload.upload_id
            )
        return count

    async def _abort(self, bucket: BucketInfo, key: str, upload_id: bytes) -> str:
        await abort_upload(self._context, UploadName(bucket, key, upload_id))
        return "upload_aborted"


def _stays_behind_marker(bucket: BucketInfo, version: RankedVersion) -> bool:
    """Returns whether an expiring version is retained behind a delete marker."""
    metadata = version.metadata
    if version.noncurrent_since_ms is not None or metadata.is_delete_marker:
        return False
    return bucket.versioning == VERSIONING_ENABLED or (
        bucket.versioning != "" and not metadata.is_null_version
    )
