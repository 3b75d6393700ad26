"""A region never reports a version as replicated unless the other region has it."""

import random

import msgspec
import pytest

from rucket.jobs.stream_backlog import BacklogWatch
from rucket.model.buckets.configurations import PLACEMENT, BucketPlacement, encode_configuration
from rucket.model.errors import (
    CommitUnknownError,
    CorruptionError,
    DeviceForgottenError,
    DeviceUnavailableError,
    OverloadedError,
    RegionUnreachableError,
)
from rucket.model.messages.key_messages import ObjectRef
from rucket.model.messages.region_messages import SentBucket, SentRemoval
from rucket.model.records import NULL_VERSION, Tombstone
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.watermarks import replicated_from_region
from rucket.service.geo.requests.global_writes import GlobalWrites
from rucket.service.geo.requests.key_sync import KeySync
from rucket.service.geo.sending.peers import Peer
from rucket.state.commands import (
    DeleteBucket,
    DeleteObject,
    MergeRemoval,
    PutBucketConfiguration,
    PutObject,
)
from tests.unit.jobs.regions.region_pair import LARGE, SMALL, synced_pair
from tests.unit.state.applied_log import metadata

UNMOUNTED = DeviceUnavailableError("the device is not mounted")
ERRORS = UNMOUNTED, FileNotFoundError("blob"), CorruptionError("blob", "checksum mismatch")
each_size = pytest.mark.parametrize("size_bytes", [SMALL, LARGE])
each_version = pytest.mark.parametrize("version", [5, 6])


@each_size
@pytest.mark.parametrize("move_count", [1, 6])
async def test_a_version_is_sent_although_its_blob_is_replaced(size_bytes, move_count):
    async with synced_pair() as pair:
        pair.put("key", size_bytes)
        pair.before_read = [lambda: pair.move("key")] * move_count
        await pair.run()
        assert pair.peer.objects == pair.objects
        assert await pair.claims_no_lag()


@pytest.mark.thorough
@each_size
@each_version
@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
@pytest.mark.parametrize("source", ["log", "full sync"])
async def test_an_unreadable_version_stays_pending_across_restarts(
    size_bytes, version, error, source
):
    async with synced_pair(version) as pair:
        _, hlc = pair.put("key", size_bytes)
        pair.put("later")
        pair.errors["key"] = error
        if source == "full sync":
            pair.truncate_log()
        for _ in range(2):
            await pair.run()
            assert list(pair.peer.objects) == ["later"]
            assert pair.status("key") == "PENDING"
            assert (await pair.view()).lag_s > 0
            assert pair.gauges.lag_s > 0
            assert replicated_from_region(pair.index, ["eu"]).get("eu", 0) < hlc
            pair.restart()
        pair.errors.clear()
        await pair.run()
        assert pair.peer.objects == pair.objects
        assert pair.status("key") == "COMPLETED"
        assert await pair.claims_no_lag()
        assert (pair.gauges.lag_s, pair.gauges.pending_count) == (0, 0)


async def test_every_node_reports_a_pending_version_until_it_is_deleted():
    async with synced_pair() as pair:
        pair.put("key")
        pair.put("later")
        pair.errors["key"] = UNMOUNTED
        await pair.run()
        view = await pair.view()
        assert (view.pending_versions, view.waiting_records, view.waiting_bytes) == (1, 1, SMALL)
        assert "bucket/key: the device is not mounted" in view.reason
        assert pair.status("later") == "COMPLETED"
        pair.restart()
        await BacklogWatch(pair.context, pair.node.tasks, pair.stream, pair).check()
        assert (pair.gauges.pending_count, pair.gauges.record_count) == (1, 1)
        assert pair.gauges.lag_s > 0
        pair.apply(DeleteObject, 1, "key", bucket_name="bucket")
        await pair.run()
        assert await pair.claims_no_lag()


@each_size
@pytest.mark.parametrize(
    "error",
    [*ERRORS, DeviceForgottenError("the device is gone")],
    ids=lambda error: type(error).__name__,
)
async def test_a_hidden_version_stays_pending_only_if_its_data_can_return(size_bytes, error):
    async with synced_pair() as pair:
        row = msgspec.structs.replace(metadata(size_bytes=size_bytes), home_region="us")
        pair.objects["key"] = bytes(size_bytes)
        _, hlc = pair.apply(PutObject, 1, "key", row, pair._store("key"), bucket_name="bucket")
        pair.errors["key"] = error
        await pair.run(5)
        assert pair.gauges.pending_count == 1
        pair.apply(MergeRemoval, 1, "bucket", "key", NULL_VERSION, Tombstone(hlc + 1, "eu"))
        await pair.run(20)
        assert pair.gauges.pending_count == (1 if error is UNMOUNTED else 0)


async def test_versions_that_remain_unreadable_do_not_starve_the_others(monkeypatch):
    monkeypatch.setattr("rucket.jobs.regions.retries._RETRIED_PER_PAGE", 100)
    async with synced_pair() as pair:
        for number in range(250):
            pair.put(str(number))
            pair.errors[str(number)] = UNMOUNTED
        await pair.run(5)
        del pair.errors["249"]
        await pair.run(15)
        assert list(pair.peer.objects) == ["249"]
        assert pair.gauges.pending_count == 249


async def test_a_transfer_is_repeated_after_a_transient_local_error():
    async with synced_pair() as pair:
        pair.put("key", LARGE)
        pair.errors["key"] = OverloadedError("too many open files")
        await pair.run(10)
        pair.errors.clear()
        await pair.run()
        assert pair.peer.objects == pair.objects


async def test_an_emptied_region_is_filled_although_the_sender_crashes_at_the_start():
    async with synced_pair() as pair:
        pair.put("key")
        await pair.run()
        pair.peer.wipe()
        pair.fails_commit = lambda: pair.peer.heard is not None
        await pair.run(1)
        pair.fails_commit = lambda: False
        pair.restart()
        await pair.run()
        assert pair.peer.objects == pair.objects


async def test_a_region_that_returns_empty_between_two_handshakes_is_filled():
    async with synced_pair() as pair:
        pair.put("before")
        await pair.run()
        pair.peer.wipe()
        pair.put("after")
        await pair.run(1, step_ms=500)
        await pair.run()
        assert pair.peer.objects == pair.objects


@pytest.mark.thorough
@each_version
@pytest.mark.parametrize("seed", range(15))
async def test_claims_hold_amid_random_faults(seed, version):
    choices = random.Random(seed)

    async with synced_pair(version) as pair:
        pair.fails_commit = lambda: choices.random() < 0.05
        for number in range(40):
            key = str(number)
            pair.put(key, choices.choice([SMALL, SMALL, LARGE]))
            match choices.randrange(8):
                case 0 | 1:
                    pair.errors[key] = choices.choice(ERRORS)
                case 2:
                    pair.before_read.append(lambda key=key: pair.move(key))
                case 3:
                    pair.errors.clear()
                case 4:
                    pair.restart()
                case 5:
                    pair.truncate_log()
            for _ in range(choices.randrange(15)):
                await pair.run(1, choices.choice([10, 5000]))
                for missing in pair.objects.keys() - pair.peer.objects.keys():
                    assert pair.status(missing) == "PENDING"
                assert not await pair.claims_no_lag() or len(pair.peer.objects) == number + 1
        pair.errors.clear()
        pair.fails_commit = lambda: False
        await pair.run(150)
        assert pair.peer.objects == pair.objects
        assert await pair.claims_no_lag()


@pytest.mark.thorough
@each_size
@each_version
async def test_versions_that_a_full_region_refuses_arrive_once_it_has_space(size_bytes, version):
    async with synced_pair(version) as pair:
        pair.peer.is_full = True
        for number in range(10):
            pair.put(str(number), size_bytes)
        await pair.run()
        assert pair.status("0") == "PENDING"
        pair.peer.is_full = False
        await pair.run()
        assert pair.peer.objects == pair.objects


def _peer_of(pair):
    return Peer(pair.peer, *[pair.node.tasks] * 3)


def _global_writes(pair):
    placement = encode_configuration(BucketPlacement(consistency="Global"))
    pair.apply(PutBucketConfiguration, 1, "bucket", PLACEMENT, placement)
    return GlobalWrites(pair.context, pair.outgoing, [_peer_of(pair)])


@each_size
async def test_a_global_write_that_cannot_be_read_is_not_acknowledged(size_bytes):
    async with synced_pair() as pair:
        pair.errors["key"] = UNMOUNTED
        with pytest.raises(CommitUnknownError):
            await _global_writes(pair).replicate(*pair.put("key", size_bytes))


@each_size
@pytest.mark.parametrize("action", ["move", "put"])
async def test_a_global_write_waits_for_its_version_or_the_replacement(size_bytes, action):
    async with synced_pair() as pair:
        pair.before_read = [lambda: getattr(pair, action)("key")]
        await _global_writes(pair).replicate(*pair.put("key", size_bytes))
        assert pair.peer.objects == pair.objects


async def test_pushing_an_unreadable_key_fails():
    async with synced_pair() as pair:
        pair.put("key")
        pair.errors["key"] = UNMOUNTED
        peer = _peer_of(pair)
        keys = KeySync(pair.context, pair.outgoing, [peer])
        with pytest.raises(RegionUnreachableError):
            await keys.push(peer, "bucket", [ObjectRef("key")])


async def test_a_full_sync_sends_no_bucket_deletion_before_the_tombstones_of_its_objects(
    monkeypatch,
):
    scan = FullSync.next

    async with synced_pair() as pair:

        def delete_and_scan(full_sync, index):
            if full_sync.stage.name == "REMOVED_BUCKETS" and pair.objects.pop("key", None):
                pair.apply(DeleteObject, 1, "key", bucket_name="bucket", region="us")
                pair.apply(DeleteBucket, 1, "bucket", region="us")
            return scan(full_sync, index)

        pair.put("key")
        await pair.run()
        monkeypatch.setattr(FullSync, "next", delete_and_scan)
        pair.peer.wipe()
        pair.restart()
        await pair.run()

        kinds = list(map(type, pair.peer.others))
        assert kinds[:3] == [SentBucket, SentRemoval, SentBucket]
        assert await pair.claims_no_lag()


@pytest.mark.parametrize("stage", ["USERS", "ACCESS_KEYS", "TOMBSTONES"])
async def test_a_bucket_deletion_follows_the_tombstones_that_have_left_the_log(monkeypatch, stage):
    scan = FullSync.next

    async with synced_pair() as pair:

        def delete_and_scan(full_sync, index):
            if full_sync.stage.name == stage and pair.objects.pop("key", None):
                pair.apply(DeleteBucket, 1, "bucket", region="us")
            return scan(full_sync, index)

        pair.put("key")
        await pair.run()
        pair.peer.others.clear()
        pair.apply(DeleteObject, 1, "key", bucket_name="bucket", region="us")
        pair.truncate_log()
        monkeypatch.setattr(FullSync, "next", delete_and_scan)
        await pair.run()

        kinds = list(map(type, pair.peer.others))
        assert kinds.index(SentRemoval) < kinds.index(SentBucket)
        assert await pair.claims_no_lag()
