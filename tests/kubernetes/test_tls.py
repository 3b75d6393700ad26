"""Certificates from Secrets, on a local Kubernetes: `make kubernetes-test-all`."""

import ssl
from pathlib import Path

import pytest

from rucket_platform.wait import wait_until
from tests.kubernetes.commands import run
from tests.kubernetes.release import WAIT_S_MAX, Release

PODS = ("store-0", "store-1", "store-2")


@pytest.mark.timeout(1500)
def test_a_certificate_is_renewed_in_place_or_changed_pod_by_pod(
    release: Release, tmp_path: Path
) -> None:
    """A Secret that can't be used stops at the first pod, and the others keep theirs."""
    first = _write_secret(release, "certificate", tmp_path / "first")
    others = ("ingress.enabled=true", "ingress.tls[0].secretName=s3")  # which the API has to take
    release.upgrade("persistence.size=5Gi", "tls.existingSecret=certificate", *others)
    assert "Succeeded" in release.helm("test", "store")
    assert "leader" in release.kubectl("exec", "store-0", "--", "rucket", "cluster", "status")
    wait_until(lambda: release.may_evict("store-0"), timeout_s=WAIT_S_MAX, description="the guard")
    assert [_shown(release, pod) for pod in PODS] == [first] * 3
    pods = release.identities()

    renewed = _write_secret(release, "certificate", tmp_path / "renewed")
    wait_until(
        lambda: all(_shown(release, pod) == renewed for pod in PODS),
        timeout_s=WAIT_S_MAX,
        description="pods to show the renewed certificate",
    )
    assert release.identities() == pods

    _write_secret(release, "wrong", tmp_path / "wrong", key=tmp_path / "first" / "tls.key")
    release.upgrade("persistence.size=5Gi", "tls.existingSecret=wrong", wait=False)
    wait_until(
        lambda: "tls.key" in release.kubectl("get", "pods", "-o=jsonpath={..terminated.message}"),
        timeout_s=WAIT_S_MAX,
        description="the last pod to refuse the key",
    )
    assert [_shown(release, pod) for pod in PODS[:2]] == [renewed] * 2

    right = _write_secret(release, "right", tmp_path / "right")
    release.upgrade("persistence.size=5Gi", "tls.existingSecret=right")
    assert [_shown(release, pod) for pod in PODS] == [right] * 3


@pytest.mark.timeout(1500)
def test_five_pods_enable_tls_and_change_their_ca(release: Release, tmp_path: Path) -> None:
    """The last two pods restart first, and cannot use the admin API of the first three."""
    values = ("persistence.size=5Gi", "replicaCount=5")
    release.share_machines()
    release.upgrade(*values, "tls.enabled=false")
    values += ("tls.enabled=true",)

    for name in ("first", "second"):
        certificate = _write_secret(release, name, tmp_path / name)
        with pytest.raises(AssertionError, match="Upgrade with 5 replicas first"):
            release.upgrade(*values, f"tls.existingSecret={name}", "replicaCount=6")
        release.upgrade(*values, f"tls.existingSecret={name}")
        assert [_shown(release, f"store-{number}") for number in range(5)] == [certificate] * 5

    with pytest.raises(AssertionError, match="also changes the root key"):
        release.upgrade(
            *values, "tls.existingSecret=second", "auth.secretKey=a-new-secret", "replicaCount=6"
        )
    assert len(release.nodes()) == 5


def _write_secret(release: Release, name: str, directory: Path, key: Path | None = None) -> str:
    """Make or replace a Secret with a new certificate that vouches for itself; return that."""
    directory.mkdir()
    certificate, own_key = directory / "tls.crt", directory / "tls.key"
    domain = f"{release.namespace}.svc"
    names = f"subjectAltName=DNS:*.store-headless.{domain}.cluster.local,DNS:store.{domain}"
    run(
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=store"),
        *("-addext", names, "-keyout", own_key, "-out", certificate),
    )
    files = {"tls.crt": certificate, "ca.crt": certificate, "tls.key": key or own_key}
    sources = (f"--from-file={title}={file}" for title, file in files.items())
    made = release.kubectl("create", "secret", "generic", name, *sources, "--dry-run", "-o=json")
    run("kubectl", "apply", "-f", "-", text=made)
    return certificate.read_text()


def _shown(release: Release, pod: str) -> str:
    return ssl.get_server_certificate((release.get(f"pod/{pod}")["status"]["podIP"], 9000))
