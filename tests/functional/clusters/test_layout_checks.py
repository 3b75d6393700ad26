"""The dry run, the tolerated failures and the checks of devices, on three servers with 12 disks."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.support.cluster import QUICK_REBALANCING, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

MIB = 1 << 20
EXHAUSTED = "\nrucket_cluster_redundancy_exhausted 1"
TIMERS = QUICK_REBALANCING | {
    "rucket.cluster.blobs.repair_log_tail.IN_FLIGHT_GRACE_MS": 1000,
    "rucket.daemon.telemetry.monitor.INTERVAL_S": 1.0,
    "rucket.daemon.telemetry.tolerance_watch.INTERVAL_S": 1.0,
}


def _cluster(directory: Path) -> Cluster:
    cluster = Cluster(directory, timers=TIMERS)
    for name, server in cluster.servers.items():
        disks = [directory / f"{name}-{number}" for number in range(4)]
        for disk in disks:
            disk.mkdir()
        server.config["storage"] |= {
            "devices": [{"path": str(disk)} for disk in disks],
            "assume_separate_disks": True,
        }
        server.config["cluster"] |= {"fragments_per": "node", "out_after_s": 2}
    return cluster


def _text(cluster: Cluster, *words: str) -> str:
    environment = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    ran = run_rucket(*words, "-e", cluster.servers["one"].endpoint, environment=environment)
    print("$ rucket", *words, f"\n{ran.stdout}{ran.stderr}")
    return " ".join((ran.stdout + ran.stderr).split())


def _verdict(cluster: Cluster, *words: str) -> dict[str, Any]:
    verdict: dict[str, Any] = json.loads(cluster._run("one", *words).stdout)
    return verdict


def _await_margin(cluster: Cluster, nodes: int, disks: int) -> None:
    def has_margin() -> bool:
        tolerance = cluster.request("one", "list-nodes")["tolerance"]
        margin = {"nodes": nodes, "disks": disks}
        return not tolerance["unverified_nodes"] and tolerance["erasure_coded"] == margin

    wait_until(has_margin, f"erasure-coded objects survive {nodes} nodes or {disks} disks")


def _leader_metrics(cluster: Cluster) -> str:
    return cluster.servers[cluster.leader("one")].metrics()


def test_an_operator_previews_a_conversion_follows_it_and_checks_disks(tmp_path: Path) -> None:
    cluster = _cluster(tmp_path)
    with ExitStack() as stack:
        cluster.start(stack)
        client = cluster.client("one")
        client.create_bucket(Bucket="data")
        for key, size_bytes in ("large", 8 * MIB), ("small", MIB // 2):
            client.put_object(Bucket="data", Key=key, Body=os.urandom(size_bytes))

        def preview() -> dict[str, Any]:
            return cluster.request("one", "layout", "--fragments-per", "disk")

        wait_until(
            lambda: cluster.view("one")["cluster_version"] == NEWEST_CLUSTER_VERSION,
            "the new cluster has activated its version",
        )
        # The nodes may not have stored their disk counts yet, but no default may replace them.
        plan = wait_until(
            lambda: (found := preview())["after"]["usable"] and found, "all nodes respond"
        )
        assert plan["after"]["large_objects"] == "8+4"
        assert (plan["pending_bytes"], plan["stored_change_bytes"]) == (8 * MIB, -12 * MIB)
        before, after = (plan[each]["usable"]["total_bytes"] for each in ("before", "after"))
        assert after == pytest.approx(2 * before, rel=0.01)
        text = _text(cluster, "cluster", "layout", "--fragments-per", "disk")
        assert "large objects survive 2 nodes or 2 data disks 1 node or 4 data disks" in text
        assert 'Set `cluster.fragments_per = "disk"` on one, three, two.' in text

        for name, server in cluster.servers.items():
            server.stop()
            server.config["cluster"]["fragments_per"] = "disk"
            server.start()
            if name == "one":
                wait_until(
                    lambda: '"disk"` on three, two.' in _text(cluster, "cluster", "layout"),
                    "only two nodes lack the setting",
                )
        wait_until(
            lambda: "All objects have this layout" in _text(cluster, "cluster", "layout"),
            "the conversion is complete",
        )
        _await_margin(cluster, 1, 4)
        assert "can lose 1 more node or 2 more data disks" in _text(cluster, "admin", "status")

        assert _verdict(cluster, "ok-to-stop", "two")["is_safe"]
        assert "repair cannot change" in _text(cluster, "cluster", "safe-to-destroy", "two")
        assert "It is safe to destroy two:" in _text(
            cluster, "cluster", "safe-to-destroy", f"two:{tmp_path}/two-1"
        )
        assert not _verdict(cluster, "ok-to-stop", "two", "three:1")["is_safe"]
        assert not _verdict(cluster, "ok-to-stop", "one:1", "two:1", "three:1")["is_safe"]

        (tmp_path / "three-0").rename(tmp_path / "unmounted")
        _await_margin(cluster, 0, 3)
        assert "NOT OK to stop two" in _text(cluster, "cluster", "ok-to-stop", "two")
        assert _verdict(cluster, "ok-to-stop", "three")["is_safe"]
        assert _verdict(cluster, "safe-to-destroy", f"three:{tmp_path}/three-0")["is_safe"]
        assert EXHAUSTED not in _leader_metrics(cluster)

        cluster.servers["three"].stop()
        wait_until(
            lambda: EXHAUSTED in _leader_metrics(cluster),
            "the leader reports that no disk can be lost",
        )
        assert "0 more nodes or 0 more data disks" in _text(cluster, "cluster", "list-nodes")
