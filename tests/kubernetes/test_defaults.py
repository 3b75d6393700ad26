"""A release of chart 0.7.0 moves to TLS and private metrics: `make kubernetes-test-all`."""

import base64
import socket
import ssl
import subprocess
from pathlib import Path

import httpx
import pytest

from rucket_platform.substrates.helm_releases import CHART
from rucket_platform.wait import wait_until
from tests.kubernetes.commands import run
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, write_objects
from tests.support.paths import REPOSITORY

_RELEASED = "8492525"
_OWN_POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all}
spec: {podSelector: {}, policyTypes: [Ingress]}
"""


@pytest.mark.timeout(900)
def test_a_released_installation_moves_to_the_safe_defaults(
    release: Release, tmp_path: Path
) -> None:
    archive = ["git", "-C", REPOSITORY, "archive", f"{_RELEASED}:infra/charts/rucket"]
    subprocess.run(["tar", "-xC", tmp_path], input=subprocess.check_output(archive), check=True)
    options = (*release.options, "--set=persistence.size=5Gi")
    release.helm("install", "store", str(tmp_path), *options, "--wait", "--timeout=5m")
    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 3)

    def upgrade(*values: str) -> str:
        reuse = ("upgrade", "store", str(CHART), "--reset-then-reuse-values", "--wait")
        return release.helm(*reuse, "--timeout=6m", *(f"--set={each}" for each in values))

    with pytest.raises(AssertionError, match=r"serves plain HTTP.*Set tls\.enabled=true"):
        upgrade()
    run("kubectl", "-n", release.namespace, "create", "-f-", text=_OWN_POLICY)
    with pytest.raises(AssertionError, match="NetworkPolicy deny-all may restrict"):
        upgrade("tls.enabled=true")
    release.kubectl("delete", "networkpolicy/deny-all")

    notes = upgrade("tls.enabled=true")

    release.check("store-0", bodies)
    assert "Succeeded" in release.helm("test", "store")
    wait_until(lambda: release.may_evict("store-0"), timeout_s=WAIT_S_MAX, description="the guard")
    address = release.get("pod/store-0")["status"]["podIP"]
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((address, 9001), timeout=10)
    generated, pods = release.get("secret/store-generated-tls")["data"], release.identities()
    (save_ca,) = (line for line in notes.splitlines() if "ca\\.crt" in line)
    run("bash", "-c", f"cd {tmp_path} && {save_ca}")
    assert (tmp_path / "store-ca.crt").read_bytes() == base64.b64decode(generated["ca.crt"])

    upgrade()
    assert release.get("secret/store-generated-tls")["data"] == generated
    assert release.identities() == pods

    service = release.get("service/store")["spec"]["clusterIP"]
    upgrade(f"tls.names={{{service}}}", "networkPolicy.metricsFrom[0].ipBlock.cidr=10.0.0.0/8")
    trusted = ssl.create_default_context(cafile=tmp_path / "store-ca.crt")
    assert httpx.get(f"https://{service}/minio/health/ready", verify=trusted).is_success
    address = release.get("pod/store-2")["status"]["podIP"]
    assert "rucket_" in httpx.get(f"http://{address}:9001/metrics", timeout=60).text


@pytest.mark.timeout(600)
def test_pods_that_share_a_machine_are_not_restarted_into_pending(release: Release) -> None:
    values = ("persistence.size=5Gi", "replicaCount=4")
    release.upgrade(*values, "podAntiAffinity=soft", wait=False)
    release.kubectl("wait", "pod/store-3", "--for=create", f"--timeout={WAIT_S_MAX}s")
    scheduled = ("--for=condition=PodScheduled", f"--timeout={WAIT_S_MAX}s")
    release.kubectl("wait", *(f"pod/store-{number}" for number in range(4)), *scheduled)

    with pytest.raises(AssertionError, match="both run on Kubernetes node"):
        release.upgrade(*values)
