"""Evictions, rolling updates, rollbacks and scale-downs on a local Kubernetes.

`make kubernetes-test-all` runs these tests. Each takes a few minutes.
"""

import json
import os
from collections.abc import Callable
from typing import Final

import pytest

from rucket_platform.substrates.helm_releases import CHART
from rucket_platform.wait import wait_until
from tests.deploy.project import REPOSITORY
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.images import SANDBOX_IMAGE
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, write_objects
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]
_ZONE: Final = "topology.kubernetes.io/zone"
PODS: Final = ["store-0", "store-1", "store-2"]


def test_replacing_every_disk_by_eviction_loses_no_object(release: Release) -> None:
    """A node pool with local disks is replaced while repair is slow."""
    release.upgrade("persistence.size=5Gi", "settings.cluster.repair_max_bytes_per_s=65536")
    bodies = {f"object-{number}": os.urandom(64 << 10) for number in range(30)}
    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        for key, body in bodies.items():
            client.put_object(Bucket=BUCKET, Key=key, Body=body)

    ready_while_incomplete = []
    for pod in reversed(PODS):
        _await(lambda pod=pod: release.may_evict(pod), f"permission to evict {pod}")
        assert _incomplete_nodes(release) == []
        before = release.identities()[pod]
        release.kubectl("delete", f"pvc/data-{pod}", "--wait=false")
        _await(lambda pod=pod: release.may_evict(pod, is_dry_run=False), f"the eviction of {pod}")
        _await_successor(release, pod, before)
        release.wait_for(pod, is_ready=True)
        evictable = [each for each in PODS if release.may_evict(each)]
        if _incomplete_nodes(release):
            ready_while_incomplete.append(pod)
            assert evictable == []

    assert ready_while_incomplete, "repair was too fast to reproduce the fault"
    release.check("store-0", bodies)


def test_a_rolling_update_waits_until_the_next_pod_can_stop(release: Release) -> None:
    """The first pod is down, so the second pod must keep running."""
    release.upgrade("persistence.size=5Gi")
    machine = release.get("pod/store-0")["spec"]["nodeName"]
    run("kubectl", "cordon", machine)
    try:
        release.kubectl("delete", "pod/store-0")
        before = release.identities()["store-1"]
        release.kubectl("rollout", "restart", "statefulset/store")

        release.await_warning("RolloutWaiting", "Only 1 of 3 voters would remain")
        release.wait_for("store-1", is_ready=True)
        with release.client_of_service() as client:
            client.create_bucket(Bucket=BUCKET)
            bodies = write_objects(client, "meanwhile", 3)
        assert release.identities()["store-1"] == before
    finally:
        run("kubectl", "uncordon", machine)

    _await_rollout(release)
    assert release.identities()["store-1"] != before
    release.check("store-0", bodies)


def test_a_rollback_drains_nodes_and_a_bare_scale_down_blocks_evictions(release: Release) -> None:
    """The rollback also crosses a change of the volume size."""
    shell = Terminal(REPOSITORY, examples={"storage": release.namespace, "store-rucket": "store"})
    release.share_machines()
    release.upgrade("persistence.size=4Gi")
    release.upgrade("persistence.size=5Gi", "replicaCount=5")
    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "object", 6)

    release.helm("rollback", "store", "--wait", "--timeout=10m")

    assert release.nodes() == PODS
    assert release.get("pvc/data-store-0")["spec"]["resources"]["requests"]["storage"] == "5Gi"
    _await(lambda: release.may_evict("store-1"), "permission to evict")
    release.check("store-2", bodies)

    release.upgrade("persistence.size=4Gi", "replicaCount=5")  # with the retained claims
    _await(lambda: release.may_evict("store-1"), "permission to evict")
    release.kubectl("scale", "statefulset/store", "--replicas=3")

    release.await_warning("NodesWithoutPods", "store-3, store-4 did not leave the cluster")
    _await(lambda: sorted(release.identities()) == PODS, "two pods to end")
    assert [pod for pod in PODS if release.may_evict(pod)] == []
    assert (
        "NodesWithoutPods"
        in shell.type("kubectl -n storage logs deployment/store-rucket-guard").all
    )

    shell.type("kubectl -n storage scale statefulset/store-rucket --replicas=5")
    _await(lambda: release.may_evict("store-1"), "permission to evict")
    release.check("store-4", bodies)


def test_pods_spread_without_zones_and_a_failed_growth_is_undone(
    cluster: Cluster, release: Release
) -> None:
    """Two machines are busy. Later, only one of two new pods finds a volume."""
    release.share_machines()
    zones = {
        node.name: release.get(f"node/{node.name}")["metadata"]["labels"][_ZONE]
        for node in cluster.nodes
    }
    run("kubectl", "label", "nodes", "--all", f"{_ZONE}-")
    try:
        for node in cluster.nodes[:2]:
            busy = {"name": "busy", "image": SANDBOX_IMAGE, "resources": {"requests": {"cpu": 1}}}
            spec = {"nodeName": node.name, "containers": [busy], "terminationGracePeriodSeconds": 0}
            run(
                *("kubectl", "run", f"busy-{node.name}", "-l", "busy=true"),
                *("--image", SANDBOX_IMAGE, "--overrides", json.dumps({"spec": spec})),
            )
        release.upgrade("persistence.size=5Gi")
    finally:
        run("kubectl", "delete", "pods", "-l", "busy=true")
        for name, zone in zones.items():
            run("kubectl", "label", "node", name, f"{_ZONE}={zone}")
    assert len({release.get(f"pod/{pod}")["spec"]["nodeName"] for pod in PODS}) == len(PODS)

    for node in cluster.nodes[1:]:
        run("kubectl", "cordon", node.name)
    try:
        with pytest.raises(AssertionError, match="has been rolled back"):
            release.helm(
                *("upgrade", "store", str(CHART), "--reset-then-reuse-values", "--atomic"),
                *("--set=replicaCount=5", "--timeout=70s"),
            )
    finally:
        run("kubectl", "uncordon", *zones)

    assert release.kubectl("get", "pvc").count("Bound") == len(PODS) + 1
    assert release.nodes() == PODS
    _await(lambda: release.may_evict("store-1"), "permission to evict")


def _incomplete_nodes(release: Release) -> list[str]:
    nodes = release.request("list-nodes")["nodes"]
    return [node["name"] for node in nodes if node["is_counting"] or node["work"][0]]


def _await_successor(release: Release, pod: str, uid: str) -> None:
    _await(lambda: release.identities().get(pod, uid) != uid, f"a successor of {pod}")


def _await_rollout(release: Release) -> None:
    release.kubectl("rollout", "status", "statefulset/store", f"--timeout={WAIT_S_MAX}s")


def _await(condition: Callable[[], bool], what: str) -> None:
    wait_until(condition, timeout_s=WAIT_S_MAX, description=what)
