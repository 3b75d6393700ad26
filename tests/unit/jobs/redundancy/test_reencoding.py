"""What has more fragments than there are nodes is written anew, and stays what it is."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from rucket.jobs.redundancy.reencoding import SCAN_INTERVAL_S_MAX, SCAN_INTERVAL_S_MIN, ReencodeJob
from rucket.model.errors import DeviceUnavailableError
from rucket.model.records import MultipartUpload, ObjectMetadata, Part
from rucket.ports.index import Table
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption
from rucket.state.commands import (
    CreateMultipartUpload,
    MoveExtent,
    PutBucketVersioning,
    PutObject,
    PutPart,
)
from rucket.state.rows import CONTENT
from tests.unit.collecting import collect_garbage
from tests.unit.service.actions import put, read
from tests.unit.service.encryption.keys import ring
from tests.unit.service.payloads import content
from tests.unit.service.world import OWNER_ID, World

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.model.records import Record

MIB = 1024 * 1024
DAY_S = 24 * 60 * 60


class _Refitted:
    """A world whose nodes can become fewer, and the job in it. What was written before is too wide
    then.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.nodes = 5
        self.prefix = b"blob"
        self.wide: set[bytes] = set()
        self.is_full = False
        self.left: list[int] = []
        self.refitted_bytes = 0
        self.refitted_s = 0.0
        self.job = self.start()

    def start(self) -> ReencodeJob:
        """As another node does, or this one after a restart. It needs no keys."""
        gateway = replace(self.world.gateway, encryption=NO_ENCRYPTION)
        return ReencodeJob(gateway, self, self, bytes_per_s_max=MIB)

    def shrink(self) -> None:
        """A node leaves."""
        self.nodes -= 1
        self.wide = set(self.world.blobs.finished)

    def run(self) -> None:
        """Does all that there is to do now, and collects the garbage."""

        async def whole() -> None:
            while not (await self.job.step()).pause_s:
                pass
            await collect_garbage(self.world.gateway)

        self.world.run(whole())

    def rows(self, table: Table) -> list[tuple[bytes, bytes]]:
        """Without what they name."""
        with self.world.index.snapshot() as snapshot:
            return snapshot.scan(table, b"", None, 100)

    def bodies(self, table: Table) -> list[list[bytes]]:
        """The blobs that each row names."""
        with self.world.index.snapshot() as snapshot:
            rows = snapshot.scan_with_attachments(table, b"", 100)
        named = [CONTENT.decode(attachment).extents for _, _, attachment in rows]
        finished = self.world.blobs.finished
        return [[finished[each.blob_id] for each in extents] for extents in named]

    # LayoutCheck
    def is_at_risk(self, blob_id: bytes) -> bool:
        return self.is_too_wide(blob_id)

    def is_too_wide(self, blob_id: bytes) -> bool:
        return blob_id in self.wide

    def is_as_safe(self, blob_id: BlobId, other_id: BlobId) -> bool:
        assert {blob_id, other_id} <= self.world.blobs.finished.keys()
        return not self.is_full

    # RepairMetrics
    def is_unfit(self, blob_count: int) -> None:
        self.left.append(blob_count)

    def refitted(self, size_bytes: int) -> None:
        self.refitted_bytes += size_bytes
        self.refitted_s = self.world.gateway.clock.monotonic_s()


@pytest.fixture
def refitted() -> _Refitted:
    return _Refitted(World())


def _copy(world: World, source: str, key: str, versioning: str = "") -> None:
    """An object that shares the blobs of another one."""
    with world.index.snapshot() as snapshot:
        rows = snapshot.scan_with_attachments(Table.OBJECTS, b"", 100)
    shared = next(CONTENT.decode(each[2]) for each in rows if each[0].endswith(source.encode()))
    world.commits.apply(
        PutObject(
            world.random.token_bytes(16),
            world.bucket.bucket_id,
            key,
            ObjectMetadata(b"", 0, shared.extents[0].size_bytes, "other", OWNER_ID),
            shared,
            shares_blobs=True,
            versioning=versioning,
        )
    )


def test_versions_and_copies_stay_what_they_are(refitted: _Refitted) -> None:
    """With their dates and ids; what they share they share again."""
    world, bodies = refitted.world, [content(2 * MIB + 5), content(MIB, salt=1)]
    bucket_id = world.bucket.bucket_id
    world.put_of_blobs("a", bodies)
    world.commits.apply(PutBucketVersioning(bytes(16), bucket_id, "bucket", "Enabled"))
    _copy(world, "a", "a", "Enabled")
    _copy(world, "a", "b", "Enabled")
    tables = (Table.OBJECTS, Table.OBJECT_VERSIONS)
    before = [refitted.rows(table) for table in tables]

    refitted.run()
    assert refitted.left == [0], "all fit"
    refitted.shrink()
    started_s = world.gateway.clock.monotonic_s()
    refitted.run()

    assert [refitted.rows(table) for table in tables] == before
    assert refitted.bodies(Table.OBJECTS) == [bodies, bodies]
    assert refitted.bodies(Table.OBJECT_VERSIONS) == [bodies]
    assert not refitted.wide & world.blobs.finished.keys()
    assert refitted.left == [0, 2, 1, 0, 0]
    assert refitted.refitted_bytes == 3 * MIB + 5
    assert 3 <= refitted.refitted_s - started_s < 4, "a MiB a second"
    assert world.is_at_rest()


def test_encrypted_bytes_stay_encrypted() -> None:
    """Nobody needs their key."""
    world = World(encryption=ObjectEncryption(ring(1), is_enabled=True))
    world.run(put(world, "a", content(3 * MIB)))
    refitted = _Refitted(world)
    sealed = refitted.bodies(Table.OBJECTS)

    refitted.shrink()
    refitted.run()

    assert refitted.bodies(Table.OBJECTS) == sealed
    assert not refitted.wide & world.blobs.finished.keys()
    assert world.run(read(world, "a")) == content(3 * MIB)


def test_parts_of_an_upload_go_where_its_storage_class_belongs(refitted: _Refitted) -> None:
    """And are the same to who completes it."""
    world, place = refitted.world, (refitted.world.bucket.bucket_id, "a")
    world.put_of_blobs("source", [content(MIB)])
    with world.index.snapshot() as snapshot:
        ((_, _, attachment),) = snapshot.scan_with_attachments(Table.OBJECTS, b"", 1)
    template = ObjectMetadata(b"", 0, 0, "", OWNER_ID, storage_class="STANDARD_IA")
    upload_id = world.random.token_bytes(16)
    upload = MultipartUpload(b"", 0, OWNER_ID, template)
    world.commits.apply(CreateMultipartUpload(upload_id, *place, upload))
    for number in (1, 2):
        part_id, part = world.random.token_bytes(16), Part(0, MIB, "etag")
        shared = CONTENT.decode(attachment)
        world.commits.apply(PutPart(part_id, *place, upload_id, number, part, shared, True))  # noqa: FBT003
    before = refitted.rows(Table.PARTS)

    refitted.shrink()
    refitted.run()

    assert refitted.rows(Table.PARTS) == before
    assert refitted.bodies(Table.PARTS) == [[content(MIB)]] * 2
    assert not refitted.wide & world.blobs.finished.keys()


def test_a_version_that_changes_meanwhile_wins(refitted: _Refitted) -> None:
    """Nothing is left of the copy."""
    world = refitted.world
    world.put_of_blobs("a", [content(MIB)])
    refitted.shrink()

    def change(command: Record) -> None:
        if isinstance(command, MoveExtent):
            world.commits.before = lambda _: None
            world.put_of_blobs("a", [b"newer"])

    world.commits.before = change
    refitted.run()

    assert refitted.bodies(Table.OBJECTS) == [[b"newer"]]
    assert list(world.blobs.finished.values()) == [b"newer"]
    assert refitted.left[-1] == 0


def test_what_can_not_be_read_or_spread_now_waits(refitted: _Refitted) -> None:
    """Others have their turn, and what it has is kept."""
    world = refitted.world
    for key in "abc":
        world.put_of_blobs(key, [content(MIB, salt=ord(key))])
    before = refitted.bodies(Table.OBJECTS)
    refitted.shrink()
    damaged = min(refitted.wide)
    world.blobs.damaged = {damaged}

    refitted.run()
    assert refitted.left[-1] == 1
    assert refitted.wide & world.blobs.finished.keys() == {damaged}
    assert [damaged.hex() in each.detail for each in refitted.job.job().holds()] == [True]

    world.blobs.damaged.clear()
    refitted.is_full = True
    world.run(world.tasks.sleep(SCAN_INTERVAL_S_MAX))
    with pytest.raises(DeviceUnavailableError, match="too few nodes"):
        refitted.run()
    assert refitted.bodies(Table.OBJECTS) == before
    assert len(world.blobs.finished) == len(before), "nothing is left of the copy"

    refitted.is_full = False
    refitted.job = refitted.start()
    refitted.run()
    assert not refitted.wide & world.blobs.finished.keys()
    assert refitted.bodies(Table.OBJECTS) == before


@pytest.mark.thorough
def test_who_has_nothing_to_do_hardly_looks(refitted: _Refitted) -> None:
    """Ever less often, and at once when nodes have come or gone, or it leads again."""

    async def idle(seconds: float) -> None:
        end_s = world.gateway.clock.monotonic_s() + seconds
        while world.gateway.clock.monotonic_s() < end_s:
            await world.tasks.sleep((await refitted.job.step()).pause_s)

    world = refitted.world
    world.run(idle(DAY_S))
    assert len(refitted.left) < 24 + 8
    seen_count = len(refitted.left)
    refitted.nodes += 1
    world.run(idle(SCAN_INTERVAL_S_MIN / 2))
    assert len(refitted.left) == seen_count + 1
    refitted.job.reset()
    world.run(idle(SCAN_INTERVAL_S_MIN / 2))
    assert len(refitted.left) == seen_count + 3, "nothing is left to it, and then it looks"


def test_widening_finds_a_row_that_appears_behind_the_scan(refitted: _Refitted) -> None:
    world = refitted.world
    world.put_of_blobs("z", [content(5000)])
    narrow = set(world.blobs.finished)
    widening = SimpleNamespace(
        stable_period=lambda: 1,
        is_too_narrow=lambda extent: extent.blob_id in narrow,
        has_capacity=lambda **_: True,
    )
    refitted.job = ReencodeJob(world.gateway, refitted, refitted, MIB, widening=widening)

    def copy_once(_: Record) -> None:
        world.commits.before = lambda _: None
        _copy(world, "z", "a")

    world.commits.before = copy_once
    refitted.run()

    assert not narrow & world.blobs.finished.keys()


def test_the_governor_lets_several_blobs_be_rewritten_at_once(refitted):
    world, bodies = refitted.world, [content(1000, salt=number) for number in range(6)]
    world.put_of_blobs("a", bodies[:1])
    _copy(world, "a", "b")
    world.put_of_blobs("c", bodies[1:])
    governor = SimpleNamespace(concurrency=8, pause_s=lambda _: 0.0)
    refitted.job = ReencodeJob(world.gateway, refitted, refitted, 0, governor=governor)
    refitted.shrink()

    world.run(refitted.job.step())
    world.run(refitted.job.step())
    assert refitted.refitted_bytes == 6000

    refitted.run()
    assert refitted.bodies(Table.OBJECTS) == [bodies[:1], bodies[:1], bodies[1:]]
    assert (len(world.blobs.finished), refitted.wide & world.blobs.finished.keys()) == (6, set())


def test_reencoding_reports_a_hold_until_there_is_space(refitted):
    world, has_capacity = refitted.world, [False]
    world.put_of_blobs("key", [content(5000)])
    refitted.wide = set(world.blobs.finished)
    widening = SimpleNamespace(stable_period=lambda: None, has_capacity=lambda **_: has_capacity[0])
    refitted.job = ReencodeJob(world.gateway, refitted, refitted, MIB, widening=widening)

    refitted.run()
    assert [each.reason for each in refitted.job.job().holds()] == ["low-space"]
    assert refitted.wide == world.blobs.finished.keys()

    has_capacity[0] = True
    world.run(world.tasks.sleep(SCAN_INTERVAL_S_MAX))
    refitted.run()
    assert not refitted.job.job().holds()
