"""Writes and reads one note of each kind with the server's own code."""

from __future__ import annotations

import inspect
import struct
from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.jobs.bucket_replication.sender import Sender
from rucket.jobs.lifecycle.lifecycle_progress import PassProgress, Progress, ScanPosition
from rucket.jobs.reclaiming import reference_audit
from rucket.jobs.regions.handshakes import Handshakes
from rucket.jobs.regions.ports import StreamPorts
from rucket.jobs.regions.restrictions.lane import RestrictionLane
from rucket.jobs.regions.status import StreamStatus
from rucket.jobs.regions.withholding import Withholding
from rucket.model.errors import ConfigurationError, CorruptionError
from rucket.model.grant_order import DeliveryProgress, PendingChanges
from rucket.model.messages.comparison_messages import Horizon
from rucket.model.messages.confirmation_messages import NamedRequest, UnconfirmedChange
from rucket.model.messages.refetch_messages import CheckRequest, DataStatus
from rucket.model.records import BucketInfo, PlacementChoice, StreamPosition, VersionName
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.service import suspect_blobs
from rucket.service.bucket_replication import notes as replication
from rucket.service.commits import new_commit_id
from rucket.service.geo.comparison import notes as comparison
from rucket.service.geo.membership import rejoining
from rucket.service.geo.permissions import grant_order, restored_region
from rucket.service.geo.permissions.reported_positions import REPORTED, was_reported
from rucket.service.geo.progress import kept_data, pending, status, watermarks
from rucket.service.geo.progress.backlog import BacklogMeter
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.new_items import NEW_ITEM, note_name
from rucket.service.geo.progress.stream_notes import (
    AWAY,
    CONFIRMED,
    EXPIRY_WAIVER,
    MISSED_ACLS,
    OUTDATED,
    STATE_SINCE,
    SUPERSEDED,
    TAKEN_OVER,
    LaneProgress,
)
from rucket.service.geo.progress.unconfirmed_changes import RECEIPT, UNCONFIRMED
from rucket.service.geo.recovery.restoring import Restore, RestoreSource
from rucket.service.geo.refetch import notes as refetch
from rucket.service.identity import resealing
from rucket.service.region_support import (
    PEER_VERSION,
)
from rucket.service.sessions.link_records import SHARE_LINK, LinkRecord
from rucket.state import job_controls, kept_tolerance
from rucket.state.changes import EntityChange
from rucket.state.cluster_version import CLUSTER_VERSION
from rucket.state.commands import Audited, NoteStream
from rucket.state.delivery import audit_outbox, notification_streams
from rucket.state.entity_kinds import KINDS
from rucket.state.grants import pending_grants
from rucket.state.regions import restore_notes, returned_versions, serving
from rucket.state.regions.removals import (
    LAST_REMOVAL,
    LATEST_REMOVAL,
    REMOVALS_FLOOR,
    last_removal_hlc,
)
from rucket.state.rows import BUCKET, JOINED_REGION_NAME, ordered, prefix_end
from rucket.state.rules.overtaking_deletions import LAST_KEPT
from rucket.state.rules.stream_rules import highest_received_hlc, update_stream
from tests.golden.values import HLC, ID
from tests.unit.fakes import SETTINGS, FakeClock, FakeIndex, FakeRandom, Node

if TYPE_CHECKING:
    from collections.abc import Callable

_OTHER_ERRORS = ConfigurationError, msgspec.DecodeError, struct.error, UnicodeDecodeError
_VERSION = VersionName(HLC, ID)
_POSITION = StreamPosition(9, HLC)
_CHECK = refetch.Check.DIGESTS
_LOST = refetch.LostVersion(7, "bucket", "a/1", _VERSION, (ID,), "unreachable", 3)
_COMPARISON = replication.PendingComparison("bucket", "a/1", HLC, since_hlc=HLC + 1)

_CHOICE = PlacementChoice("replicated", 3, is_per_disk=True)


class Region:
    """The region "us", whose only peer is "eu"."""

    def __init__(self):
        node = Node()
        self.index = node.index
        self.index.put(Table.META, CLUSTER_VERSION, (8).to_bytes(2))
        self.index.put(Table.META, JOINED_REGION_NAME, b"us")
        settings = replace(SETTINGS, region="us", other_regions=("eu",))
        clock = FakeClock()
        clock.now_ms = HLC >> 16
        self.context = replace(node.gateway, settings=settings, clock=clock, random=FakeRandom(1))
        peer = SimpleNamespace(name="eu")
        self.ports = StreamPorts(self.context, None, self.index, None, None, peer, None)

    def store(self, stream, *notes, position=None):
        """Applies the command that stores notes."""
        self.apply(NoteStream(ID, stream, position, notes))

    def apply(self, command):
        """Applies a command of a stream."""
        update_stream(command, HLC, self.index)


_LINK = LinkRecord("ASIAEXAMPLE", "b", "a/1", "", 1000, 2000, (("session", "ASIAEXAMPLE", 0),))


class Kind(NamedTuple):
    """A kind of note. `write` stores a single note whose key begins with `prefix`."""

    stream: str
    prefix: str
    write: Callable[[Region], object]
    read: Callable[[Region], object]

    @property
    def name(self):
        """The name of the kind in `stream_notes.json`."""
        return f"{self.stream} {self.prefix}".strip()


async def observe(kind):
    """Returns the stored bytes of a note, and what its reader makes of several values."""
    region, start = Region(), ordered(kind.stream)
    await _call(kind.write, region)
    first = start + kind.prefix.encode()
    ((key, value),) = region.index.scan(Table.STREAMS, first, prefix_end(first), 2)
    found = {"key": key.removeprefix(start).hex(), "value": value.hex()}
    for case, stored in {
        "stored": value,
        "empty": b"",
        "invalid": b"\1\xc1",
        "absent": None,
    }.items():
        if stored is None:
            region.index.delete(Table.STREAMS, key)
        else:
            region.index.put(Table.STREAMS, key, stored)
        try:
            found[case] = msgspec.json.encode(await _call(kind.read, region)).decode()
        except CorruptionError as error:  # The rest of the message comes from msgspec.
            found[case] = f"CorruptionError: {str(error).split(': ')[0]}"
        except _OTHER_ERRORS as error:
            found[case] = next(each.__name__ for each in _OTHER_ERRORS if isinstance(error, each))
    return found


async def _call(function, region):
    result = function(region)
    return await result if inspect.isawaitable(result) else result


async def _withhold(region):
    handshakes = SimpleNamespace(peer_version=1)
    withholding = Withholding(region.ports, handshakes)
    await withholding.filter([EntityChange(SimpleNamespace(kind=next(iter(KINDS))))])
    return withholding, handshakes


async def _start_sync(region):
    withholding, handshakes = await _withhold(region)
    handshakes.peer_version = 8
    await withholding.start_due_sync(HLC)


def _withheld_version(region):
    withholding = Withholding(region.ports, None)
    withholding.load(region.index)
    return withholding._at_version


def _stream_status(region):
    """Returns the stream's state, and the start of its full sync."""
    state = status._poll(region.context.settings, region.index).streams["eu"][1]
    _, full_sync, _, _ = BacklogMeter(region.context)._poll(region.index, "eu")
    return state, 0 if full_sync is None else full_sync.since_hlc


async def _report_sent(region):
    region.store("geo/eu", position=_POSITION)
    await Handshakes(region.ports)._record_sent({"us": HLC - 1})


async def _report_targets(region):
    handshakes = Handshakes(region.ports)
    handshakes.replicated = {"backup": HLC}
    await handshakes._record_target_progress()


def _lane_progress(region):
    region.store("geo/eu", position=StreamPosition(1, 1))
    lane = RestrictionLane(region.ports)
    lane._load(region.index)
    return lane._saved


def _return_version(region):
    version = SimpleNamespace(home_region="us", hlc=HLC, history=None)
    returned_versions.record_if_returned(region.index, version, HLC + 1)


def _restore_from(name):
    async def record(region):
        backup = FakeIndex()
        backup.put(Table.META, JOINED_REGION_NAME, name)
        region.index.delete(Table.META, JOINED_REGION_NAME)
        await rejoining.record_origin(region.context, backup)

    return record


def _restore(region):
    source = RestoreSource("backup", FakeIndex(), None, SETTINGS.sealing_key)
    return Restore(region.context, source, print)


def _standalone(region):
    region.index.put(Table.REGISTERS, b"any", b"")
    return rejoining._backed_up_region(region.index)


async def _finish_backfill(region):
    await _restore_from(b"us")(region)
    await restored_region.record_backfill(region.context, "eu")


async def _save_lifecycle(region):
    progress = PassProgress(region.context)
    progress._current = Progress(ScanPosition("bucket", ID, "a/1"), 7)
    await progress._save()


def _audit_kind(name, note):
    def audit(region):
        return reference_audit.ReferenceAudit(region.context, bool)

    return Kind(
        "reference-audit",
        name,
        lambda r: audit(r)._write(note, HLC),
        lambda r: audit(r)._read(note),
    )


def _replace_rules(region):
    bucket = BucketInfo(
        name="bucket",
        bucket_id=7,
        owner_id="owner",
        created_hlc=HLC,
        location="us",
        configurations={"notification": b"rules"},
    )
    replaced = {b"bucket": BUCKET.encode(bucket)}
    notification_streams.save_replaced_rules(region.index, replaced, LogEntry(9, HLC, b""))


def _fail_replication(region):
    observer = SimpleNamespace(failed=lambda: None)
    sender = SimpleNamespace(context=region.context, name="backup", observer=observer)
    name = replication.FailureKey(7, "a/1", _VERSION, "there")
    region.store("replication/backup", Sender.failure_note(sender, name, "Denied", ["tags"]))


def _loss_kind(stream):
    return Kind(
        stream,
        "lost",
        lambda r: r.store(stream, notification_streams.LAST_LOSS_MS.update(1234)),
        lambda r: notification_streams.LAST_LOSS_MS.read(r.index, stream),
    )


def _plain_kind(note, value, stream=""):
    stream = stream or note.stream
    return Kind(
        stream,
        note.prefix.decode(),
        lambda r: r.store(stream, note.update(value)),
        lambda r: note.read(r.index, stream),
    )


def _move_back(region):
    region.index.put(Table.META, CLUSTER_VERSION, (9).to_bytes(2))
    for hlc in (HLC, HLC - 1):
        command = NoteStream(b"", "heard/eu", StreamPosition(7, hlc))
        update_stream(command, HLC, region.index)


KINDS_OF_NOTES = (
    Kind("geo/eu", "state", lambda r: StreamStatus(r.ports).commit(), _stream_status),
    Kind("geo/eu", "filling", _start_sync, _stream_status),
    Kind("geo/eu", "withheld", _withhold, _withheld_version),
    Kind(
        "geo/eu",
        "backfilled",
        _finish_backfill,
        lambda r: restored_region.awaits_backfill(r.index, "eu"),
    ),
    Kind(
        "geo/eu",
        "outdated",
        lambda r: r.store("geo/eu", OUTDATED.update(HLC)),
        lambda r: OUTDATED.read(r.index, "geo/eu"),
    ),
    _plain_kind(CONFIRMED, HLC, "geo/eu"),
    _plain_kind(STATE_SINCE, HLC >> 16, "geo/eu"),
    _plain_kind(NEW_ITEM[note_name("eu", "bucket/new")], b""),
    _plain_kind(
        UNCONFIRMED[note_name("eu", "key/K") + ID],
        UnconfirmedChange(
            "key/K", access_keys=("K",), deletion=NamedRequest("Delete", "1", ("k",))
        ),
    ),
    _plain_kind(RECEIPT[ID], HLC >> 16),
    _plain_kind(SUPERSEDED, {"bucket": (HLC, HLC + 1)}, "geo/eu"),
    _plain_kind(MISSED_ACLS, HLC, "geo/eu"),
    Kind("heard/eu", "highest", _move_back, lambda r: highest_received_hlc(r.index, "eu")),
    _plain_kind(serving.CLOSURE, serving.Closure("rolled-back", 1234, HLC)),
    _plain_kind(serving.OPENING, serving.Opening("new", 1234, HLC, is_override=True)),
    _plain_kind(serving.FIRST_DEPLOYMENT, b""),
    _plain_kind(serving.SERVES_ALONE, 1234),
    _plain_kind(serving.ACKNOWLEDGED["eu"], 1234),
    _plain_kind(EXPIRY_WAIVER, 1234, "geo/eu"),
    _plain_kind(serving.WAITS["eu"], "region eu has not joined yet"),
    Kind("geo/eu", "told", _report_sent, lambda r: watermarks.replicated_by_all(r.index, ["eu"])),
    Kind(
        "geo/eu",
        "targets",
        _report_targets,
        lambda r: watermarks.replicated_to_targets(r.index, "eu"),
    ),
    Kind(
        "geo/eu",
        "away",
        lambda r: r.store("geo/eu", AWAY.update(1234)),
        lambda r: AWAY.read(r.index, "geo/eu"),
    ),
    Kind(
        "geo/eu",
        "inherited",
        lambda r: r.store("geo/eu", TAKEN_OVER.update(HLC)),
        lambda r: TAKEN_OVER.read(r.index, "geo/eu"),
    ),
    Kind(
        "geo/eu",
        "version",
        lambda r: r.store("geo/eu", PEER_VERSION.update(9)),
        lambda r: ["eu"] if PEER_VERSION.read(r.index, "geo/eu") < 9 else [],
    ),
    Kind(
        "removals",
        "bucket/",
        lambda r: r.store("removals", LAST_REMOVAL["bucket"].update(HLC)),
        lambda r: last_removal_hlc(r.index, "bucket"),
    ),
    Kind(
        "share-links",
        "link/",
        lambda r: r.store("share-links", SHARE_LINK[b"creator"][_LINK.link_id].update(_LINK)),
        lambda r: SHARE_LINK[b"creator"][_LINK.link_id].read(r.index),
    ),
    Kind(
        "removals",
        "latest",
        lambda r: r.store("removals", LATEST_REMOVAL.update(HLC)),
        lambda r: last_removal_hlc(r.index, ""),
    ),
    Kind(
        "removals",
        "floor",
        lambda r: r.store("removals", REMOVALS_FLOOR.update(HLC)),
        lambda r: last_removal_hlc(r.index, ""),
    ),
    Kind(
        "geo/eu",
        "restrictions",
        lambda r: RestrictionLane(r.ports)._store(LaneProgress(_POSITION, HLC, {"bucket": HLC})),
        _lane_progress,
    ),
    Kind(
        "geo/eu",
        "pending/",
        lambda r: r.store("geo/eu", pending.PendingVersion(7, "b", "a/1", _VERSION, 5, "why").note),
        lambda r: (
            pending.is_pending(r.index, "geo/eu", 7, "a/1", _VERSION),
            pending.pending_versions(r.index, "geo/eu", 9),
        ),
    ),
    Kind(
        "comparison",
        "trigger",
        lambda r: comparison.commit_notes(r.context, comparison.trigger_note(r.context)),
        lambda r: comparison.TRIGGER.read(r.index),
    ),
    Kind(
        "comparison",
        "loss",
        lambda r: comparison.commit_notes(r.context, comparison.LOSS.update(HLC)),
        lambda r: comparison.is_outdated(r.index, comparison.PairState(), HLC - 1, ["eu"]),
    ),
    Kind(
        "comparison",
        "baseline",
        lambda r: comparison.record_baseline(r.context),
        lambda r: comparison.baseline_hlc(r.index, 0),
    ),
    Kind(
        "comparison",
        "purged",
        lambda r: comparison.record_purge(r.context, HLC),
        lambda r: comparison.purge_horizon(r.index, 0),
    ),
    Kind(
        "comparison",
        "members",
        lambda r: comparison.extend_horizon(r.context, Horizon(HLC, ("us", "ap"))),
        lambda r: comparison.recorded_horizon(r.index, r.context.settings),
    ),
    Kind(
        "comparison",
        "peer/",
        lambda r: r.store("comparison", comparison.PAIRS["eu"].update(comparison.PairState(ID))),
        lambda r: (comparison.PAIRS["eu"].read(r.index), comparison.pair_states(r.index)),
    ),
    Kind(
        "comparison",
        "returned",
        _return_version,
        lambda r: returned_versions.RETURNED.read(r.index),
    ),
    Kind(
        "rejoin",
        "deadline",
        _restore_from(b"ap"),
        lambda r: (restore_notes.is_restored_region(r.index), restore_notes.may_rejoin(r.index, 1)),
    ),
    Kind(
        "rejoin",
        "region",
        _restore_from(b"ap"),
        lambda r: (
            restore_notes.is_recorded_restore(r.index),
            rejoining.former_name(r.index, "us"),
        ),
    ),
    Kind("rejoin", "standalone", _restore_from(b""), _standalone),
    Kind(
        "rejoin",
        "empty",
        lambda r: rejoining.record_empty_start(r.context),
        lambda r: rejoining.first_peers(r.index),
    ),
    Kind(
        "restore",
        "progress",
        lambda r: _restore(r)._save_progress(FullSync(bucket="bucket", after=b"a/1")),
        lambda r: _restore(r)._begin(),
    ),
    Kind(
        "refetch",
        "suspect/",
        lambda r: suspect_blobs.SuspectQueue(r.context).record([ID]),
        lambda r: suspect_blobs.suspect_blobs(r.index, 9),
    ),
    Kind(
        "refetch",
        "lost/",
        lambda r: r.store("refetch", refetch.LOST[_LOST.note_name].update(_LOST)),
        lambda r: list(refetch.LOST.scan(r.index, 9).values()),
    ),
    Kind(
        "refetch",
        "found",
        lambda r: r.store("refetch", refetch.FINDING.update(new_commit_id(r.context))),
        lambda r: refetch.FINDING.read(r.index),
    ),
    Kind(
        "refetch",
        "request/",
        lambda r: r.store("refetch", refetch.REQUESTS[_CHECK]["eu"].update(CheckRequest(HLC, 5))),
        lambda r: refetch.REQUESTS[_CHECK]["eu"].read(r.index),
    ),
    Kind(
        "refetch",
        "scan/",
        lambda r: r.store("refetch", refetch.SCANS[_CHECK].update(refetch.ScanState({"eu": HLC}))),
        lambda r: refetch.SCANS[_CHECK].read(r.index),
    ),
    Kind(
        "refetch",
        "peer/",
        lambda r: refetch.record_peer_status(r.context, "eu", DataStatus(lost_count=3)),
        lambda r: refetch.PEERS["eu"].read(r.index),
    ),
    Kind(
        "grant-order",
        "",
        lambda r: grant_order._record_loss(r.context, "eu", DeliveryProgress(HLC, {"b": 5})),
        lambda r: pending_grants.reported_progress(r.index),
    ),
    Kind(
        "grant-relays",
        "",
        lambda r: grant_order.record_relayed_grants(
            r.context,
            SimpleNamespace(region="eu", order=None, pending=PendingChanges(9, waiting=(HLC,))),
        ),
        lambda r: list(pending_grants.relayed_grants(r.index, HLC).items()),
    ),
    Kind("lifecycle", "progress", _save_lifecycle, lambda r: PassProgress(r.context)._load()),
    _audit_kind("requested", reference_audit._REQUESTED),
    _audit_kind("intact", reference_audit._INTACT),
    _audit_kind("damaged", reference_audit._DAMAGED),
    Kind(
        "jobs",
        "paused/",
        lambda r: r.apply(job_controls.pause_job(ID, "scrub", is_paused=True)),
        lambda r: job_controls.read_job_controls(r.index),
    ),
    Kind(
        "jobs",
        "start/",
        lambda r: r.apply(job_controls.start_job(ID, "scrub")),
        lambda r: job_controls.read_job_controls(r.index),
    ),
    Kind(
        "placement",
        "tolerance",
        lambda r: r.apply(kept_tolerance.keep_tolerance(ID, _CHOICE, (2, 4))),
        lambda r: kept_tolerance.kept_tolerance(r.index, _CHOICE),
    ),
    Kind(
        "audit/file",
        "",
        lambda r: audit_outbox.store_record(Audited(ID, b"", b"{}", ("file",)), HLC, r.index),
        lambda r: audit_outbox.pending_audit_records(r.index, "file", 9),
    ),
    Kind(
        "notification-rules",
        "",
        _replace_rules,
        lambda r: [notification_streams.rules_at(r.index, "bucket", each) for each in (1, 9, 10)],
    ),
    _loss_kind("notifications/queue"),
    _loss_kind("events"),
    Kind(
        "replication/backup",
        "f",
        _fail_replication,
        lambda r: replication.failures_of(r.index, "backup", replication.scope(7), b"", 9),
    ),
    Kind(
        "replication/backup",
        "l",
        lambda r: r.store("replication/backup", replication.new_comparison(7, _COMPARISON, ID)),
        lambda r: [each[1:] for each in replication.comparisons_of(r.index, "backup", 7)],
    ),
    Kind(
        "replication/backup",
        "a",
        lambda r: r.store("replication/backup", replication.defer_key(7, _COMPARISON)),
        lambda r: [
            each[1:]
            for each in replication.deferred_keys_of(
                r.index, "backup", replication.scope(7, "a/1"), 9
            )
        ],
    ),
    Kind(
        "cluster-secrets",
        "s",
        lambda r: resealing.SUCCESSOR["0a"].store(r.index, "0b"),
        lambda r: resealing.successors(r.index),
    ),
    Kind(
        "kept-data",
        "last/",
        lambda r: LAST_KEPT["eu"].store(r.index, HLC),
        lambda r: kept_data.has_kept_data(r.index, "eu"),
    ),
    Kind(
        "kept-data",
        "settled/",
        lambda r: r.store("kept-data", kept_data.SETTLED["eu"].update(HLC)),
        lambda r: kept_data.SETTLED["eu"].read(r.index),
    ),
    Kind(
        "grant-positions",
        "at/",
        lambda r: r.store("grant-positions", REPORTED[(2**64 - 1 - HLC).to_bytes(8)].update(7)),
        lambda r: was_reported(r.index, StreamPosition(7, HLC)),
    ),
)
