"""The calculated layouts, space and work, compared with the server's rules and with the manual."""

import random
from types import SimpleNamespace

import pytest

from loadtests.sizing import storage
from loadtests.sizing.storage import Layout, space_for, work_of
from loadtests.workload import GIB, KIB, MIB, Workload
from rucket.cluster.erasure import parse_profile
from rucket.cluster.placement import ClusterMap, Policy
from rucket.config.tables.cluster import ClusterSettings
from rucket.model.records import ClusterNode
from rucket.service.s3.ingest import fits_inline
from tests.unit.loadtests.sizing.measurements import workload


def default(name):
    return ClusterSettings.model_fields[name].default


@pytest.mark.parametrize("disk_count", [1, 2, 3, 4, 12])
def test_the_coding_is_what_a_new_cluster_selects(disk_count):
    for node_count in range(3, 15):
        nodes = [ClusterNode(f"n{n}", "", disk_count=disk_count) for n in range(node_count)]
        cluster_map = ClusterMap(nodes, Policy(is_nested=True, is_per_disk=True))
        profile = cluster_map.profile_for(parse_profile(default("fragments")))

        expected = profile and (profile.data_count, profile.parity_count)
        assert Layout(node_count, disk_count).coding == expected, node_count


@pytest.mark.parametrize("node_count", [1, 5, 6])
def test_the_size_limits_are_the_servers_defaults(node_count):
    settings = SimpleNamespace(inline_size_bytes_max=None)
    context = SimpleNamespace(settings=settings, node_count=lambda: node_count)
    limit = Layout(node_count, 1).inline_bytes_max

    assert (fits_inline(context, limit), fits_inline(context, limit + 1)) == (True, False)
    assert default("fragments_from_bytes") == storage.CODED_BYTES_MIN
    assert default("copies") == storage.REPLICA_COUNT


def test_the_space_agrees_with_the_example_of_the_planning_guide():
    photo, thumbnail = 3_000_000, 40_000
    load = Workload(sizes=(((photo, photo), 30), ((thumbnail, thumbnail), 250)))

    space = space_for(load, Layout(3, 4), 100e12)

    assert space == pytest.approx((280e6, 65e12, 701e9), rel=0.01)


@pytest.mark.parametrize(("size_bytes", "directory_bytes"), [(KIB, 10_000), (8 * KIB, 54_000)])
def test_every_node_stores_all_inline_objects(size_bytes, directory_bytes):
    space = space_for(workload(size_bytes, get=1), Layout(5, 1), 1e9 * size_bytes)

    assert space == pytest.approx((1e9, 0, 1e9 * directory_bytes + GIB), rel=0.07)


def test_a_size_range_needs_the_space_of_its_objects():
    rng, layout, (low, high) = random.Random(1), Layout(6, 2), (0, 2 * MIB)
    sizes = [rng.randint(low, high) for _ in range(3000)]

    each = sum(space_for(workload(n, get=1), layout, n).data_bytes for n in sizes)
    together = space_for(Workload(sizes=(((low, high), 1),)), layout, sum(sizes)).data_bytes

    assert together == pytest.approx(each, rel=0.03)


def test_reads_travel_only_if_some_nodes_lack_a_replica():
    load = workload(100_000, get=1)

    assert [work_of(load, Layout(n, 1)).peer_bytes for n in (1, 3, 6)] == [0, 0, 50_000]


def test_each_step_of_a_multipart_upload_is_a_request():
    load = Workload(sizes=(((10 * MIB, 10 * MIB), 1),), mix=(("put", 1),), part_size=5 * MIB)

    assert work_of(load, Layout(3, 4)).written_bytes == pytest.approx(1.5 * 10 * MIB / 4)
