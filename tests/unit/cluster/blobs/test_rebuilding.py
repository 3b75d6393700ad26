"""The order, the transfers and the progress of a rebuild on six nodes with 4+2 coding."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket.cluster.blobs import repair_census, repair_estimate, repair_transfers, replica_repair
from rucket.cluster.blobs.blob_fetching import BlobFetcher
from rucket.cluster.blobs.census import take_census
from rucket.cluster.blobs.coded_blobs import FragmentReader
from rucket.cluster.blobs.repair_estimate import RATE_WINDOW_S, RecentRate
from rucket.cluster.blobs.replica_repair import ReplicaRepairer
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.fragments.hedge_delay import HedgeDelay
from rucket.cluster.fragments.open_fragments import OpenFragments
from rucket.model.algorithms import work_queue
from rucket.model.errors import StorageFullError
from rucket.runtime.system import SystemRandom
from rucket.store.blobs import passes
from rucket.store.blobs.blob_ids import new_coded_blob_id
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import damage, read, running_cluster
from tests.unit.fakes import FakeClock

LARGE_BYTES = 5 * 1024 * 1024 + 17


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setattr(passes, "BYTES_PER_STEP", 1)
    monkeypatch.setattr(work_queue, "BYTES_PER_STEP", 1)
    monkeypatch.setattr(replica_repair, "BLOBS_PER_CENSUS", 4)
    monkeypatch.setattr(repair_transfers, "BLOBS_PER_CENSUS", 4)
    redundancy = Redundancy(level=DurabilityLevel.DURABLE, fragments_from_bytes=1)
    with running_cluster(tmp_path, 6, redundancy) as cluster:
        yield Keeping(cluster, tmp_path)


def store_fragments(node, data):
    """Stores all fragments directly, because a quorum write may skip a slow node."""
    blob_id, coder = new_coded_blob_id(0, 4, 2, SystemRandom()), coder_for(Profile(4, 2))
    step = coder.stripe_size_bytes
    stripes = [coder.encode(data[start : start + step]) for start in range(0, len(data), step)]
    holders = node.members.map.fragment_holders(blob_id, 6)
    for server in node.cluster.nodes:
        fragment = b"".join(pieces[holders.index(server.name)] for pieces in stripes)
        server.own.store_replicas([(blob_id, fragment)])
    return blob_id


def lose_fragments(node, count, size_bytes=4000):
    """Stores objects, and returns the fragments that the node then loses, in ID order."""
    lost = {}
    for number in range(count):
        blob_id = store_fragments(node, random.Random(number).randbytes(size_bytes))
        node.put(blob_id.hex(), blob_id, size_bytes)
        lost[blob_id] = read(node.own, blob_id)
        node.own.delete(blob_id)
    return dict(sorted(lost.items()))


def stored(node):
    return {blob_id: read(node.own, blob_id) for blob_id, _ in node.own.list_ids(None, 1000)}


def step_until_repaired(node, count):
    while len(node.fetched_bytes) < count:
        assert node.repairer.step()


def test_concurrent_transfers_restore_the_same_bytes(node):
    lost = lose_fragments(node, 6) | lose_fragments(node, 2, LARGE_BYTES)
    repairer = ReplicaRepairer(replace(node.repairer._ports, lock=threading.Lock()))

    with ThreadPoolExecutor(3) as threads:
        while repairer.step(3) or repairer.queue:
            list(threads.map(lambda _: repairer.queue.advance(), range(3)))
            assert len(repairer._fetcher._written_bytes) <= 3

    assert stored(node) == lost
    assert repairer.repaired_bytes == sum(map(len, lost.values()))


def test_streamed_sources_that_are_damaged_in_different_stripes_suffice(node):
    lost = lose_fragments(node, 2, LARGE_BYTES)
    damaged_id = min(lost)
    peers = [each for each in node.cluster.nodes if each.own is not node.own]
    for peer in peers:
        peer.links.fragments = OpenFragments(peer.own, peer.links.tasks)
    for peer, offset in zip(peers, (600_000, len(lost[damaged_id]) - 1), strict=False):
        damage(peer, damaged_id, offset)

    while node.repairer.step(2) or node.repairer.queue:
        node.repairer.queue.advance()

    assert stored(node) == lost


@pytest.mark.parametrize("concurrency", [1, 2])
@pytest.mark.parametrize("is_local", [False, True])
def test_a_fragment_with_a_damaged_first_block_supplies_its_other_stripes(
    node, is_local, concurrency
):
    lost = lose_fragments(node, 1, LARGE_BYTES)
    (blob_id,), servers = lost, node.cluster.nodes
    for server in servers:
        server.links.fragments = OpenFragments(server.own, server.links.tasks)
    if is_local:
        node.own.store_replicas(list(lost.items()))
        servers[0].own.delete(blob_id)
    damage(node.node if is_local else servers[0], blob_id, 1000)
    damage(servers[1], blob_id, 600_000)

    for _ in range(1000):  # A failing repair would be retried forever.
        if not (node.repairer.step(concurrency) or node.repairer.queue):
            break
        if concurrency > 1:
            node.repairer.queue.advance()

    assert stored(node) == lost


def test_the_least_redundant_blob_of_the_whole_list_comes_first_and_is_urgent(node):
    *_, last = lose_fragments(node, 12)
    node.cluster.nodes[0].own.delete(last)

    while not node.repairer.is_urgent:
        assert node.repairer.step()
    step_until_repaired(node, 1)

    assert list(stored(node)) == [last]
    assert not node.repairer.is_urgent


def test_a_second_failure_makes_a_running_repair_urgent(node):
    lost = lose_fragments(node, 8)
    step_until_repaired(node, 1)
    assert not node.repairer.is_urgent

    node.cluster.nodes[0].stop()
    node.cluster.clients[-1][0].liveness.probe()
    node.repairer.step()

    assert node.repairer.is_urgent
    node.run()
    assert stored(node) == lost


def test_repair_continues_after_the_disk_was_full(node, monkeypatch):
    lost = lose_fragments(node, 6)
    step_until_repaired(node, 1)

    def refuse(*_):
        raise StorageFullError("the device is full")

    with monkeypatch.context() as patch:
        patch.setattr(node.own, "create_replica", refuse)
        with pytest.raises(StorageFullError):
            node.run()
    node.run()

    assert (stored(node), node.missing) == (lost, (0, 0))


@pytest.mark.parametrize(("is_replaced", "fetched_count"), [(False, 1), (True, 4)])
def test_an_existing_fragment_is_copied_unless_its_owner_replaces_it(
    node, is_replaced, fetched_count
):
    ((blob_id, other_fragment),) = lose_fragments(node, 1, LARGE_BYTES).items()
    (census,) = take_census(node.own, node.members, [blob_id])
    owner = node.cluster.nodes[0]
    wanted = read(owner.own, blob_id)
    if is_replaced:
        owner.own.delete(blob_id)
        owner.own.store_replicas([(blob_id, other_fragment)])
    fetcher = BlobFetcher(
        node.own, node.members, node.log.index, nullcontext(), HedgeDelay(FakeClock())
    )

    costs = fetcher.build_fragment(census, census.fragment_numbers[owner.name], lambda: True)

    assert round(sum(costs) / len(wanted)) == fetched_count
    assert stored(node) == {blob_id: wanted}


def test_the_remaining_bytes_include_the_blobs_that_do_not_fit_into_the_list(node, monkeypatch):
    monkeypatch.setattr(replica_repair, "MISSING_MAX", 6)
    monkeypatch.setattr(repair_estimate, "SAMPLE_SIZE_MAX", 16)
    lost = lose_fragments(node, 28)
    fragment_bytes = len(next(iter(lost.values())))
    node.progress, errors = None, []

    while len(node.fetched_bytes) < len(lost):
        node.clock.now_ms += 1000
        node.repairer.step()
        if node.progress and node.progress.remaining_bytes is not None:
            missing_count = len(lost) - len(node.fetched_bytes)
            errors.append(node.progress.remaining_bytes / fragment_bytes - missing_count)
    node.run()

    assert len(errors) > len(lost)
    assert max(map(abs, errors)) <= 2
    assert node.progress.remaining_bytes == 0


def test_the_remaining_bytes_are_unknown_only_until_the_index_has_caught_up(node):
    lose_fragments(node, 6)
    node.is_current = False
    step_until_repaired(node, 1)
    assert node.progress.remaining_bytes is None

    node.is_current = True
    while node.progress.remaining_bytes is None:
        node.repairer.step()

    assert node.progress.remaining_bytes > 0


def test_writes_from_just_before_a_restart_are_not_reported_as_repaired(node):
    node.run()
    (fragment,) = lose_fragments(node, 1).values()
    node.clock.now_ms += 1000
    node.repairer = node.start()

    node.run(later_s=0)
    assert node.progress.remaining_bytes is None
    assert not node.is_counted

    node.run()
    assert node.is_counted
    assert (node.progress.remaining_bytes, node.fetched_bytes) == (0, [len(fragment)])


@pytest.mark.parametrize("cause", ["lost device", "scrubber"])
def test_a_loss_during_a_repair_is_not_reported_as_repaired(node, monkeypatch, cause):
    lost = lose_fragments(node, 3)
    step_until_repaired(node, 1)
    (blob_id,) = stored(node)
    node.own.delete(blob_id)
    if cause == "scrubber":
        node.repairer.queue_repair(blob_id)
    else:
        monkeypatch.setattr(node.own, "lost_devices", lambda: frozenset({1}))

    for _ in range(50):
        node.repairer.step()
        if node.progress.remaining_bytes == 0 or (node.is_counted and node.missing == (0, 0)):
            break

    assert stored(node).keys() == lost.keys()


def test_the_rate_starts_with_the_first_progress_and_expires_without_progress():
    rate = RecentRate()
    totals = [(0, 0), (50, 0), (52, 200), (54, 200), (55 + RATE_WINDOW_S, 200)]

    assert [rate.update(*each) for each in totals] == [None, None, 100, 50, None]


def test_repair_stops_hedging_while_all_nodes_are_equally_slow():
    coder, clock, requested = coder_for(Profile(4, 2)), FakeClock(), []
    pieces, latency_ms = coder.encode(bytes(4000)), 400

    def source(number):
        def start_read(*_):
            requested.append(number)
            due_ms = clock.now_ms + latency_ms

            def wait(seconds):
                clock.now_ms = max(clock.now_ms, min(due_ms, clock.now_ms + round(seconds * 1000)))
                return pieces[number] if clock.now_ms >= due_ms else None

            return SimpleNamespace(wait=wait)

        return SimpleNamespace(name=f"node-{number}", start_read=start_read)

    hedging, counts = HedgeDelay(clock), []
    for _ in range(3):
        blob_id = new_coded_blob_id(0, 4, 2, SystemRandom())
        sources = map(source, range(5))
        FragmentReader(blob_id, coder, None, len(pieces[0]), sources, hedging=hedging).pieces(0)
        counts.append(len(requested))
        requested.clear()

    assert counts == [5, 4, 4]


def test_repair_asks_no_node_about_an_object_that_was_deleted_within_the_grace_period(
    node, monkeypatch
):
    node.run()
    (blob_id,) = lose_fragments(node, 1)
    node.delete(blob_id.hex())
    asked = []

    def record(local, members, blob_ids, *rest):
        asked.extend(blob_ids)
        return take_census(local, members, blob_ids, *rest)

    monkeypatch.setattr(repair_census, "take_census", record)
    node.run()

    assert asked == []
    assert node.missing == (0, 0)
    assert stored(node) == {}
