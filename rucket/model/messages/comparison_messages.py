"""The messages with which two regions compare their state. Performs no I/O.

::

    POST  /regions/compare    StatusQuery    PeerStatus
                              RangeDigest    RangeReply
                              Offer          Verdicts
                              DataRead       DataReply (`rucket.model.messages.refetch_messages`)

None of these requests changes the receiving region. Repairs use the `Batch` of
`rucket.model.messages.region_messages`, which also defines the framing.
"""

from __future__ import annotations

import enum

from rucket.model.messages.refetch_messages import DataRead, DataReply, DataStatus  # noqa: TC001 -- as below
from rucket.model.messages.region_messages import Batch  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import Hlc, Record


@enum.unique
class Section(enum.IntEnum):
    """The kinds of replicated rows, in the order in which they are compared.

    Users precede their keys. Tombstones precede buckets, so that a deleted bucket is empty when its
    deletion arrives.
    """

    REMOVED_USERS = 0
    USERS = 1
    ENTITIES = 2
    REMOVED_ACCESS_KEYS = 3
    ACCESS_KEYS = 4
    TOMBSTONES = 5
    REMOVED_BUCKETS = 6
    BUCKETS = 7
    VERSIONS = 8


class KeyRange(Record, frozen=True):
    """The rows of a section with ``start <= position < stop``. A `stop` of None is unbounded.

    Attributes:
        bucket: the name of the bucket, for `Section.VERSIONS`.
    """

    section: Section
    bucket: str = ""
    start: bytes = b""
    stop: bytes | None = None


class Resolution(Record, frozen=True):
    """An operator's decision to keep or delete the undecided versions in a bucket.

    Attributes:
        key, version_id: limit the decision to a key or version, unless they are empty.
        expires_ms: a pass that begins later than this ignores the decision.
    """

    keeps: bool
    bucket: str
    key: str
    version_id: str
    expires_ms: int


class Trigger(Record, frozen=True):
    """A region's latest request for a comparison. Each request has a new ID."""

    id: bytes = b""
    resolution: Resolution | None = None


class Gap(Record, frozen=True):
    """A version that the other region either never received or deleted long ago."""

    bucket: str
    key: str
    version_id: str
    hlc: Hlc
    size_bytes: int
    is_delete_marker: bool


class PassReport(Record, frozen=True):
    """The result of a pass, which checks that the receiver has everything that the sender has.

    Attributes:
        sender_hlc, receiver_hlc: the last timestamp that each region had applied when the pass
            began.
        receiver_incarnation: see `CompareReply`.
        trigger_ids: the sender's and the receiver's latest `Trigger` at that time.
        gaps: the first undecided versions.
        reason: describes the first difference that could not be repaired.
    """

    sender_hlc: Hlc
    receiver_hlc: Hlc
    receiver_incarnation: bytes
    trigger_ids: tuple[bytes, bytes]
    finished_ms: int = 0
    compared_count: int = 0
    repaired_count: int = 0
    unrepaired_count: int = 0
    undecided_count: int = 0
    gaps: tuple[Gap, ...] = ()
    reason: str = ""

    @property
    def is_clean(self) -> bool:
        """Whether the pass left no difference."""
        return not self.unrepaired_count and not self.undecided_count

    def may_be_undecided(self, bucket: str, key: str) -> bool:
        """Returns whether a key has an undecided version, or may have one that is not listed."""
        # A pass visits the buckets in the order of their names.
        is_truncated = self.undecided_count > len(self.gaps) > 0
        if is_truncated and bucket >= self.gaps[-1].bucket:
            return True
        return any(gap.key == key and gap.bucket == bucket for gap in self.gaps)


class StatusQuery(Record, frozen=True, tag=1):
    """Requests the receiver's status.

    Attributes:
        known_hlc: the `sender_hlc` of the receiver's report that the requester already has.
        reads_data_status: must be set, or release 0.7.0 refuses the query if it has lost data.
    """

    known_hlc: Hlc
    reads_data_status: bool = False


class RangeDigest(Record, frozen=True, tag=2):
    """The digest of the sender's rows in a range."""

    range: KeyRange
    digest: bytes


class Offer(Record, frozen=True, tag=3):
    """Asks which changes the receiver lacks. The batch carries no object data.

    Attributes:
        horizon_hlc: the sender may have purged tombstones up to this timestamp.
    """

    batch: Batch
    horizon_hlc: Hlc


class Horizon(Record, frozen=True):
    """The extent of the tombstones that a region has purged.

    Attributes:
        hlc: the time of the newest purged deletion, or 0 if nothing was purged.
        regions: the regions whose data the purged tombstones may have covered.
    """

    hlc: Hlc = 0
    regions: tuple[str, ...] = ()


class PeerStatus(Record, frozen=True, tag=1):
    """A region's side of the comparison with the requester.

    Attributes:
        report_hlc: the `sender_hlc` of the region's last report, or 0 if there is none.
        report: that report, unless the requester already has it.
        horizon: the region's purge horizon. This is None if the region's release omits it.
        data: the state of the region's object data, or None if the region does not track losses.
    """

    applied_number: int
    applied_hlc: Hlc
    trigger: Trigger
    report_hlc: Hlc
    report: PassReport | None
    horizon: Horizon | None = None
    data: DataStatus | None = None


class RangeReply(Record, frozen=True, tag=2):
    """The result of comparing a range.

    Attributes:
        fingerprints: if the digests differ, the fingerprints of the receiver's first rows in the
            range.
    """

    is_equal: bool
    fingerprints: tuple[bytes, ...] = ()


@enum.unique
class Verdict(enum.IntEnum):
    """The receiver's assessment of an offered change."""

    PRESENT = 0
    """The receiver has the change, or a change that supersedes it."""

    MISSING = 1
    UNDECIDED = 2
    """Merging the change could undo a deletion whose tombstone has been purged."""


class Verdicts(Record, frozen=True, tag=3):
    """The verdict on each change of an `Offer`."""

    verdicts: tuple[Verdict, ...]


class CompareRequest(Record, frozen=True):
    """A query from the named region."""

    region: str
    query: StatusQuery | RangeDigest | Offer | DataRead


class CompareReply(Record, frozen=True):
    """The response to a `CompareRequest`.

    Attributes:
        incarnation: a random ID that changes when the responding region loses its data.
    """

    region: str
    incarnation: bytes
    body: PeerStatus | RangeReply | Verdicts | DataReply
