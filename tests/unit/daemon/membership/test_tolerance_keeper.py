"""An added disk never lowers the number of nodes or disks that may fail."""

import asyncio
import random
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from rucket.cluster.erasure import Profile
from rucket.cluster.placement import ClusterMap, placement_nodes
from rucket.config.tables.cluster import ClusterSettings
from rucket.daemon.membership import cluster_nodes
from rucket.daemon.membership.tolerance_keeper import ToleranceKeeper
from rucket.model.records import PlacementChoice
from rucket.ports.index import Table
from rucket.ports.replicas import DiskCounts
from rucket.service.admin.capacity import read_cluster_map
from rucket.service.commits import new_commit_id
from rucket.state.commands import ChangeClusterNode, DeclarePlacement
from rucket.state.kept_tolerance import keep_tolerance
from tests.unit.fakes import Node

PREFERRED = Profile(8, 4)


class Cluster:
    """The shared index of a cluster, whose nodes run one after another."""

    def __init__(self, **settings):
        self.node, self.settings = Node(), settings
        self.context = replace(self.node.gateway, cluster=None)

    async def form(self, disk_counts):
        choice = PlacementChoice("replicated", self.settings.get("copies", 3), is_per_disk=True)
        for number, count in enumerate(disk_counts):
            name, commit = f"n{number}", self.context.commits.commit
            row = ChangeClusterNode(b"", name, f"10.0.0.{number}:9002", disk_count=count)
            for command in (row, DeclarePlacement(b"", name, choice)):
                await commit(
                    msgspec.structs.replace(command, commit_id=new_commit_id(self.context))
                )
        return self

    async def run(self, number, disk_count, **settings):
        """Runs a node for a few polls, and returns the cluster's profile and its tolerance."""
        peers = tuple(f"n{n}=10.0.0.{n}:9002" for n in {0, 1, 2, number})
        cluster = ClusterSettings(
            node_id=f"n{number}", peers=peers, secret="x" * 32, **self.settings, **settings
        )
        polls = iter(range(3))

        async def next_poll(*_):
            if next(polls, None) is None:
                raise asyncio.CancelledError

        with pytest.MonkeyPatch.context() as patch, pytest.raises(asyncio.CancelledError):
            patch.setattr(cluster_nodes, "next_change_poll", next_poll)
            patch.setattr("rucket.daemon.membership.disk_reporter._WAIT_S_MAX", 600)
            await cluster_nodes.publish_node_settings(
                self.context,
                self.node.index,
                cluster,
                SimpleNamespace(is_drained=False),
                lambda: DiskCounts(disk_count, disk_count),
            )
        known = cluster_nodes.read_cluster(self.node.index, cluster)
        assert known.policy == self.map().policy
        return self.layout(ClusterMap(placement_nodes(known.nodes), known.policy))

    def map(self):
        with self.node.index.snapshot() as snapshot:
            return read_cluster_map(snapshot)

    def layout(self, cluster_map=None):
        cluster_map = cluster_map or self.map()
        profile = cluster_map.profile_for(PREFERRED)
        return str(profile), cluster_map.tolerance(profile)


async def test_a_second_disk_does_not_make_five_nodes_depend_on_one():
    cluster = await Cluster().form([1] * 5)

    assert await cluster.run(0, 2) == ("3+2", (2, 2))


async def test_the_layout_widens_once_that_is_safe():
    cluster = await Cluster().form([1] * 5)

    layouts = [await cluster.run(number, 2) for number in range(5)]

    assert layouts[-1] == ("6+4", (2, 4))
    assert [tolerance.node_count for _, tolerance in layouts] == [2] * 5


async def test_the_operator_can_accept_a_lower_tolerance():
    cluster = await Cluster().form([1] * 5)
    await cluster.run(0, 2)

    assert await cluster.run(1, 1, accepted_tolerance=1) == ("4+2", (1, 2))


async def test_a_joining_node_with_several_disks_does_not_lower_the_tolerance():
    cluster = await Cluster().form([1] * 4)
    cluster.node.index.put(Table.BLOB_REFERENCES, b"b" * 16, b"\x01")

    assert await cluster.run(4, 2) == ("3+2", (2, 2))


@pytest.mark.parametrize("has_blobs", [False, True], ids=["new", "restored"])
async def test_a_forming_cluster_uses_all_of_its_disks(has_blobs):
    cluster = Cluster()
    if has_blobs:
        cluster.node.index.put(Table.BLOB_REFERENCES, b"b" * 16, b"\x01")

    layouts = [await cluster.run(number, count) for number, count in enumerate([1, 1, 2])]

    assert layouts[-1] == ("2+2", (1, 2))


async def test_disks_that_are_added_at_the_same_time_do_not_lower_the_tolerance():
    cluster = await Cluster(copies=4).form([1] * 3)
    _, before = cluster.layout()

    reports = []
    for row in cluster.map().nodes[:2]:  # Each of these disks alone is harmless.
        settings = ClusterSettings.model_construct(node_id=row.name, copies=4)
        keeper = ToleranceKeeper(cluster.context, cluster.node.index, settings)
        report = ChangeClusterNode(new_commit_id(cluster.context), row.name, disk_count=2)
        await keeper.prepare(report, row)
        reports.append(report)
    for report in reports:
        await cluster.context.commits.commit(report)

    assert cluster.layout()[1].covers(before)


async def test_a_harmless_disk_leads_to_the_layout_of_a_new_cluster():
    cluster = await Cluster().form([1] * 10)

    layouts = [await cluster.run(number, 2) for number in range(2)]

    assert layouts[-1] == (await Cluster().form([2, 2] + [1] * 8)).layout()


async def test_a_cluster_that_gives_up_disks_does_not_fall_back_to_replicas():
    cluster = await Cluster().form([4] * 3)
    choice = PlacementChoice("replicated", 3, is_per_disk=True)
    await cluster.context.commits.commit(keep_tolerance(b"k" * 16, choice, (1, 4)))

    layouts = [await cluster.run(number, 2) for number in range(3)]

    assert layouts[-1] == ("4+2", (1, 2))


@pytest.mark.parametrize("seed", range(6))
async def test_no_sequence_of_added_disks_lowers_the_tolerance(seed):
    source = random.Random(seed)
    counts = [1] * source.randint(3, 9)
    cluster = await Cluster(copies=3 + seed % 2).form(counts)
    _, before = cluster.layout()

    for _ in range(5):
        number = source.randrange(len(counts))
        counts[number] += source.randint(1, 2)
        _, after = await cluster.run(number, counts[number])
        assert after.node_count >= before.node_count, counts
        assert after.disk_count >= before.disk_count, counts
        before = after
