"""A region that returns to an earlier state loses pieces that it has acknowledged."""

import pytest

from rucket.jobs.regions import window
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.geo.progress.pending import pending_versions
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX
from rucket.service.geo.receiving import incoming
from rucket.service.geo.sending import outgoing, piece_sending
from tests.simulation.product.stories.coordinated import NAMES, run_coordinated, status_of, texts
from tests.simulation.product.world.peers import Way
from tests.simulation.world import _Observer
from tests.unit.service.encryption.keys import ring

PIECE_BYTES = 1 << 16
BODY = "".join(f"{number:08}" for number in range(20_000))
TAGS = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
ENCRYPTING = {"plain": (), "encrypted": NAMES, "encrypted on arrival": ("us",)}


@pytest.fixture(params=ENCRYPTING)
def run(request, monkeypatch):
    monkeypatch.setattr(outgoing, "SMALL_SIZE_BYTES_MAX", 2000)
    monkeypatch.setattr(piece_sending, "PIECE_SIZE_BYTES", PIECE_BYTES)
    monkeypatch.setattr(window, "_PIECE_SIZE_BYTES_MIN", PIECE_BYTES)
    monkeypatch.setattr(window, "_PIECE_SIZE_BYTES_MAX", PIECE_BYTES)
    encryption = {
        name: ObjectEncryption(ring(1), is_enabled=name in ENCRYPTING[request.param])
        for name in NAMES
    }
    return lambda story: run_coordinated(story, encryption=encryption)


def lose_piece_once(patch, lost_number):
    """Returns the set of the regions that have lost the piece."""
    losers, send_piece = set(), Way.send_piece

    async def lose_once(way, name, upload_id, number, data):
        if number == lost_number and way.name not in losers:
            losers.add(way.name)
        else:
            await send_piece(way, name, upload_id, number, data)

    patch.setattr(Way, "send_piece", lose_once)
    return losers


@pytest.mark.parametrize("lost_number", [1, 2, 3])
def test_a_replica_waits_for_a_lost_piece(run, monkeypatch, lost_number):
    """Seed 474644203 stored a replica without that piece."""
    losers = lose_piece_once(monkeypatch, lost_number)

    async def story(regions):
        await regions.create_bucket("one", "Regional")
        await regions.do("eu", "PUT /one/key", BODY)
        assert await _arrives(regions, "us", "/one/key")
        assert "us" in losers
        assert (await regions.do("us", "GET /one/key")).body == BODY.encode()

    run(story)


async def _arrives(regions, region, path):
    for _ in range(100):
        if (await regions.send(region, f"HEAD {path}")).status == 200:
            return True
        await regions.tasks.sleep(0.2)
    return False


async def _truncate_replica(regions, monkeypatch):
    """Lets us store a replica without its first piece, as earlier releases did. ap gets none."""
    await regions.create_bucket("one", "Regional")
    await regions.converge()
    regions.streams.cut = {("eu", "ap")}
    with monkeypatch.context() as patch:
        lose_piece_once(patch, 1)
        patch.setattr(incoming, "sum", lambda _: 0, raising=False)
        await regions.do("eu", "PUT /one/key", BODY)
        assert await _arrives(regions, "us", "/one/key")


def test_no_range_of_a_truncated_replica_is_read_or_copied(run, monkeypatch):
    errors = []
    monkeypatch.setattr(_Observer, "crashed", lambda *arguments: errors.append(arguments[-1]))

    async def story(regions):
        await _truncate_replica(regions, monkeypatch)
        (upload,) = texts(await regions.do("us", "POST /one/copy?uploads="), "UploadId")
        await regions.do("us", "PUT /one/healthy", "text")
        source, part = {"x-amz-copy-source": "/one/key"}, {"x-amz-copy-source-range": "bytes=0-9"}
        for request, headers in (
            ("GET /one/key", {"range": "bytes=0-9"}),
            ("PUT /one/copy", source),
            ("POST /one/copy?x-rucket-clone=", source),
            ("PUT /one/healthy?renameObject=", {"x-amz-rename-source": "/one/key"}),
            (f"PUT /one/copy?partNumber=1&uploadId={upload}", source | part),
        ):
            assert status_of(await regions.send("us", request, headers=headers)) >= 500, request
            assert "extent list is corrupt" in str(errors.pop())
        assert (await regions.do("us", "GET /one/healthy")).body == b"text"

    run(story)


def test_a_truncated_replica_is_not_sent_on_and_holds_up_no_other_object(run, monkeypatch):
    async def story(regions):
        await _truncate_replica(regions, monkeypatch)
        # The tags make us offer its replica to the region that lacks it.
        await regions.do("us", "PUT /one/key?tagging=", TAGS)
        await regions.do("us", "PUT /one/later", "text")

        assert await _arrives(regions, "ap", "/one/later")
        assert not await _arrives(regions, "ap", "/one/key")
        (pending,) = regions._gateways["us"].index.read(
            lambda snapshot: pending_versions(snapshot, STREAM_PREFIX + "ap", 10)
        )
        assert pending.key == "key"
        regions.streams.cut.clear()
        assert await _arrives(regions, "ap", "/one/key")
        assert (await regions.do("ap", "GET /one/key")).body == BODY.encode()

    run(story)


def test_an_empty_upload_that_the_home_decides_is_readable_in_every_region(run):
    """Such an upload has no piece to send."""

    async def story(regions):
        await regions.do("us", "PUT /one")
        await regions.converge()
        request, parts = await regions.begin_upload("eu", "/one/key", "")
        await regions.do("eu", request, parts, {"if-none-match": "*"})
        for name in NAMES:
            assert await _arrives(regions, name, "/one/key")
            assert (await regions.do(name, "GET /one/key")).body == b""

    run(story)
