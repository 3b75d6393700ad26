"""A region that had an object has it under some name at every moment of a move."""

import itertools
from functools import partial

import pytest
from msgspec import structs

from rucket.jobs.regions import window as region_window
from rucket.model.messages.key_messages import ObjectRef
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.geo.key_state import state_of
from rucket.service.geo.progress.pending import pending_versions
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX
from rucket.service.geo.receiving import renames
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.sending import piece_sending
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.state.commands import EndStream
from rucket.state.rows import find_bucket, find_object
from rucket.wire.s3.extensions import transfers
from tests.simulation.product.stories.coordinated import NAMES, run_coordinated, status_of
from tests.simulation.product.world.limits import small_limits
from tests.simulation.product.world.peers import Way
from tests.simulation.product.world.servers import with_coordination
from tests.unit.service.encryption.keys import ring

BODY = "x" * 20_000
_SSE = (
    "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>"
    "AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>"
    "</ServerSideEncryptionConfiguration>"
)


@pytest.fixture(autouse=True)
def _large_objects():
    with small_limits(0):
        yield


@pytest.fixture
def pieces(monkeypatch):
    """The receiver of each piece of data that is transferred."""
    receivers, send_piece = [], Way.send_piece

    async def record(way, *arguments):
        # A periodic comparison between ap and us can copy a version that only one of them has yet.
        if "eu" in (way._source, way.name):
            receivers.append(way.name)
        await send_piece(way, *arguments)

    monkeypatch.setattr(Way, "send_piece", record)
    return receivers


async def _set_versioning(regions, bucket, status):
    document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
    await regions.do("eu", f"PUT /{bucket}?versioning=", document)


async def _prepare(regions, *, versioning="", consistency="Regional"):
    for bucket in ("one", "two", "three"):
        await regions.create_bucket(bucket, consistency if bucket == "one" else "Regional")
        if versioning:
            await _set_versioning(regions, bucket, versioning)
    await regions.do("eu", "PUT /one/key", BODY)
    await regions.converge()
    regions.streams.piece_delay_s = regions.links.piece_delay_s = 0.5


async def _move(regions, *paths):
    for source, target in itertools.pairwise(paths):
        headers = {"x-amz-copy-source": f"/{source}"}
        await regions.do("eu", f"POST /{target}?x-rucket-move=", headers=headers)


def _coordinated(regions, name):
    gateway = regions._gateways[name]
    process = gateway.tasks._process
    return with_coordination(
        gateway, regions.regions[name].whole_index(process), process, regions.links
    )


def _names(regions, region, paths):
    with regions._gateways[region].index.snapshot() as snapshot:
        found = ((path, find_bucket(snapshot, path.split("/")[0])) for path in paths)
        return [
            path
            for path, bucket in found
            if bucket and find_object(snapshot, bucket.bucket_id, path.split("/")[1])
        ]


async def _watch(regions, *paths):
    """Resumes replication, and checks the other regions until they have only the last name."""
    regions.streams.cut.clear()
    for _ in range(6000):
        found = [
            await regions._gateways[name].tasks.run_blocking(_names, regions, name, paths)
            for name in ("ap", "us")
        ]
        assert all(found), "a region has the object under no name"
        if found == [[paths[-1]]] * 2:
            break
        await regions.tasks.sleep(0.02)
    assert found == [[paths[-1]]] * 2
    assert (await regions.do("us", f"GET /{paths[-1]}")).body.decode() == BODY


async def _lose_log_positions(regions):
    """Makes the next streams start with a full sync."""
    for number, name in enumerate(("ap", "us")):
        command = EndStream(bytes([number + 1]) * 16, STREAM_PREFIX + name)
        await regions._gateways["eu"].commits.commit(command)


@pytest.mark.parametrize("versioning", ["", "Enabled", "Suspended"])
@pytest.mark.parametrize(
    "paths",
    [
        ("one/key", "two/key"),
        ("one/key", "two/key", "three/key"),
        ("one/key", "one/renamed", "two/key", "two/renamed"),
    ],
    ids=len,
)
def test_a_move_reuses_the_data_of_other_regions(pieces, versioning, paths):
    async def story(regions):
        await _prepare(regions, versioning=versioning)
        regions.stall_replication()
        pieces.clear()
        await _move(regions, *paths)
        await _watch(regions, *paths)
        await regions.converge()
        assert pieces == []

    run_coordinated(story)


@pytest.mark.parametrize("versioning", ["", "Enabled"])
def test_a_full_sync_keeps_the_order(versioning):
    async def story(regions):
        await _prepare(regions, versioning=versioning)
        regions.stall_replication()
        await _move(regions, "one/key", "two/key", "two/renamed")
        await _lose_log_positions(regions)
        await _watch(regions, "one/key", "two/key", "two/renamed")

    run_coordinated(story)


def test_a_move_into_a_new_bucket_precedes_the_deletion_of_the_old_bucket():
    async def story(regions):
        await _prepare(regions)
        regions.stall_replication()
        await regions.do("eu", "PUT /new")
        await _move(regions, "one/key", "new/key")
        await regions.do("eu", "DELETE /one")
        await _watch(regions, "one/key", "new/key")
        await regions.converge()
        assert status_of(await regions.send("us", "HEAD /one")) == 404

    run_coordinated(story)


@pytest.mark.parametrize("consistency", ["Regional", "Global"])
def test_a_move_that_encrypts_transfers_the_data_first(monkeypatch, pieces, consistency):
    async def story(regions):
        await _prepare(regions, consistency=consistency)
        await regions.do("eu", "PUT /two?encryption=", _SSE)
        regions.stall_replication()
        pieces.clear()
        await _move(regions, "one/key", "two/key")
        await _watch(regions, "one/key", "two/key")
        assert set(pieces) == {"ap", "us"}

    with monkeypatch.context() as patch:  # A piece must hold whole encrypted chunks.
        patch.setattr(piece_sending, "PIECE_SIZE_BYTES", 1 << 20)
        patch.setattr(region_window, "_PIECE_SIZE_BYTES_MIN", 1 << 20)
        patch.setattr(region_window, "_PIECE_SIZE_BYTES_MAX", 1 << 20)
        run_coordinated(story, encryption={name: ObjectEncryption(ring(1)) for name in NAMES})


def test_a_global_deletion_keeps_the_order_for_a_region_that_was_unreachable(monkeypatch):
    async def skip(*_):
        pass

    monkeypatch.setattr(transfers, "prepare_global_move", skip)

    async def story(regions):
        await _prepare(regions, consistency="Global")
        regions.stall_replication()
        await _move(regions, "one/key", "two/key")
        await regions.tasks.sleep(5)
        await _watch(regions, "one/key", "two/key")

    run_coordinated(story)


def test_a_global_deletion_does_not_overtake_a_copy_of_its_object(pieces):
    async def story(regions):
        await _prepare(regions, consistency="Global")
        regions.stall_replication()
        pieces.clear()
        await regions.do("eu", "PUT /two/key", headers={"x-amz-copy-source": "/one/key"})
        await regions.do("eu", "DELETE /one/key")
        await regions.tasks.sleep(5)
        await _watch(regions, "one/key", "two/key")
        assert not pieces

    run_coordinated(story)


def test_a_global_move_reaches_a_region_that_is_still_receiving_the_source():
    async def story(regions):
        await _prepare(regions, consistency="Global")
        regions.stall_replication()
        write = regions.tasks.spawn(regions.send("eu", "PUT /one/new", BODY), "write")
        await regions.tasks.sleep(0.3)
        await _move(regions, "one/new", "two/new")
        for name in ("ap", "us"):
            assert (await regions.do(name, "GET /two/new")).body.decode() == BODY
        await write

    run_coordinated(story)


@pytest.mark.parametrize("versioning", ["", "Enabled"])
def test_the_source_stays_while_its_replacement_is_unreadable(monkeypatch, versioning):
    def fail(*_):
        raise FileNotFoundError

    async def story(regions):
        await _prepare(regions, versioning=versioning)
        monkeypatch.setattr(renames, "find_former_version", lambda *_: None)
        monkeypatch.setattr(OutgoingChanges, "read_range", fail)
        await _move(regions, "one/key", "two/key")
        await regions.do("eu", "PUT /one/later")
        for _ in range(100):
            await regions.tasks.sleep(0.1)
        await regions.do("us", "HEAD /one/later")
        assert (await regions.do("us", "GET /one/key")).body.decode() == BODY

        monkeypatch.undo()
        await _watch(regions, "one/key", "two/key")

    run_coordinated(story)


def test_the_move_of_an_unreplicated_object_does_not_delay_later_changes():
    async def story(regions):
        await _prepare(regions)
        regions.stall_replication()
        regions.streams.piece_delay_s = 8
        await regions.do("eu", "PUT /one/new", BODY)
        await _move(regions, "one/new", "two/new")
        await regions.do("eu", "PUT /three/later")
        regions.streams.cut.clear()
        await regions.tasks.sleep(6)
        await regions.do("us", "HEAD /three/later")
        assert status_of(await regions.send("us", "HEAD /two/new")) == 404

    run_coordinated(story)


@pytest.mark.parametrize("has_source", [True, False])
def test_the_home_region_has_the_replacement_before_it_deletes_the_source(monkeypatch, has_source):
    async def skip(*_):
        """Stands for regions that are unreachable until the deletion is sent."""

    monkeypatch.setattr(transfers, "prepare_global_move", skip)

    async def story(regions):
        await _prepare(regions, consistency="Global")
        regions.stall_replication()
        if not has_source:
            regions.isolate("eu")
            await regions.do("us", "PUT /one/key", "newer")
            await regions.tasks.sleep(30)
            regions.links.cut.clear()
        headers = {"x-amz-copy-source": "/one/key"}
        await regions.do("us", "POST /two/key?x-rucket-move=", headers=headers)
        await regions.tasks.sleep(5)
        for name in NAMES:
            await regions.do(name, "HEAD /two/key")

    run_coordinated(story)


@pytest.mark.parametrize("versioning", ["", "Enabled", "Suspended"])
def test_a_fetch_of_the_old_key_brings_the_new_name_first(pieces, versioning):
    async def story(regions):
        await _prepare(regions, versioning=versioning)
        regions.stall_replication()
        pieces.clear()
        await _move(regions, "one/key", "two/key")
        gateway = _coordinated(regions, "us")
        keys = coordinator_of(gateway).keys
        await gateway.tasks.spawn(keys.pull(keys.peers["eu"], "one", [ObjectRef("key")]), "pull")

        assert status_of(await regions.send("us", "HEAD /one/key")) == 404
        assert (await regions.do("us", "GET /two/key")).body.decode() == BODY
        assert pieces == []

    run_coordinated(story)


@pytest.mark.slow
@pytest.mark.parametrize("versioning", ["", "Enabled"])
def test_a_deletion_that_a_region_passes_on_without_the_new_name_stays_pending(versioning):
    async def story(regions):
        await _prepare(regions, versioning=versioning)
        regions.stall_replication()
        regions.streams.late_rate = 0  # A late request could bring the new name.
        await _move(regions, "one/key", "two/key")
        await regions.tasks.sleep(7)
        await _pass_on_only_the_deletion(regions)
        regions.streams.cut = {link for link in regions.streams.cut if "eu" in link}
        await regions.tasks.sleep(5)
        assert (await regions.do("us", "GET /one/key")).body.decode() == BODY
        (pending,) = _pending(regions)
        assert "the object was moved or copied to two/key" in pending.reason

        regions.streams.cut.clear()
        await regions.tasks.sleep(15)
        await regions.converge()
        assert _pending(regions) == []
        assert (await regions.do("us", "GET /two/key")).body.decode() == BODY

    run_coordinated(story)


def _pending(regions):
    return regions._gateways["ap"].index.read(
        lambda snapshot: pending_versions(snapshot, STREAM_PREFIX + "us", 10)
    )


async def _pass_on_only_the_deletion(regions):
    """Gives ap the state of an unfinished backfill, and makes it start a full sync of us."""
    eu, ap = _coordinated(regions, "eu"), regions._gateways["ap"]
    with eu.index.snapshot() as snapshot:
        changes = state_of(snapshot, find_bucket(snapshot, "one"), ObjectRef("key"))
    build = partial(coordinator_of(eu).outgoing.build_batch, changes, with_data=False)
    batch = (await eu.tasks.run_blocking(build)).batch
    await ap.commits.commit(EndStream(b"e" * 16, STREAM_PREFIX + "us"))
    # Without a name, the batch counts as part of a restore, which has no source to protect.
    await ap.tasks.spawn(IncomingChanges(ap).apply(structs.replace(batch, region="")), "backfill")


def test_two_objects_can_swap_their_names():
    async def story(regions):
        await _prepare(regions)
        await regions.do("eu", "PUT /one/other", "y" * len(BODY))
        await regions.converge()
        regions.stall_replication()
        await _move(regions, "one/key", "one/spare")
        await _move(regions, "one/other", "one/key")
        await _move(regions, "one/spare", "one/other")
        await _lose_log_positions(regions)
        await regions.converge()
        assert (await regions.do("us", "GET /one/other")).body.decode() == BODY

    run_coordinated(story)
