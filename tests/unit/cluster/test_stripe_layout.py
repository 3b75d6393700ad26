"""A cluster that has fewer nodes than it had bears the loss of as many as one that always had."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from typing import TYPE_CHECKING

import msgspec
import pytest

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.cluster.erasure import Profile
from rucket.cluster.members import Members
from rucket.cluster.placement import Policy, Rule
from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.model.names import BlobId
from rucket.model.records import ClusterNode, Content, Extent
from rucket.ports.replicas import DiskUsage
from rucket.runtime.system import SystemRandom
from rucket.state.commands import PutObject
from rucket.state.rows import find_object_with_content
from rucket.store.blobs.blob_ids import coding_of, new_coded_blob_id
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, read, running_cluster, write
from tests.unit.cluster.reencoding import refit
from tests.unit.fakes import FakeClock
from tests.unit.state.applied_log import AppliedLog, metadata

if TYPE_CHECKING:
    from pathlib import Path

    from tests.unit.cluster.loopback_cluster import Cluster

MIB = 1024 * 1024


def _put(made: Cluster, log: AppliedLog, data: bytes) -> BlobId:
    blob_id = write(made.blobs[0], data)
    content = Content(extents=(Extent(blob_id, len(data)),))
    log.committed(PutObject(log.new_id(), 1, "key", metadata(), content))
    return blob_id


def _blob_of(log: AppliedLog) -> BlobId:
    found = find_object_with_content(log.index, 1, "key")
    assert found is not None
    (extent,) = found[1].extents
    return BlobId(extent.blob_id)


@pytest.mark.parametrize(("left_count", "coding"), [(4, (2, 2)), (3, None)])
def test_after_nodes_have_gone_any_two_others_may_be_lost(
    tmp_path: Path, left_count: int, coding: tuple[int, int] | None
) -> None:
    """In fewer fragments, or in copies where there are too few nodes for those."""
    data = random.Random(1).randbytes(5 * MIB + 3)
    with running_cluster(tmp_path, 5, Redundancy(level=DurabilityLevel.DURABLE)) as made:
        log = AppliedLog()
        log.make_bucket()
        before = _put(made, log, data)
        assert coding_of(before) == (3, 2)
        assert refit(made, log) == [0]

        made.set_nodes([node.name for node in made.nodes[:left_count]])
        for node in made.nodes[left_count:]:
            node.stop()
        assert refit(made, log) == [1, 0, 0]

        blob_id = _blob_of(log)
        assert coding_of(blob_id) == coding
        for lost in itertools.combinations(range(left_count), 2):
            reader = min({*range(left_count)} - {*lost})
            for number in lost:
                made.nodes[number].stop()
            assert read(made.blobs[reader], blob_id) == data
            for number in lost:
                made.nodes[number].start()
            for clients in made.clients[:left_count]:
                for client in clients:
                    client.liveness.probe()


@pytest.mark.parametrize("node_count", range(6, 16))
def test_the_loss_of_a_zone_is_tolerated_again_after_a_node_is_out(node_count: int) -> None:
    """A blob is re-encoded exactly if it would otherwise be at risk."""
    members, policy = (
        Members("node-0", lambda node: node),
        Policy(Rule.ZONE_AWARE, 3, is_nested=True),
    )
    for out in range(3):
        nodes = [ClusterNode(f"node-{n}", "", f"zone={'abc'[n % 3]}") for n in range(node_count)]
        members.update(nodes, policy)
        profile = members.map.profile_for(Profile(8, 4))
        blob_id = new_coded_blob_id(0, *profile, SystemRandom())
        nodes[out] = msgspec.structs.replace(nodes[out], is_out=True)
        members.update(nodes, policy)

        holders = members.map.fragment_holders(blob_id, profile.fragment_count)
        by_zone = Counter(int(name[5:]) % 3 for name in holders if name)
        is_at_risk = by_zone.total() - max(by_zone.values()) < profile.data_count
        assert StripeLayoutCheck(None, members).is_too_wide(blob_id) == is_at_risk


@pytest.mark.parametrize("narrow_count", [3, 4])
def test_blobs_are_widened_when_the_nodes_are_back(tmp_path: Path, narrow_count: int) -> None:
    """Widening waits for its delay, for all nodes, for free space and for a paused rebalance."""
    data = random.Random(2).randbytes(MIB + 3)
    redundancy = Redundancy(level=DurabilityLevel.DURABLE)
    with running_cluster(tmp_path, 5, redundancy) as made:
        names, members = [node.name for node in made.nodes], made.members[0]
        log, clock, rooms = AppliedLog(), FakeClock(), [DiskUsage(0, 100)]
        log.make_bucket()
        made.set_nodes(names[:narrow_count])
        narrow = _put(made, log, data)
        made.set_nodes(names)
        widening = WideningPolicy(members, redundancy, clock, 600, lambda: rooms[0])

        def is_widened(later_s: int) -> bool:
            clock.now_ms += later_s * 1000
            refit(made, log, widening=widening)
            return _blob_of(log) != narrow

        assert not is_widened(599)
        made.nodes[4].stop()
        made.clients[0][3].liveness.probe()
        assert not is_widened(600)
        made.nodes[4].start()
        made.clients[0][3].liveness.probe()
        assert not is_widened(599)
        members.is_rebalancing_enabled = False
        assert not is_widened(1)
        members.is_rebalancing_enabled, rooms[0] = True, DiskUsage(90, 100)
        assert not is_widened(0)
        rooms[0] = DiskUsage(0, 100)

        assert is_widened(0)
        assert coding_of(_blob_of(log)) == (3, 2)
        assert read(made.blobs[1], _blob_of(log)) == data


def test_a_blob_is_as_safe_as_another_when_as_many_nodes_may_be_lost(tmp_path: Path) -> None:
    """In fragments or copies; more than all its own are not asked for."""
    with running_cluster(tmp_path, 5) as made:
        fit, own = StripeLayoutCheck(made.nodes[0].own, made.members[0]), made.nodes[0].own
        coded, other = write(made.blobs[0], bytes(MIB)), write(made.blobs[0], bytes(MIB))
        copied = write(made.blobs[0], b"small")
        for pair in ((coded, other), (other, coded), (copied, coded), (coded, copied)):
            wait_until(lambda pair=pair: fit.is_as_safe(*pair), timeout_s=WAIT_S_MAX)

        own.delete(coded)
        assert not fit.is_as_safe(coded, other)
        assert not fit.is_as_safe(coded, copied)
        own.delete(copied)
        assert not fit.is_as_safe(coded, copied), "only a blob at risk gets an incomplete copy"

        fit.is_at_risk = lambda _: True
        assert fit.is_as_safe(coded, copied)
        assert not fit.is_as_safe(copied, other)

        # A node that is down may still hold a fragment of the old blob.
        own.delete(other)
        assert fit.is_as_safe(coded, other)
        made.nodes[4].stop()
        made.clients[0][3].liveness.probe()
        assert not fit.is_as_safe(coded, other)
