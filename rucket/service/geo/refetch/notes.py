"""The durable knowledge of lost data, stored as notes of a stream that has no log position.

::

    STREAMS   ordered("refetch"), "suspect/" blob ID          see `rucket.service.suspect_blobs`
                                  "lost/" version row key     LostVersion
                                  "found"                     changes whenever a loss is recorded
                                  "request/" check, source    CheckRequest
                                  "scan/" check               ScanState
                                  "peer/" region              DataStatus
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.comparison_messages import KeyRange  # noqa: TC001 -- msgspec reads annotations
from rucket.model.messages.refetch_messages import CheckRequest, DataStatus
from rucket.model.records import Hlc, Record, VersionName
from rucket.service.commits import new_commit_id
from rucket.service.suspect_blobs import STREAM, commit_notes, supports_refetch
from rucket.state.commands import StreamNote
from rucket.state.rows import Codec, version_row_key
from rucket.state.rules.stream_rules import stream_note, stream_notes

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings

OPERATOR: Final = "(operator)"
DEVICES: Final = "(devices)"
MANY_SUSPECTS: Final = "(suspects)"
"""The local sources of a request. Requests from other regions have the region's name as source."""

_LOST_PREFIX: Final = b"lost/"
_FOUND_KEY: Final = b"found"
_PEER_PREFIX: Final = b"peer/"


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
    def note_key(self) -> bytes:
        """The key of the version's stream note."""
        return _LOST_PREFIX + version_row_key(self.bucket_id, self.key, self.version)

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


_LOST: Final = Codec(LostVersion)
_REQUEST: Final = Codec(CheckRequest)
_SCAN: Final = Codec(ScanState)
_STATUS: Final = Codec(DataStatus)


def has_started(snapshot: Snapshot) -> bool:
    """Returns whether the region has begun to track its losses."""
    return local_request(snapshot, Check.PRESENCE, DEVICES).hlc != 0


def lost_versions(snapshot: Snapshot, after: bytes, limit: int) -> list[LostVersion]:
    """Returns the lost versions whose note keys follow `after`."""
    found = stream_notes(snapshot, STREAM, after, limit, _LOST_PREFIX)
    return [_LOST.decode(value) for _, value in found]


def is_recorded(snapshot: Snapshot, note_key: bytes) -> bool:
    """Returns whether the version with this `LostVersion.note_key` is still recorded as lost."""
    return stream_note(snapshot, STREAM, note_key) is not None


def lost_note(lost: LostVersion, *, is_lost: bool = True) -> StreamNote:
    """Builds the note that adds a version to `lost_versions`, or removes the version."""
    return StreamNote(lost.note_key, _LOST.encode(lost) if is_lost else None)


def latest_finding(snapshot: Snapshot) -> bytes:
    """Returns a value that changes with every `finding_note`."""
    return stream_note(snapshot, STREAM, _FOUND_KEY) or b""


def finding_note(context: ServiceContext) -> StreamNote:
    """Builds the note that announces new lost versions."""
    return StreamNote(_FOUND_KEY, new_commit_id(context))


def local_request(snapshot: Snapshot, check: Check, source: str) -> CheckRequest:
    """Returns the latest request of a source in this region."""
    note = stream_note(snapshot, STREAM, f"request/{check}{source}".encode())
    return CheckRequest() if note is None else _REQUEST.decode(note)


def request_note(check: Check, source: str, request: CheckRequest) -> StreamNote:
    """Builds the note that `local_request` reads."""
    return StreamNote(f"request/{check}{source}".encode(), _REQUEST.encode(request))


def all_requests(
    snapshot: Snapshot, settings: ServiceSettings, check: Check
) -> dict[str, CheckRequest]:
    """Returns the latest request of every source that has requested a check."""
    sources = OPERATOR, DEVICES, MANY_SUSPECTS
    found = {source: local_request(snapshot, check, source) for source in sources}
    for name in settings.other_regions:
        if (status := peer_status(snapshot, name)) is not None:
            found[name] = (status.presence if check is Check.PRESENCE else status.digests).request
    return {source: request for source, request in found.items() if request.hlc}


def requests_mark(snapshot: Snapshot, settings: ServiceSettings) -> int:
    """Returns a number that changes when a check is requested in any region."""
    requests = all_requests(snapshot, settings, Check.PRESENCE)
    return sum(each.hlc for each in requests.values()) % 2**63


def scan_state(snapshot: Snapshot, check: Check) -> ScanState:
    """Returns the progress of a check."""
    note = stream_note(snapshot, STREAM, f"scan/{check}".encode())
    return ScanState() if note is None else _SCAN.decode(note)


def scan_note(check: Check, state: ScanState) -> StreamNote:
    """Builds the note that `scan_state` reads."""
    return StreamNote(f"scan/{check}".encode(), _SCAN.encode(state))


def peer_status(snapshot: Snapshot, region: str) -> DataStatus | None:
    """Returns the status that a peer last reported, or None if the peer does not report one."""
    note = stream_note(snapshot, STREAM, _PEER_PREFIX + region.encode())
    return None if note is None else _STATUS.decode(note)


async def record_peer_status(
    context: ServiceContext, region: str, status: DataStatus | None
) -> None:
    """Stores a peer's status if it has changed."""
    with context.index.snapshot() as snapshot:
        if not supports_refetch(snapshot) or peer_status(snapshot, region) == status:
            return
    value = None if status is None else _STATUS.encode(status)
    await commit_notes(context, StreamNote(_PEER_PREFIX + region.encode(), value))
