"""The short test of the chart on a local Kubernetes: `make kubernetes-test`."""

import pytest

from rucket_platform.wait import wait_until
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.release import (
    BUCKET,
    WAIT_S_MAX,
    Release,
    differing,
    steady_writes,
    write_objects,
)

PODS = ("store-0", "store-1", "store-2")


@pytest.mark.timeout(900)
def test_a_power_cut_of_the_leader_loses_nothing(cluster: Cluster, release: Release) -> None:
    """A client writes through it, the others serve meanwhile, and the pod comes back by itself."""
    release.upgrade("persistence.size=5Gi")
    places = {pod: release.get(f"pod/{pod}")["spec"]["nodeName"] for pod in PODS}
    assert len(set(places.values())) == len(PODS)

    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 9)
        leader = _leader(release)
        node = cluster.node(places[leader])
        with steady_writes(client, "during") as written:
            _await_more(written)
            cluster.cut_power(node)
            _await_more(written)
        bodies |= written
        release.wait_for(leader, is_ready=False)
        bodies |= write_objects(client, "meanwhile", 9)
        assert differing(client, bodies) == []

    node.switch_on()
    wait_until(lambda: _has_restarted(release, leader), timeout_s=WAIT_S_MAX, description=leader)
    release.wait_for(leader, is_ready=True)
    with release.client_of_pod(leader) as client:
        assert differing(client, bodies) == []


def _leader(release: Release) -> str:
    found: list[str | None] = []

    def is_known() -> bool:
        found.append(release.request("status")["leader"])
        return bool(found[-1])

    wait_until(is_known, timeout_s=WAIT_S_MAX, description="a leader")
    return str(found[-1])


def _await_more(written: dict[str, bytes]) -> None:
    goal = len(written) + 10
    wait_until(
        lambda: len(written) >= goal, timeout_s=WAIT_S_MAX, description="acknowledged writes"
    )


def _has_restarted(release: Release, pod: str) -> bool:
    """A kubelet that starts may first report a pod as it was before."""
    (server,) = release.get(f"pod/{pod}")["status"]["containerStatuses"]
    return bool(server["restartCount"] and server["ready"])
