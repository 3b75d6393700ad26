"""The stream to another region: what that is told, whatever happens to the log meanwhile."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import msgspec

from rucket.jobs.regions.replication import RegionStream, StreamPorts
from rucket.jobs.stream_backlog import BacklogWatch
from rucket.model.errors import LogPositionLostError, RegionUnreachableError
from rucket.model.messages.region_messages import (
    PROTOCOL_VERSION,
    BatchResponse,
    RegionHandshake,
    Result,
    SentEntity,
    SentVersion,
)
from rucket.model.records import Content, StreamPosition
from rucket.service.encryption.object_encryption import NO_ENCRYPTION
from rucket.service.geo.progress.arrival import arrival_status
from rucket.service.geo.progress.stream_notes import STATE
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.state.buckets.last_access_settings import LAST_ACCESS_SETTING
from rucket.state.commands import (
    JoinRegions,
    MergeVersion,
    PutEntities,
    PutObject,
    RaiseClusterVersion,
)
from rucket.state.rows import find_bucket, find_object
from tests.unit.fakes import NOW_MS, SETTINGS, Node
from tests.unit.state.applied_log import AppliedLog, metadata

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.region_messages import Batch
    from rucket.model.records import Record
    from rucket.ports.log import LogEntry
    from rucket.state.outcomes import Outcome


class _Ports:
    """A log, and another region that takes everything.

    Attributes:
        first: the oldest record that the log still holds.
        known: keys of which the other region has the bytes.
        is_gone: whether it can't be reached.
        behind, lag_s: how far it is said to be behind.
    """

    name = "eu"

    def __init__(self) -> None:
        self.log = AppliedLog()
        self.log.make_bucket()
        self.first = 1
        self.known: set[str] = set()
        self.heard: StreamPosition | None = None
        self.is_gone = False
        self.behind = 0
        self.lag_s = 0.0

    def put(self, key: str) -> None:
        """Somebody writes an object."""
        command = PutObject(
            self.log.new_id(), 1, key, metadata(), Content(b"x"), bucket_name="bucket"
        )
        self.log.committed(command)

    # LogReader
    def read(self, after: int, last: int, size_bytes_max: int) -> Sequence[LogEntry]:
        del size_bytes_max
        if after + 1 < self.first:
            raise LogPositionLostError(after, self.first)
        return self.log.entries[after:last]

    def close(self) -> None:
        pass

    # Commits
    async def commit(self, command: Record) -> Outcome:
        return self.log.apply(command)

    # PeerRegion
    def handshake(self, own_name: str) -> RegionHandshake:
        assert own_name == SETTINGS.region
        self._check_way()
        return RegionHandshake(PROTOCOL_VERSION, self.name, self.name, NOW_MS, self.heard)

    def _check_way(self) -> None:
        if self.is_gone:
            raise RegionUnreachableError("nobody answers")

    def send_changes(self, batch: Batch) -> BatchResponse:
        self._check_way()
        self.heard = batch.told or self.heard
        results = []
        for change in batch.changes:
            lacks_it = isinstance(change, SentVersion) and change.data is None
            if isinstance(change, SentVersion) and not lacks_it:
                self.known.add(change.key)
            results.append(Result.WANTED if lacks_it else Result.TAKEN)
        return BatchResponse(tuple(results))

    # RegionMetrics
    def sent(self, region: str, change_count: int) -> None:
        pass

    def is_behind_by(self, region: str, record_count: int, lag_s: float) -> None:
        assert region == self.name
        self.behind, self.lag_s = record_count, lag_s

    def compared_root_keys(self, region: str, *, differ: bool) -> None:
        pass

    def checked_version(self, region: str, *, is_outdated: bool) -> None:
        pass

    def clock_differs(self, region: str, ahead_ms: int) -> None:
        pass

    def waits(self, region: str) -> None:
        pass

    def is_in(self, region: str, state: str) -> None:
        assert region == self.name
        self.state = state


class _OlderPorts(_Ports):
    """Its other region runs an older release."""

    def handshake(self, own_name: str) -> RegionHandshake:
        return msgspec.structs.replace(super().handshake(own_name), protocol_version=0)


def _stream(ports: _Ports, node: Node) -> RegionStream:
    gateway = replace(node.with_settings(SETTINGS), index=ports.log.index)
    object.__setattr__(gateway, "commits", ports)
    outgoing = OutgoingChanges("us", ports.log.index, gateway.blobs, NO_ENCRYPTION, bytes(32))
    return RegionStream(
        StreamPorts(gateway, gateway.tasks, ports.log.index, ports, outgoing, ports, ports)
    )


async def test_a_region_that_was_away_for_long_is_told_within_two_seconds() -> None:
    """However often it was tried in vain."""
    node, ports = Node(), _Ports()
    ports.is_gone = True
    stream = _stream(ports, node)
    pauses_s = [(await stream.step()).pause_s for _ in range(20)]
    node.tasks.close()

    assert max(pauses_s) <= 2


async def test_a_region_of_another_release_is_told_nothing() -> None:
    """The operator is told what to do, and it is tried again."""
    ports = _OlderPorts()
    ports.put("object")

    node = Node()
    pause_s = (await _stream(ports, node).step()).pause_s
    node.tasks.close()

    assert pause_s > 0
    state = STATE.read(ports.log.index, "geo/eu")
    assert state.state == "refused"
    assert "Run the same release in both regions" in state.reason
    assert not ports.known


async def test_a_comparison_that_begins_again_misses_nothing() -> None:
    """Also what the log let go of while the one before it was under way."""
    ports = _Ports()
    ports.put("before")

    node = Node()
    stream = _stream(ports, node)
    while "before" not in ports.known:
        await stream.step()
    ports.put("meanwhile")
    ports.first = len(ports.log.entries) + 1
    await stream.step()  # The first sync may have ended already.
    while ports.state != "following":
        await stream.step()
    node.tasks.close()
    assert ports.known == {"before", "meanwhile"}


async def test_a_region_that_came_out_of_a_backup_gets_back_what_it_wrote_itself() -> None:
    """Only others have that now, whose logs don't tell it."""
    ports = _Ports()
    ports.put("ours")

    async def follow(node: Node) -> None:
        stream = _stream(ports, node)
        while not (await stream.step()).pause_s:
            pass

    node = Node()
    await follow(node)
    backup = ports.heard
    theirs = msgspec.structs.replace(metadata(), version_id=bytes(16), is_null_version=True)
    place = 1, "bucket", "theirs"
    ports.log.committed(MergeVersion(ports.log.new_id(), *place, theirs, Content(b"x")))
    await follow(node)
    assert "theirs" not in ports.known
    ports.heard = backup
    await follow(node)
    node.tasks.close()
    assert "theirs" in ports.known


async def test_the_lag_grows_while_a_region_cannot_be_reached() -> None:
    """From the first write on that it hasn't got; a quiet time before that doesn't count."""
    ports = _Ports()
    ports.put("before")

    nothing, waiting = (False, 0), True
    node = Node()
    stream = _stream(ports, node)
    gateway = replace(node.gateway, index=ports.log.index)
    watch = BacklogWatch(gateway, gateway.tasks, stream, ports)
    seen = []

    async def look_after(minutes: int) -> None:
        node.clock.now_ms += minutes * 60_000
        ports.log.now_ms = node.clock.now_ms - NOW_MS
        while not (await stream.step()).pause_s:
            pass
        await watch.check()
        seen.append((ports.behind > 0, round(ports.lag_s / 60)))

    await look_after(60)
    ports.is_gone = True
    await look_after(5)
    ports.put("first")
    await look_after(1)
    await look_after(1)
    ports.put("second")
    await look_after(1)
    ports.is_gone = False
    await look_after(1)
    node.tasks.close()

    assert seen == [
        nothing,
        nothing,
        *[(waiting, minutes) for minutes in (1, 2, 3)],
        nothing,
    ]


async def test_a_region_that_is_filled_is_behind_until_it_has_everything() -> None:
    """Since when it was away, though the log has gone on."""
    ports = _Ports()
    ports.put("before")

    node = Node()
    stream = _stream(ports, node)
    while not (await stream.step()).pause_s:
        pass
    ports.put("meanwhile")
    node.clock.now_ms += 60 * 60_000
    ports.log.now_ms = node.clock.now_ms - NOW_MS
    ports.put("lately")
    ports.first = len(ports.log.entries) + 1
    while ports.state != "filling":
        await stream.step()
    await stream.step()
    lag_s = ports.lag_s
    while ports.state != "following":
        await stream.step()
    while not (await stream.step()).pause_s:
        pass
    assert ports.lag_s == 0
    node.tasks.close()

    assert round(lag_s / 60) == 60


async def test_a_version_says_whether_it_has_arrived() -> None:
    """And what changed in place of it, too; also while the other region is filled."""
    ports = _Ports()
    ports.log.committed(JoinRegions(ports.log.new_id(), SETTINGS.region))
    settings = replace(SETTINGS, other_regions=(ports.name,))

    def status(key: str) -> str | None:
        with ports.log.index.snapshot() as snapshot:
            bucket, found = find_bucket(snapshot, "bucket"), find_object(snapshot, 1, key)
            assert bucket is not None
            assert found is not None
            return arrival_status(snapshot, settings, bucket, key, found)

    waits, is_there = "PENDING", "COMPLETED"
    node = Node()
    stream = _stream(ports, node)

    async def follow() -> None:
        while not (await stream.step()).pause_s:
            pass

    ports.put("first")
    seen = [status("first")]
    await follow()
    seen.append(status("first"))
    ports.put("second")
    seen += [status("first"), status("second")]
    ports.first = len(ports.log.entries) + 1
    while ports.state != "filling":
        await stream.step()
    seen.append(status("second"))
    await follow()
    seen.append(status("second"))
    node.tasks.close()

    assert seen == [waits, is_there, is_there, waits, waits, is_there]


def test_a_version_is_pending_until_its_region_has_joined():
    ports = _Ports()
    ports.put("key")
    settings = replace(SETTINGS, other_regions=(ports.name,))

    with ports.log.index.snapshot() as snapshot:
        bucket, found = find_bucket(snapshot, "bucket"), find_object(snapshot, 1, "key")
        assert arrival_status(snapshot, settings, bucket, "key", found) == "PENDING"


class _UpgradingPorts(_Ports):
    """Its other region reports a cluster version.

    Attributes:
        received: the types of all changes that it was sent.
    """

    def __init__(self) -> None:
        super().__init__()
        self.version = 0
        self.received: list[type] = []

    def handshake(self, own_name: str) -> RegionHandshake:
        return msgspec.structs.replace(super().handshake(own_name), cluster_version=self.version)

    def send_changes(self, batch: Batch) -> BatchResponse:
        self.received += map(type, batch.changes)
        return super().send_changes(batch)


async def test_entities_are_withheld_until_the_other_region_is_upgraded() -> None:
    """Objects pass meanwhile. A new leader then sends the entities, and no object again."""
    ports = _UpgradingPorts()
    ports.log.committed(RaiseClusterVersion(ports.log.new_id(), 4))

    async def follow(stream: RegionStream) -> None:
        while not (await stream.step()).pause_s or ports.state != "following":
            pass

    node = Node()
    stream = _stream(ports, node)
    await follow(stream)
    write = LAST_ACCESS_SETTING.write("bucket", b"document", "owner/policy")
    ports.log.committed(PutEntities(ports.log.new_id(), (write,)))
    ports.put("object")
    await follow(stream)
    assert ports.known == {"object"}
    assert SentEntity not in ports.received
    ports.version, ports.received = 4, []
    for _ in range(2):
        await follow(_stream(ports, node))
    node.tasks.close()
    assert ports.received == [SentEntity]
