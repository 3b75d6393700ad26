"""The faults of `chaos` are real, on a local Kubernetes: `make kubernetes-test-all`."""

import os

import pytest

from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import FaultError
from rucket_platform.faults.pods import BreakablePod, PodFault
from rucket_platform.substrates.pods import Pods
from rucket_platform.wait import wait_until
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.release import WAIT_S_MAX, Release


@pytest.mark.timeout(900)
def test_a_fault_takes_effect_and_is_taken_back(cluster: Cluster, release: Release) -> None:
    """A scenario would hold, too, if its fault did nothing."""
    release.upgrade("persistence.size=5Gi", "replicaCount=1", "tls.enabled=false")
    pod = BreakablePod(Pods("store", release.namespace), "store-0", keeps_data=False)
    found = release.get("pod/store-0")
    node = cluster.node(found["spec"]["nodeName"])
    volume = release.get("pvc/data-store-0")["spec"]["volumeName"]

    def is_ready() -> bool:
        return probe(f"http://{found['status']['podIP']}:9000", timeout_s=5.0) is Health.READY

    def free_bytes() -> int:
        disk = os.statvfs(node.files_of(volume))
        return disk.f_bavail * disk.f_frsize

    run("kubectl", "label", "namespace", release.namespace, "pod-security.kubernetes.io/enforce-")
    for fault in (PodFault.FREEZE, PodFault.CUT_OFF):
        with pod.inject_fault(fault):
            assert not is_ready()
        wait_until(
            is_ready, timeout_s=WAIT_S_MAX, description=f"the pod that was {fault} to answer"
        )
    with pod.inject_fault(PodFault.FILL):
        assert free_bytes() < 1 << 20
    wait_until(
        lambda: free_bytes() > 1 << 30, timeout_s=WAIT_S_MAX, description="room on the volume"
    )

    node.enlarge_disk(volume, 20 << 30)
    with (
        pytest.raises(FaultError, match="other pods may share it"),
        pod.inject_fault(PodFault.FILL),
    ):
        pytest.fail("a file system far larger than its claim was filled")
    for fault in (PodFault.KILL, PodFault.DELETE):
        before = release.identities()
        with pod.inject_fault(fault):
            pass
        assert release.identities() != before
