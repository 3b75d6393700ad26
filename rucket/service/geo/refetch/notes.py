"""The durable knowledge of lost data, stored as notes of a stream that has no log position."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.comparison_messages import KeyRange  # noqa: TC001 -- msgspec reads annotations
from rucket.model.messages.refetch_messages import CheckRequest, DataStatus
from rucket.model.records import Hlc, Record, VersionName
from rucket.service.suspect_blobs import STREAM, commit_notes
from rucket.state.notes import RAW, Note
from rucket.state.rows import Codec, version_row_key

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings

NO_BUCKET_ID: Final = 2**63
"""The bucket ID of a hidden version that has outlived its bucket."""

OPERATOR: Final = "(operator)"
DEVICES: Final = "(devices)"
MANY_SUSPECTS: Final = "(suspects)"
"""The local sources of a request. Requests from other regions have the region's name as source."""


@enum.unique
class Check(enum.StrEnum):
    """The ways in which a region checks all of its versions."""

    PRESENCE = "presence"
    DIGESTS = "digests"


class LostVersion(Record, frozen=True):
    """A version whose data this region cannot read.

    Attributes:
        blob_ids: the first unreadable blobs. Other versions may share them, or may take them over
            in a rename.
        failure: why the last attempt to refetch the version failed. Empty before the first attempt.
        requests_mark: the value of `requests_mark` before that attempt.
    """

    bucket_id: int
    bucket_name: str
    key: str
    version: VersionName
    blob_ids: tuple[bytes, ...] = ()
    failure: str = ""
    requests_mark: int = 0

    @property
    def note_name(self) -> bytes:
        """The name of the version's `LOST` note."""
        return version_row_key(self.bucket_id, self.key, self.version)

    def is_untried(self, mark: int) -> bool:
        """Returns whether no refetch has been tried since the latest request for a check."""
        return not self.failure or self.requests_mark != mark


class ScanState(Record, frozen=True):
    """The progress of a check.

    Attributes:
        completed, started: by source, the requests that the last complete scan and the latest scan
            cover.
        position: where the scan continues, or None if no scan is running.
    """

    completed: dict[str, Hlc] = msgspec.field(default_factory=dict)
    started: dict[str, Hlc] = msgspec.field(default_factory=dict)
    position: KeyRange | None = None
    bytes_per_s_max: int = 0
    checked_bytes: int = 0
    total_bytes: int = 0
    damaged_count: int = 0


LOST: Final = Note(STREAM, b"lost/", Codec(LostVersion), None)

FINDING: Final = Note(STREAM, b"found", RAW, b"")
"""A token that changes whenever a loss is recorded."""

REQUESTS: Final = Note(STREAM, b"request/", Codec(CheckRequest), CheckRequest())
"""The latest request of each source in this region, by check and then by source."""

SCANS: Final = Note(STREAM, b"scan/", Codec(ScanState), ScanState())
"""The progress of each check."""

PEERS: Final = Note(STREAM, b"peer/", Codec(DataStatus), None)
"""The status that each peer last reported, if the peer reports one."""


def has_started(snapshot: Snapshot) -> bool:
    """Returns whether the region has begun to track its losses."""
    return REQUESTS[Check.PRESENCE][DEVICES].read(snapshot).hlc != 0


def all_requests(
    snapshot: Snapshot, settings: ServiceSettings, check: Check
) -> dict[str, CheckRequest]:
    """Returns the latest request of every source that has requested a check."""
    sources = OPERATOR, DEVICES, MANY_SUSPECTS
    found = {source: REQUESTS[check][source].read(snapshot) for source in sources}
    for name in settings.other_regions:
        if (status := PEERS[name].read(snapshot)) is not None:
            found[name] = (status.presence if check is Check.PRESENCE else status.digests).request
    return {source: request for source, request in found.items() if request.hlc}


def requests_mark(snapshot: Snapshot, settings: ServiceSettings) -> int:
    """Returns a number that changes when a check is requested in any region."""
    requests = all_requests(snapshot, settings, Check.PRESENCE)
    return sum(each.hlc for each in requests.values()) % 2**63


async def record_peer_status(
    context: ServiceContext, region: str, status: DataStatus | None
) -> None:
    """Stores a peer's status if it has changed."""
    with context.index.snapshot() as snapshot:
        if PEERS[region].read(snapshot) == status:
            return
    note = PEERS[region].deletion() if status is None else PEERS[region].update(status)
    await commit_notes(context, note)
