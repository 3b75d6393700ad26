"""A region fetches lost object data from other regions, and is not equal to them until then."""

from __future__ import annotations

import base64
import random
import zlib

import msgspec
import pytest

from rucket.jobs.regions.refetch import scans
from rucket.model.messages.refetch_messages import DataRead
from rucket.model.messages.region_messages import (
    MalformedMessageError,
    decode_message,
    encode_message,
)
from rucket.model.objects.encryption import SSE_C, streams_of
from rucket.model.records import (
    REPLICA,
    Checksum,
    ObjectMetadata,
    PartSummary,
    ReplicationStatus,
    Retention,
)
from rucket.ports.jobs import JobName
from rucket.service.encryption.key_ring import KeyOrigin, MasterKey
from rucket.service.encryption.object_encryption import Wrapping
from rucket.service.geo.comparison.reports import view_comparison
from rucket.service.geo.refetch import fetching, notes
from rucket.service.geo.refetch.digests import VersionDigests
from rucket.service.geo.refetch.serving import serve_data
from rucket.service.geo.refetch.stored_versions import StoredVersion, identity_of
from rucket.state.job_controls import pause_job
from rucket.state.versions.object_versions import name_of
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket

THREE = ("ap", "eu", "us")
DATA = random.Random(0).randbytes(100_000)
PARTS = (random.Random(1).randbytes(2_300_000), DATA, b"last")


async def _share(region, key="key", *parts, **fields):
    await region.upload(key, *parts or (DATA,), **fields)
    assert (await region.verify()).result == "equal"


@pytest.mark.thorough
@pytest.mark.parametrize("parts", [(DATA,), PARTS], ids=["single", "multipart"])
@pytest.mark.parametrize("encrypted", [(), ("eu",), ("us",), ("eu", "us")], ids="+".join)
async def test_lost_data_returns_byte_for_byte_in_both_directions(encrypted, parts):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, us):
        await _share(eu, "key", *parts)
        for region, other in ((eu, us), (us, eu)):
            metadata = region.row("key")[0]
            stored = [region.blobs.blobs.pop(each) for each in region.blob_ids("key")]

            assert (await other.verify()).result == "equal"

            assert region.row("key")[0] == metadata
            assert [region.blobs.blobs[each] for each in region.blob_ids("key")] == stored


async def test_only_the_lost_part_is_transferred():
    async with regions_with_bucket() as (_, eu, us):
        await _share(eu, "key", *PARTS)
        eu.lose("key", 1)
        us.lose("key", 0)

        await eu.verify()
        await eu.verify()

        assert us.served_bytes == len(DATA)
        assert await eu.download("key") == await us.download("key") == b"".join(PARTS)


async def test_data_with_a_customer_key_returns_without_that_key():
    async with regions_with_bucket(encrypted=("us",)) as (_, eu, us):
        key = MasterKey(b"c" * 32)
        keyed = eu.context.encryption.with_wrapping(Wrapping(key, KeyOrigin(SSE_C)))
        keyed = keyed.with_customer_keys(key)
        await _share(eu, "key", *PARTS, encryption=keyed)
        us.lose("key")

        assert (await us.verify_data()).result == "equal"
        assert await us.download("key", encryption=keyed) == b"".join(PARTS)


async def test_a_locked_noncurrent_version_returns_in_its_storage_class():
    async with regions_with_bucket(versioning="Enabled") as (_, eu, us):
        lock = Retention("COMPLIANCE", 2**50)
        await eu.upload("key", DATA, retention=lock, legal_hold=True, storage_class="STANDARD_IA")
        old = eu.row("key")[0]
        await _share(eu, "key", b"newer" * 5000)
        eu.lose("key", version=name_of(old))
        classes, create = [], eu.blobs.create
        eu.blobs.create = lambda name, *rest: classes.append(name) or create(name, *rest)

        assert (await us.verify()).result == "equal"

        assert await eu.download("key", name_of(old)) == DATA
        assert (eu.row("key", name_of(old))[0], classes) == (old, ["STANDARD_IA"])


async def test_copies_share_the_refetched_blob_again():
    async with regions_with_bucket() as (deployment, eu, us):
        await eu.upload("key", DATA)
        metadata, content = eu.row("key")
        await eu.put("copy", content, size_bytes=len(DATA), etag=metadata.etag)
        await eu.verify()
        eu.lose("key")

        await eu.report("copy")
        await deployment.run()

        assert eu.blob_ids("key") == eu.blob_ids("copy")
        assert (await eu.download("key"), us.served_bytes) == (DATA, len(DATA))


async def test_a_change_of_devices_starts_a_refetch_without_a_request():
    async with regions_with_bucket() as (deployment, eu, _):
        await _share(eu)
        eu.lose("key")
        eu.devices = "one is forgotten"

        await deployment.run()

        assert await eu.download("key") == DATA


async def test_many_suspects_start_a_check_that_finds_the_unreported_losses(monkeypatch):
    monkeypatch.setattr(scans, "SUSPECTS_PER_SEARCH_MAX", 2)
    async with regions_with_bucket() as (deployment, eu, _):
        await eu.upload("unreported", DATA)
        await _share(eu)
        eu.blobs.blobs.clear()

        await eu.report("key")
        await deployment.run()

        assert await eu.download("unreported") == DATA


@pytest.mark.thorough
@pytest.mark.parametrize("fault", ["lost", "wrong", "down"])
async def test_the_next_region_is_tried_when_the_first_cannot_supply_the_data(fault):
    async with regions_with_bucket(THREE) as (deployment, ap, eu, _):
        await _share(ap)
        ap.lose("key")
        if fault in ("lost", "wrong"):
            (eu.lose if fault == "lost" else eu.falsify)("key")
        eu.is_down = fault == "down"

        await ap.report("key")
        await deployment.run()

        assert await ap.download("key") == DATA


@pytest.mark.thorough
async def test_no_region_is_equal_while_any_region_lacks_data_even_after_a_restart():
    async with regions_with_bucket(THREE) as (deployment, ap, eu, us):
        await _share(ap)
        ap.lose("key")
        eu.falsify("key")
        us.falsify("key")
        await ap.report("key")
        await deployment.run()
        ap.restart()

        for region in (ap, eu, us):
            view = await region.verify()
            assert view.result == view_comparison(region.context).result == "different"
            assert "region ap has lost the data of 1 version" in view.regions[0].reason
            assert "does not match the ETag" in view.regions[0].reason
            assert region.lost == {"ap": 1, "eu": 0, "us": 0}
        assert not ap.blobs.blobs

        us.falsify("key")
        await deployment.run(40)
        assert await ap.download("key") == DATA
        assert eu.lost["ap"] == 0


async def test_regions_that_both_lack_the_data_come_to_rest_until_it_is_deleted():
    async with regions_with_bucket() as (deployment, eu, us):
        await _share(eu)
        eu.lose("key")
        us.lose("key")
        await eu.report("key")
        await deployment.run(30)
        finding = notes.FINDING.read(eu.index)

        await eu.report("key")
        await deployment.run(30)
        assert notes.FINDING.read(eu.index) == finding
        assert eu.lost == {"eu": 1, "us": 1}

        await eu.delete("key")
        await us.delete("key")
        assert (await us.verify()).result == "equal"


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_write_during_the_transfer_wins(is_deleted):
    async with regions_with_bucket() as (deployment, eu, us):
        await _share(eu)
        eu.lose("key")
        compare = us.compare

        async def write_first(request):
            if isinstance(request.query, DataRead):
                await (eu.delete("key") if is_deleted else eu.upload("key", b"newer"))
            return await compare(request)

        us.compare = write_first
        await eu.report("key")
        await deployment.run()

        assert eu.row("key") is None if is_deleted else await eu.download("key") == b"newer"
        assert (us.served_bytes, eu.lost["eu"]) == (len(DATA), 0)
        assert DATA not in eu.blobs.blobs.values()


async def test_a_slow_transfer_is_verified_first_and_then_committed_in_parts(monkeypatch):
    monkeypatch.setattr(fetching, "UNCOMMITTED_S_MAX", 0.0)
    async with regions_with_bucket() as (_, eu, us):
        await _share(eu, "key", *PARTS)
        eu.blobs.blobs.clear()

        await eu.verify()

        assert await eu.download("key") == b"".join(PARTS)
        assert us.served_bytes == 2 * sum(map(len, PARTS))


@pytest.mark.parametrize("encrypted", [(), ("us",)], ids="+".join)
async def test_verifying_the_data_finds_and_replaces_wrong_bytes_in_a_peer(encrypted):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, us):
        await _share(eu)
        us.falsify("key")
        assert (await eu.verify()).result == "equal"

        view = await eu.verify_data()

        assert view.result == "equal"
        counts = [(each.name, each.checked_bytes, each.damaged) for each in view.data]
        assert counts == [("eu", len(DATA), 0), ("us", len(DATA), 1)]
        assert await us.download("key") == DATA


async def test_verifying_the_data_keeps_to_the_rate_limit_in_each_region():
    async with regions_with_bucket() as (deployment, eu, _):
        await _share(eu)
        started_ms = deployment.clock.now_ms

        assert (await eu.verify_data(len(DATA) // 50)).result == "equal"

        assert 108_000 <= deployment.clock.now_ms - started_ms < 110_000


async def test_an_earlier_check_does_not_satisfy_a_later_request():
    async with regions_with_bucket() as (_, eu, us):
        await _share(eu)
        assert (await eu.verify_data()).result == "equal"
        del us.jobs["digests"]

        assert (await eu.verify_data()).result == "running"
        assert (await eu.verify()).result == "equal"


async def test_a_paused_job_makes_the_result_unknown():
    async with regions_with_bucket() as (_, eu, us):
        del us.jobs["presence"]
        await us.context.commits.commit(
            pause_job(bytes(16), JobName.REGION_REFETCH, is_paused=True)
        )

        (peer,) = (await eu.verify()).regions

        assert peer.result == "unknown"
        assert "region-refetch is paused in region us" in peer.reason


async def test_malformed_and_foreign_requests_get_no_data():
    async with regions_with_bucket() as (_, eu, _):
        await eu.upload("key", DATA)
        metadata, draw = eu.row("key")[0], random.Random(2)
        valid = DataRead("bucket", "key", name_of(metadata), identity_of(metadata), 10, 200)
        assert (await serve_data(eu.context, valid)).data == DATA[10:210]
        for change in ({"identity": b""}, {"offset": len(DATA)}, {"bucket": "other"}):
            assert (await serve_data(eu.context, msgspec.structs.replace(valid, **change))).failure
        for _ in range(500):
            encoded = bytearray(encode_message(valid))
            encoded[draw.randrange(len(encoded))] = draw.randrange(256)
            try:
                request = decode_message(encoded, DataRead)
            except MalformedMessageError:
                continue
            reply = await serve_data(eu.context, request)
            assert reply.failure or reply.data == DATA[request.offset :][: request.size_bytes]


@pytest.mark.parametrize("is_composite", [False, True])
def test_the_stored_checksum_is_checked_across_pieces_and_parts(is_composite):
    def crc(data):
        return zlib.crc32(data).to_bytes(4)

    parts = DATA[:70_000], DATA[70_000:], b""
    value = base64.b64encode(crc(b"".join(map(crc, parts)) if is_composite else DATA)).decode()
    checksum = Checksum("CRC32", *((f"{value}-3", "COMPOSITE") if is_composite else (value,)))
    summaries = tuple(PartSummary(number, len(part)) for number, part in enumerate(parts, 1))
    metadata = ObjectMetadata(b"", 1, len(DATA), "opaque-3", "", checksum=checksum, parts=summaries)

    for data, mismatch in ((DATA, ""), (DATA[::-1], "CRC32 checksum")):
        digests = VersionDigests(metadata)
        for start in range(0, len(data), 30_000):
            digests.update(data[start : start + 30_000])
        assert digests.mismatch() == mismatch


def _record_writes(monkeypatch):
    """Returns the list of all ranges that any refetch encrypts for a new blob."""
    written, to_stored = [], StoredVersion.to_stored

    def record(version, piece, data):
        written.append(bytes(stored := to_stored(version, piece, data)))
        return stored

    monkeypatch.setattr(StoredVersion, "to_stored", record)
    return written


@pytest.mark.thorough
@pytest.mark.parametrize("turns_wrong", [False, True])
async def test_wrong_data_is_never_encrypted_with_the_original_nonces(monkeypatch, turns_wrong):
    written = _record_writes(monkeypatch)
    async with regions_with_bucket(encrypted=("us",)) as (deployment, eu, us):
        await _share(eu)
        original, compare = us.blobs.blobs.pop(us.blob_ids("key")[0]), eu.compare

        async def falsify_afterwards(request):
            reply = await compare(request)
            if isinstance(request.query, DataRead):
                eu.compare = compare
                eu.falsify("key")
            return reply

        if turns_wrong:
            monkeypatch.setattr(fetching, "UNCOMMITTED_S_MAX", 0.0)
            monkeypatch.setattr(fetching, "_CACHE_SIZE_BYTES_MAX", 0)
            eu.compare = falsify_afterwards
        else:
            eu.falsify("key")
        await us.report("key")
        await deployment.run()
        assert (us.lost["us"], len(written)) == (1, 0)

        eu.falsify("key")
        await deployment.run(40)
        assert await us.download("key") == DATA
        assert written == [original]


async def test_wrong_local_plaintext_is_not_replaced_under_the_same_nonces(monkeypatch):
    async with regions_with_bucket(encrypted=("us",)) as (_, eu, us):
        await _share(eu)
        version = StoredVersion(us.context, *us.row("key"))
        wrong = bytes(version.to_stored(next(version.pieces()), DATA[::-1]))
        us.blobs.blobs[us.blob_ids("key")[0]] = wrong
        written = _record_writes(monkeypatch)

        view = await eu.verify_data()

        assert (view.result, written) == ("different", [])
        assert "Upload the object again" in view.regions[0].reason


async def test_a_foreign_multipart_etag_must_match_unless_the_peer_has_the_same_key(monkeypatch):
    written = _record_writes(monkeypatch)
    async with regions_with_bucket(encrypted=("us",)) as (deployment, eu, us):
        await _share(eu, "key", DATA, b"last", replication_status=ReplicationStatus(REPLICA))
        us.lose("key")
        eu.falsify("key")
        await us.report("key")
        await deployment.run()
        assert (us.lost["us"], written) == (1, [])

        eu.falsify("key")
        await deployment.run(40)
        assert await us.download("key") == DATA + b"last"


async def test_data_without_a_digest_returns_from_a_peer_with_the_same_key():
    async with regions_with_bucket(encrypted=("eu", "us")) as (_, eu, us):
        await eu.upload("parts", DATA, b"last")
        metadata, content = eu.row("parts")
        fields = {"encryption": metadata.encryption, "streams": streams_of(metadata)}
        await eu.put("key", content, size_bytes=metadata.size_bytes, etag="0-2", **fields)
        assert (await eu.verify()).result == "equal"
        us.lose("key")

        assert (await eu.verify()).result == "equal"
        assert await us.download("key") == DATA + b"last"


async def test_small_encrypted_data_is_transferred_only_once():
    async with regions_with_bucket(encrypted=("us",)) as (_, eu, us):
        await _share(eu)
        us.lose("key")

        assert (await us.verify()).result == "equal"
        assert eu.served_bytes == len(DATA)
