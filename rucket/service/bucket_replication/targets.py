"""The interface to replication targets, which are buckets on this server or another server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.buckets.replication import DestinationBucket, ReplicationRule
    from rucket.model.records import BucketInfo, ObjectMetadata

LARGE_SIZE_BYTES_MIN: Final = 64 * 1024**2
"""Objects of this size are sent to a remote server separately from smaller objects."""


class TargetUnavailableError(OperatingError):
    """A target is unreachable or temporarily unavailable. The request is retried until it succeeds.

    Args:
        needs_correction: Whether an operator must first fix the credentials or a clock.
    """

    def __init__(self, message: str, *, needs_correction: bool = False) -> None:
        super().__init__(message)
        self.needs_correction = needs_correction


class TargetFailedError(TargetUnavailableError):
    """A target reported an internal error, possibly caused by the version that was sent."""


class ReplicaRefusedError(OperatingError):
    """A target has permanently rejected a request, so retrying will not help.

    Args:
        code: The S3 error code, if the target returned one.
    """

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True, slots=True)
class SourceVersion:
    """A version to replicate.

    Attributes:
        rank: The number of newer versions of the key that have the same content.
        changed: The fields that were changed in place and must be updated on the replica. If
            empty, any field may have changed, and the replica's locks may only become stricter.
        may_bypass_governance: False if the rule's identity may not weaken the replica's retention.
    """

    bucket: BucketInfo
    key: str
    metadata: ObjectMetadata
    rank: int = 0
    changed: tuple[str, ...] = ()
    may_bypass_governance: bool = True


@dataclass(frozen=True, slots=True)
class TargetVersion:
    """A version at the target.

    Attributes:
        etag: The unquoted ETag. Empty for a delete marker.
        version_id: The target's version ID.
    """

    etag: str
    version_id: str
    is_delete_marker: bool = False


class ReplicaTarget(Protocol):
    """A server that accepts replicas. All calls are safe to retry, but may duplicate a version.

    Raises:
        TargetUnavailableError: The target is temporarily unavailable.
        ReplicaRefusedError: The target has rejected the request.
    """

    async def put_version(
        self, source: SourceVersion, destination: DestinationBucket, rule: ReplicationRule
    ) -> None:
        """Stores a replica as the newest version of its key."""
        ...

    async def put_delete_marker(
        self, source: SourceVersion, destination: DestinationBucket
    ) -> None:
        """Adds a delete marker that mirrors the source's delete marker."""
        ...

    async def change_version(self, source: SourceVersion, destination: DestinationBucket) -> None:
        """Applies a version's in-place changes to its replica. Does nothing if there is no
        replica.
        """
        ...

    async def newest_of(
        self, sources: Sequence[SourceVersion], destination: DestinationBucket
    ) -> SourceVersion | None:
        """Returns which of these versions is the newest at the target, or None if that is
        unknown.
        """
        ...

    async def list_versions(
        self, destination: DestinationBucket, key: str
    ) -> Sequence[TargetVersion]:
        """Returns the target's versions of a key, newest first."""
        ...
