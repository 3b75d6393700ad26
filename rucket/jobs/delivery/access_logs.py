"""Reads spooled access log lines and stores them as objects in the target buckets.

::

    gateways ──> spool files ──completed──> group by bucket (and day) ──> PutObject ──> delete file

Each object is written through the normal PUT path on behalf of the S3 log delivery service, which
needs permission from the target's policy or ACL. These writes are not logged themselves, so a
bucket can be its own target. A log is normally delivered once, but a crash or a full disk can cause
a duplicate. Lines are dropped if permission is denied, but kept after an error of the server.

Source: S3 User Guide, "Enabling Amazon S3 server access logging", and S3 API Reference,
TargetObjectKeyFormat.
"""

from __future__ import annotations

import logging
import re
from collections import defaultdict
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.buckets.configurations import (
    LOGGING,
    BucketLoggingStatus,
    LoggingEnabled,
    find_configuration,
)
from rucket.model.errors import (
    DeliveryFailedError,
    EncryptionKeyError,
    InternalError,
    InvalidTargetBucketForLogging,
    OperatingError,
    S3Error,
    ServiceUnavailable,
    SlowDown,
)
from rucket.policy.requester import LOG_DELIVERY_SERVICE, Requester
from rucket.ports.jobs import JobName
from rucket.service.authorization.decision import Reason, decide
from rucket.service.identity.users import account_id_of
from rucket.service.s3 import objects
from rucket.service.s3.new_objects import ObjectDescription, RequestedAcl, new_metadata
from rucket.state.commands import WriteCondition
from rucket.state.rows import find_bucket
from rucket.wire.http.request_target import NO_PARAMETERS
from rucket.wire.http.timestamps import MONTHS
from rucket.wire.s3.protocol.body import NO_BODY, ChecksummedBody, NoBody
from rucket.wire.s3.protocol.operation import S3Request
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import encryption_of_write
from rucket.wire.s3.validation.log_targets import acl_of_logs, find_target

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo
    from rucket.observe.metrics.job_metrics import AccessLogMetrics
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_INTERVAL_S: Final = 1.0
_RETRY_S: Final = 10.0
_HEADERS: Final = {"x-amz-acl": "bucket-owner-full-control"}
_UNIQUE_SIZE_BYTES: Final = 8
_LINE: Final = re.compile(
    rb"([!-~]+) ([!-~]+) \[((?:0[1-9]|[12]\d|3[01])/(?:%s)/[12]\d{3}):[ -~]+\n"
    % "|".join(MONTHS).encode()
)
"""Matches a log line and captures the owner, bucket and day."""

_logger = logging.getLogger(__name__)


class SpooledAccessLogs(Protocol):
    """The spool of log lines that gateways have written. All calls block."""

    def completed_files(self) -> Sequence[str]:
        """Returns the names of the completed files, oldest first."""
        ...

    def started_ms(self, name: str) -> int:
        """Returns the time at which a file's first line was written."""
        ...

    def read(self, name: str) -> bytes:
        """Returns the log lines in a file."""
        ...

    def remove(self, name: str) -> None:
        """Deletes a file."""
        ...


class _Group(NamedTuple):
    """Identifies the lines that go into the same object. An empty `day` covers all days."""

    owner_id: str
    bucket: str
    day: str = ""


class AccessLogDelivery:
    """Delivers completed spool files in order."""

    def __init__(
        self, context: ServiceContext, spool: SpooledAccessLogs, observer: AccessLogMetrics
    ) -> None:
        self._context = context
        self._spool = spool
        self._observer = observer
        # The groups already delivered from files that have not been deleted yet.
        self._delivered: defaultdict[str, set[_Group]] = defaultdict(set)

    def job(self) -> Job:
        """Returns the access log delivery job."""

        async def deliver() -> StepResult:
            await self.step()
            return no_work(_INTERVAL_S)

        return Job(name=JobName.ACCESS_LOGS, step=deliver, retry_s=_RETRY_S)

    async def step(self) -> None:
        """Delivers the completed files.

        Raises:
            OperatingError: A file or object cannot be read or written. The step will be retried.
        """
        run_blocking = self._context.tasks.run_blocking
        names = await run_blocking(self._spool.completed_files)
        failure: OperatingError | None = None
        for name in names:
            age_ms = self._context.clock.wall_ms() - self._spool.started_ms(name)
            if failure is None:
                self._observer.waits(max(0, age_ms) / 1000)
            try:
                lines = await run_blocking(self._spool.read, name)
            except OperatingError as error:
                failure = error  # One file must not delay the later files.
                continue
            by_day = await run_blocking(_group, lines)
            groups = self._merge(by_day)
            for group, grouped in groups.items():
                if group not in self._delivered[name]:
                    try:
                        await self._deliver(group, grouped)
                        self._delivered[name].add(group)
                    except OperatingError as error:
                        failure = error  # One target must not delay the other targets.
            if self._delivered[name].issuperset(groups):
                await run_blocking(self._spool.remove, name)
                del self._delivered[name]
        if failure is not None:
            raise failure
        self._observer.waits(0)

    def _merge(self, by_day: dict[_Group, list[bytes]]) -> dict[_Group, list[bytes]]:
        """Combines each bucket's lines from different days into a single group, unless the bucket
        partitions its logs by event time.
        """
        merged: defaultdict[_Group, list[bytes]] = defaultdict(list)
        for group, lines in by_day.items():
            _, enabled = self._context.index.read(partial(_find_logging, name=group.bucket))
            if enabled is None or not _is_partitioned_by_event_time(enabled):
                group = group._replace(day="")  # noqa: PLW2901 - merges all days
            merged[group] += lines
        return merged

    async def _deliver(self, group: _Group, lines: list[bytes]) -> None:
        context = self._context

        def find(snapshot: Snapshot) -> tuple[S3Request, BucketInfo, RequestedAcl] | None:
            source, enabled = _find_logging(snapshot, group.bucket)
            if source is None or enabled is None or source.owner_id != group.owner_id:
                return None
            found = _request_delivery(snapshot, context, source, enabled, group.day)
            return *found, acl_of_logs(found[1], enabled)

        try:
            found = context.index.read(find)
            if found is None:  # The bucket was deleted, or logging was disabled.
                self._observer.refused(len(lines))
                return
            request, target, acl = found
            owner = Requester(target.owner_id, "", "")
            description = ObjectDescription(content_headers={"content-type": "text/plain"}, acl=acl)
            await objects.put_object(
                context,
                target,
                request.key or "",
                new_metadata(context, target, owner, description),
                ChecksummedBody(_InMemoryBody(b"".join(lines))),
                WriteCondition(),
                await encryption_of_write(request, context, target),
            )
        except (EncryptionKeyError, InternalError, ServiceUnavailable, SlowDown) as error:
            raise DeliveryFailedError(
                f"cannot store the access log of bucket {group.bucket}: {error}"
            ) from error
        except S3Error as error:
            self._observer.refused(len(lines))
            _logger.warning(
                "dropped %d access log lines for bucket %s: %s",
                len(lines),
                group.bucket,
                error,
            )
        else:
            self._observer.delivered(len(lines))


def _group(content: bytes) -> dict[_Group, list[bytes]]:
    """Groups lines by bucket and day. A line truncated by a power failure is dropped."""
    groups: defaultdict[_Group, list[bytes]] = defaultdict(list)
    for line in content.splitlines(keepends=True):
        found = _LINE.fullmatch(line)
        if found is not None:
            groups[_Group(found[1].decode(), found[2].decode(), found[3].decode())].append(line)
    return groups


class _InMemoryBody(NoBody):
    """A request body that is already in memory."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self.size_bytes = len(content)

    async def read(self) -> bytes:
        """Returns the whole body on the first call, and empty bytes afterwards."""
        content, self._content = self._content, b""
        return content


def _request_delivery(
    snapshot: Snapshot,
    context: ServiceContext,
    source: BucketInfo,
    enabled: LoggingEnabled,
    day: str,
) -> tuple[S3Request, BucketInfo]:
    """Builds and authorizes the log delivery request. Returns the request and the target bucket.

    Args:
        day: The day of the logged requests, as formatted in the log lines. Used only for keys that
            are partitioned by event time.

    Raises:
        InvalidTargetBucketForLogging: `find_target` rejects the target, or the target denies
            access.
    """
    target = find_target(snapshot, source, enabled)
    account_id = account_id_of(context.settings, snapshot, source.owner_id)
    request = S3Request(
        method="PUT",
        bucket=target.name,
        key=_key(context, source, account_id, enabled, day),
        query=NO_PARAMETERS,
        headers=_HEADERS,
        requester=LOG_DELIVERY_SERVICE,
        body=NO_BODY,
        raw_path="",
        scheme="https",  # The request never leaves the server.
        tls_version="TLSv1.3",
        host="",
        request_id="",
        received_ms=context.clock.wall_ms(),
        source_arn=f"arn:aws:s3:::{source.name}",
        source_account_id=account_id,
        region=context.settings.region,
        owner_accounts={
            target.owner_id: account_id_of(context.settings, snapshot, target.owner_id)
        },
    )
    decision = decide(access_of(request, "s3:PutObject"), target)
    if decision.reason is Reason.BUCKET_ACL:
        decision = decide(access_of(request, "s3:GetBucketAcl"), target)
    if not decision.is_allowed:
        message = "The target bucket's policy must allow logging.s3.amazonaws.com to s3:PutObject, "
        message += "or its ACL must give the log-delivery group WRITE and READ_ACP permissions."
        raise InvalidTargetBucketForLogging(message, TargetBucket=target.name)
    return request, target


def _key(
    context: ServiceContext, source: BucketInfo, account_id: str, enabled: LoggingEnabled, day: str
) -> str:
    timestamp = datetime.fromtimestamp(context.clock.wall_ms() / 1000, UTC)
    unique = context.random.token_bytes(_UNIQUE_SIZE_BYTES).hex().upper()
    key_format = enabled.target_object_key_format
    if key_format is None or key_format.partitioned_prefix is None:
        return f"{enabled.target_prefix}{timestamp:%Y-%m-%d-%H-%M-%S}-{unique}"
    if day:
        number, month, year = day.split("/")
        timestamp = datetime(int(year), MONTHS.index(month) + 1, int(number), tzinfo=UTC)
    folder = f"{enabled.target_prefix}{account_id}/{context.settings.region}/{source.name}"
    return f"{folder}/{timestamp:%Y/%m/%d}/{timestamp:%Y-%m-%d-%H-%M-%S}-{unique}"


def _find_logging(snapshot: Snapshot, name: str) -> tuple[BucketInfo | None, LoggingEnabled | None]:
    bucket = find_bucket(snapshot, name)
    if bucket is None:
        return None, None
    status = find_configuration(bucket, LOGGING, BucketLoggingStatus)
    return bucket, None if status is None else status.logging_enabled


def _is_partitioned_by_event_time(enabled: LoggingEnabled) -> bool:
    key_format = enabled.target_object_key_format
    partitioned = None if key_format is None else key_format.partitioned_prefix
    return partitioned is not None and partitioned.partition_date_source != "DeliveryTime"
