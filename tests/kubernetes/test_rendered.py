"""Manifests that are rendered without access to Kubernetes, as Argo CD renders them."""

import base64

import pytest

from rucket_platform.substrates.helm_releases import CHART
from tests.kubernetes.commands import run
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, write_objects

pytestmark = pytest.mark.timeout(900)


def test_a_second_rendering_keeps_the_generated_secrets(release: Release) -> None:
    _apply(release)
    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 3)
    generated = release.get("secret/store")["data"]

    _apply(release, "hooks.resources.requests.cpu=10m")  # This value creates a second job.
    release.kubectl("delete", "pod/store-2")

    _await_pods(release)
    assert release.get("secret/store")["data"] == generated
    release.check("store-2", bodies)


def test_the_cluster_secret_of_an_installed_release_is_never_replaced(release: Release) -> None:
    release.upgrade("persistence.size=5Gi")
    generated, pods = release.get("secret/store")["data"], release.identities()

    _apply(release)
    assert (release.get("secret/store")["data"], release.identities()) == (generated, pods)

    release.kubectl("delete", "secret/store")
    with pytest.raises(AssertionError, match="has no cluster_secret") as refusal:
        release.upgrade("persistence.size=5Gi")
    advice = str(refusal.value).partition("from a running pod: ")[2].splitlines()[0]
    secret = run("bash", "-c", advice).strip()
    assert secret == base64.b64decode(generated["cluster_secret"]).decode()


def _apply(release: Release, *values: str) -> None:
    options = (*release.options, *(f"--set={each}" for each in ("persistence.size=5Gi", *values)))
    manifest = release.helm("template", "store", str(CHART), "--no-hooks", *options)
    run("kubectl", "-n", release.namespace, "apply", "-f", "-", text=manifest)
    release.kubectl("wait", "jobs", "--all", "--for=condition=Complete", f"--timeout={WAIT_S_MAX}s")
    _await_pods(release)


def _await_pods(release: Release) -> None:
    release.kubectl("rollout", "status", "statefulset/store", f"--timeout={WAIT_S_MAX}s")
