"""A cluster and two regions are upgraded from the previous release under load."""

from contextlib import ExitStack

import pytest

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.functional.previous_release import (
    VERSION_BEFORE,
    Writer,
    await_version_before,
    check_objects,
    run_release,
    unpack_release,
)
from tests.support.client_load import under_load, unreadable
from tests.support.clients import client_of
from tests.support.cluster import NAMES, Cluster
from tests.support.polling import wait_until
from tests.support.regions import Regions


@pytest.fixture
def previous_release(tmp_path):
    (source := tmp_path / "released").mkdir()
    unpack_release(source)
    return source


def _upgrade(server):
    server.stop()
    run_release(server, None)
    server.start()


def _await_more_writes(load):
    count = len(load.keys)
    wait_until(lambda: len(load.keys) > count + 5, lambda: f"more writes: {load.failures}")


def test_no_request_fails_while_a_cluster_is_upgraded(tmp_path, previous_release):
    cluster = Cluster(tmp_path)
    for server in cluster.servers.values():
        run_release(server, previous_release)

    def versions():
        return {cluster.view(name)["cluster_version"] for name in NAMES}

    with ExitStack() as stack:
        cluster.start(stack)
        await_version_before(cluster)
        clients = [cluster.client(name, attempts=3) for name in NAMES]
        for bucket in ("shared", "read"):
            clients[0].create_bucket(Bucket=bucket)

        with Writer(cluster) as writer, under_load(clients, "read", "key") as load:
            for name in NAMES:
                _await_more_writes(load)
                assert versions() == {VERSION_BEFORE}
                _upgrade(cluster.servers[name])
                wait_until(lambda name=name: cluster.view(name)["is_ready"], f"{name} follows")
            wait_until(lambda: versions() == {NEWEST_CLUSTER_VERSION}, "the upgrade is finalized")
            _await_more_writes(load)

        assert writer.failed == load.failures == []
        assert writer.deleted
        check_objects(cluster, writer.kept)
        assert unreadable(clients[0], "read", load.keys) == []


def test_no_request_fails_while_two_regions_are_upgraded(tmp_path, previous_release):
    """Clients fail over to the other region, because each region is a single server."""
    regions = Regions(tmp_path)
    for server in regions.servers.values():
        run_release(server, previous_release)

    with ExitStack() as stack:
        regions.start(stack)
        clients = [client_of(server, attempts=1) for server in regions.servers.values()]
        clients[0].create_bucket(Bucket="shared")
        wait_until(lambda: clients[1].list_buckets()["Buckets"], "the bucket arrives")

        def await_replication(keys):
            wait_until(
                lambda: not any(unreadable(client, "shared", keys) for client in clients),
                "both regions have the objects",
            )

        with under_load(clients, "shared", "key") as load:
            for server in regions.servers.values():
                _await_more_writes(load)
                await_replication(list(load.keys))
                _upgrade(server)
            for server in regions.servers.values():
                wait_until(
                    lambda server=server: "rucket_upgrade_unfinished 0.0" in server.metrics(),
                    "the upgrade is finalized",
                )
            _await_more_writes(load)

        assert load.failures == []
        assert load.failovers
        await_replication(load.keys)
        regions.await_same("shared")
