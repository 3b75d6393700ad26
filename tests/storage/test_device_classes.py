"""Replicas reach a device of their storage class, whichever numbers the nodes' devices have."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any

import pytest

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.state.rows import cluster_nodes
from rucket.store.index.sqlite_index import SqliteIndexReader
from tests.support.cluster import NAMES, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.server import RucketProcess

pytestmark = pytest.mark.slow

PROBLEM = "RucketDeviceNumbersDiffer"
SIZES = (200_000, 2_000_000)  # A packed blob with replicas, and an erasure-coded blob.


def configure(server: RucketProcess, *names: str, draining: tuple[str, ...] = ()) -> None:
    """Lists devices. Those whose names start with `cold` are dedicated to GLACIER_IR."""
    devices = [
        {
            "path": str(server.directory / "devices" / name),
            "storage_classes": ["GLACIER_IR"] if name.startswith("cold") else [],
            "draining": name in draining,
        }
        for name in names
    ]
    server.config["storage"] = {**server.config["storage"], "devices": devices}


def restart(server: RucketProcess, *names: str, draining: tuple[str, ...] = ()) -> None:
    server.stop()
    configure(server, *names, draining=draining)
    server.start()


def conflicts(server: RucketProcess) -> list[dict[str, Any]]:
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    ran = run_rucket("admin", "status", "-f", "json", "-e", server.endpoint, environment=keys)
    return [each for each in json.loads(ran.stdout)["problems"] if each["name"] == PROBLEM]


def kinds_with(server: RucketProcess, marker: bytes) -> set[str]:
    """Returns the kinds of the node's devices, `cold` or `fast`, that have a file with `marker`."""
    root = server.directory / "devices"

    def has_marker(path: Path) -> bool:
        try:
            with path.open("rb") as file:
                return marker in file.read(8 << 20)
        except OSError:
            return False

    return {path.relative_to(root).parts[0][:4] for path in root.rglob("*") if has_marker(path)}


def store_everywhere(cluster: Cluster, stored: dict[str, bytes]) -> list[str]:
    """Writes each kind of blob through each node, and returns those on the wrong device."""
    misplaced = []
    for name in NAMES:
        client = cluster.client(name)
        for storage_class, kind in (("STANDARD", "fast"), ("GLACIER_IR", "cold")):
            for size_bytes in SIZES:
                marker = os.urandom(16)
                key = marker.hex()
                body = stored[key] = marker * (size_bytes // len(marker))
                client.put_object(Bucket="bucket", Key=key, Body=body, StorageClass=storage_class)
                cluster.await_stored(name, "bucket", key)
                found = [kinds_with(server, marker) for server in cluster.servers.values()]
                assert sum(map(bool, found)) >= 2  # A parity fragment lacks the marker.
                if set().union(*found) != {kind}:
                    misplaced.append(f"{size_bytes} bytes of {storage_class} from {name}: {found}")
    return misplaced


def assert_readable(cluster: Cluster, stored: dict[str, bytes]) -> None:
    for client in map(cluster.client, NAMES):
        for key, body in stored.items():
            assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == body


def await_report(cluster: Cluster, count: int) -> None:
    """Returns once each node's index lists `count` devices in the whole cluster."""

    def reported_count(server: RucketProcess) -> int:
        path = DataDirectory(str(server.data_dir), OsDisk()).index
        with closing(SqliteIndexReader(path, is_read_only=True)) as index:
            return sum(len(node.devices) for node in index.read(cluster_nodes))

    servers = cluster.servers.values()
    wait_until(lambda: {*map(reported_count, servers)} == {count}, "all devices are reported")


def test_running_nodes_may_add_devices_in_any_order(tmp_path: Path) -> None:
    cluster, stored = Cluster(tmp_path), dict[str, bytes]()
    one, two, three = cluster.servers.values()
    configure(one, "fast")
    configure(two, "fast")
    configure(three, "fast", "fast2")
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="bucket")
        await_report(cluster, 4)
        restart(one, "fast", "cold", "fast2")
        await_report(cluster, 6)
        two.kill()
        configure(two, "fast", "fast2", "fast3", "cold")
        two.start()
        await_report(cluster, 9)
        restart(three, "fast", "fast2", "cold")
        await_report(cluster, 10)

        wait_until(lambda: not store_everywhere(cluster, stored), "blobs reach their class")

        assert conflicts(one) == []
        assert_readable(cluster, stored)


def test_conflict_of_new_nodes_is_reported_and_its_remedy_works(tmp_path: Path) -> None:
    cluster, stored = Cluster(tmp_path), dict[str, bytes]()
    one, two, three = cluster.servers.values()
    configure(one, "fast", "cold")
    configure(two, "fast", "cold")
    configure(three, "cold", "fast")
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="bucket")
        assert store_everywhere(cluster, stored)
        await_report(cluster, 6)
        assert [each["description"].split(". ")[0] for each in conflicts(one)] == [
            "Device 1 stores GLACIER_IR on three, but unlisted classes on one, two",
            "Device 2 stores unlisted classes on three, but GLACIER_IR on one, two",
        ]

        restart(three, "cold", "fast", "cold2", "fast2", draining=("cold", "fast"))

        wait_until(lambda: not conflicts(one), "the conflict is resolved")
        await_report(cluster, 8)
        registry = three.data_dir / "devices.json"
        wait_until(lambda: registry.read_text().count('"drained"') == 2, "the drains end")
        restart(three, "cold2", "fast2")
        wait_until(lambda: not store_everywhere(cluster, stored), "blobs reach their class")
        assert_readable(cluster, stored)
