"""Peer keys of pods, from a Secret."""

import json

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

KEY = "fedcba9876543210" * 2


@pytest.mark.timeout(1200)
def test_the_peer_key_is_rotated_while_a_client_writes(cluster: Cluster, release: Release) -> None:
    """No write fails in the three steps; afterwards a pod with the secret alone is refused."""
    del cluster  # the client needs the local one
    release.kubectl("create", "secret", "generic", "peer-keys", '--from-literal=cluster=["none"]')
    release.upgrade(
        "persistence.size=5Gi",
        "extraEnv[0].name=RUCKET__CLUSTER__PEER_KEYS",
        "extraEnv[0].valueFrom.secretKeyRef.name=peer-keys",
        "extraEnv[0].valueFrom.secretKeyRef.key=cluster",
    )

    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 3)
        with steady_writes(client, "during") as written:
            for keys in (["none", KEY], [KEY, "none"], [KEY]):
                _store(release, keys)
                release.kubectl("rollout", "restart", "statefulset/store")
                release.kubectl(
                    "rollout", "status", "statefulset/store", f"--timeout={WAIT_S_MAX}s"
                )
        assert "peer key" not in release.kubectl("logs", "store-0", "-c", "rucket")
        _store(release, ["none"])
        release.kubectl("delete", "pod", "store-2")

        wait_until(
            lambda: "peer key" in release.kubectl("logs", "store-0", "-c", "rucket"),
            timeout_s=WAIT_S_MAX,
            description="store-2 to be refused",
        )
        assert differing(client, bodies | written) == []
    assert len(written) > 10
    assert KEY not in release.last_words()


def _store(release: Release, keys: list[str]) -> None:
    patch = json.dumps({"stringData": {"cluster": json.dumps(keys)}})
    release.kubectl("patch", "secret", "peer-keys", "--patch", patch)
