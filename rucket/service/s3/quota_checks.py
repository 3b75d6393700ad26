"""Checks quotas early, so that an over-quota write fails before its data is transferred.

These checks only avoid useless work. `apply` makes the binding decision (`rucket.state.quotas`).
The index must be current when the request arrives, or the caller must repeat a refused request
after a read barrier. Otherwise, a write could be refused after a delete has freed space for it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.service.commits import committed
from rucket.state.quotas import object_growth, part_growth, quota_refusal
from rucket.state.rows import find_object, find_statistics
from rucket.state.rules.object_rules import write_refusal

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.model.records import BucketInfo, Checksum
    from rucket.service.context import ServiceContext
    from rucket.service.s3.ingest import ChecksummedPayload, Digest, Hasher
    from rucket.state.commands import WriteCondition

EARLY_CHECK_BYTES_MIN: Final = 1024 * 1024 + 1
"""A smaller upload is not worth the lookup that shows whether its account has a quota."""

_BYTES_BETWEEN_CHECKS: Final = 1024 * 1024


def has_quota(context: ServiceContext, bucket: BucketInfo) -> bool:
    """Returns whether a bucket or its account has a quota."""
    statistics = context.index.read(lambda snapshot: find_statistics(snapshot, bucket.bucket_id))
    return statistics is not None and statistics.quota is not None


def check_object_fits(
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    condition: WriteCondition,
    size_bytes: int,
) -> None:
    """Checks that a new version of an object fits in the quotas of its bucket and account.

    The check is skipped if the write's precondition fails, so that the client gets the precondition
    error instead.

    Raises:
        QuotaExceeded: The version does not fit.
    """
    with context.index.snapshot() as snapshot:
        statistics = find_statistics(snapshot, bucket.bucket_id)
        if statistics is None or statistics.quota is None:
            return
        if write_refusal(condition, find_object(snapshot, bucket.bucket_id, key), key) is not None:
            return
        growth = object_growth(snapshot, bucket.bucket_id, key, size_bytes, statistics)
        refusal = quota_refusal(snapshot, statistics, growth)
    if refusal is not None:
        committed(refusal)


def check_part_fits(
    context: ServiceContext, bucket: BucketInfo, upload_id: bytes, part_number: int, size_bytes: int
) -> None:
    """Checks that a part fits in the quotas of its bucket and account.

    Raises:
        QuotaExceeded: The part does not fit.
    """
    with context.index.snapshot() as snapshot:
        statistics = find_statistics(snapshot, bucket.bucket_id)
        if statistics is None or statistics.quota is None:
            return
        growth = part_growth(snapshot, upload_id, part_number, size_bytes)
        refusal = quota_refusal(snapshot, statistics, growth)
    if refusal is not None:
        committed(refusal)


class QuotaCheckedPayload:
    """Wraps a body of unknown size, and fails the upload soon after it exceeds the quota.

    Args:
        check: Receives the number of bytes that were read so far, and raises `QuotaExceeded`.
    """

    def __init__(
        self, payload: ChecksummedPayload, check: Callable[[int], Awaitable[None] | None]
    ) -> None:
        self._payload = payload
        self._check = check
        self._read_bytes = 0
        self._next_check_bytes = 0

    @property
    def md5(self) -> Digest:
        """See `Payload.md5`."""
        return self._payload.md5

    @property
    def size_bytes(self) -> int | None:
        """See `Payload.size_bytes`."""
        return self._payload.size_bytes

    async def read(self) -> bytes | bytearray | memoryview:
        """See `Payload.read`."""
        piece = await self._payload.read()
        self._read_bytes += len(piece)
        if self._read_bytes >= self._next_check_bytes:
            self._next_check_bytes = self._read_bytes + _BYTES_BETWEEN_CHECKS
            if (checking := self._check(self._read_bytes)) is not None:
                await checking
        return piece

    def hashers(self) -> Sequence[Hasher]:
        """See `Payload.hashers`."""
        return self._payload.hashers()

    def verify(self) -> None:
        """See `Payload.verify`."""
        self._payload.verify()

    def checksum(self) -> Checksum | None:
        """See `ChecksummedPayload.checksum`."""
        return self._payload.checksum()
