"""Three real nodes with four disks each."""

import os
import shutil
from contextlib import ExitStack

import pytest

from tests.support.cluster import NAMES, QUICK_REBALANCING, Cluster, destroy_disk
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow

BODIES = {f"key-{n}": os.urandom(size) for n, size in enumerate((1 << 20, 3_000_001, 9 << 20))}


def cluster_in(directory, **settings):
    cluster = Cluster(directory, timers=QUICK_REBALANCING)
    for name, server in cluster.servers.items():
        disks = [directory / f"{name}-disk-{number}" for number in range(4)]
        for disk in disks:
            disk.mkdir()
        devices = [{"path": str(disk)} for disk in disks]
        server.config["storage"] |= {"devices": devices, "assume_separate_disks": True}
        server.config["cluster"] |= settings
    return cluster


def layouts(cluster):
    located = (cluster.request(NAMES[0], "locate", "kept", key)["blobs"] for key in BODIES)
    return {blob["kept_as"] for blobs in located for blob in blobs}


def write_all(cluster):
    for key, body in BODIES.items():
        cluster.client(NAMES[0]).put_object(Bucket="kept", Key=key, Body=body)


def check_all(cluster, name):
    client = cluster.client(name)
    for key, body in BODIES.items():
        assert client.get_object(Bucket="kept", Key=key)["Body"].read() == body
        part = client.get_object(Bucket="kept", Key=key, Range="bytes=400000-700000")
        assert part["Body"].read() == body[400_000:700_001]


def fragment_counts(directory):
    return {len(list(disk.rglob("b3" + "?" * 30))) for disk in directory.glob("*-disk-*")}


def test_a_new_cluster_survives_a_node_or_four_disks(tmp_path):
    cluster = cluster_in(tmp_path)
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client(NAMES[0]).create_bucket(Bucket="kept")
        wait_until(lambda: write_all(cluster) or layouts(cluster) == {"8+4"}, "8+4 is used")
        wait_until(lambda: fragment_counts(tmp_path) == {len(BODIES)}, "garbage is collected")

        cluster.servers[NAMES[2]].kill()
        check_all(cluster, NAMES[0])
        cluster.servers[NAMES[2]].start()

        for name, number in (NAMES[0], 0), (NAMES[0], 1), (NAMES[1], 2), (NAMES[2], 3):
            destroy_disk(tmp_path / f"{name}-disk-{number}")
        for name in NAMES:
            check_all(cluster, name)
        write_all(cluster)
        check_all(cluster, NAMES[1])


def test_a_node_rejoins_with_devices_that_hold_only_fragments_and_no_owner_record(tmp_path):
    cluster = cluster_in(tmp_path)
    server = cluster.servers[NAMES[1]]
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client(NAMES[0]).create_bucket(Bucket="kept")
        wait_until(lambda: write_all(cluster) or layouts(cluster) == {"8+4"}, "8+4 is used")
        wait_until(lambda: fragment_counts(tmp_path) == {len(BODIES)}, "garbage is collected")
        server.stop()
        shutil.rmtree(server.data_dir)
        for path in tmp_path.glob(f"{NAMES[1]}-disk-*/owner.json"):
            path.unlink()

        server.start()

        cluster.await_stored(NAMES[0], "kept", next(iter(BODIES)))
        assert "knows none of its blobs" not in server.log_tail(200)


def test_an_existing_cluster_converts_on_request_and_back(tmp_path):
    cluster = cluster_in(tmp_path, fragments_per="node", out_after_s=5.0)

    def restart_with(value):
        for name, server in cluster.servers.items():
            server.config["cluster"]["fragments_per"] = value
            server.kill()
            server.start()
            check_all(cluster, name)

    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client(NAMES[0]).create_bucket(Bucket="kept")
        write_all(cluster)
        assert layouts(cluster) == {"copies"}

        restart_with("disk")
        wait_until(lambda: layouts(cluster) == {"8+4"}, "the objects are converted")
        restart_with("node")
        wait_until(lambda: layouts(cluster) == {"copies"}, "the objects are converted back")

        check_all(cluster, NAMES[2])
        wait_until(lambda: fragment_counts(tmp_path) == {0}, "the fragments are collected")
