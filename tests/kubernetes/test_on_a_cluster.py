"""The chart on any Kubernetes, in a namespace of its own; some minutes.

On a local one by `make kubernetes-test-all`; on the one that kubectl uses by
`make kubernetes-test IMAGE=registry.example.com/rucket:0.8.0 [VALUES=FILE]`.
"""

import pytest

from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, write_objects


@pytest.mark.timeout(1800)
def test_a_cluster_grows_and_shrinks_and_keeps_its_objects(release: Release) -> None:
    """It loses a pod on the way, and gets larger volumes where the storage class allows it."""
    release.share_machines()
    release.upgrade("persistence.size=5Gi")
    assert "Succeeded" in release.helm("test", "store")
    with release.forwarded_client("store-0") as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "object", 30)

    release.upgrade("persistence.size=5Gi", "replicaCount=5")
    assert len(release.nodes()) == 5
    release.kubectl("delete", "pod", "store-4")  # which comes back at another address
    release.kubectl("rollout", "status", "statefulset/store", f"--timeout={WAIT_S_MAX}s")
    release.check("store-4", bodies)

    release.upgrade("persistence.size=5Gi", "replicaCount=3")
    assert release.nodes() == ["store-0", "store-1", "store-2"]
    release.check("store-2", bodies)

    storage_class = release.get("pvc/data-store-0")["spec"]["storageClassName"]
    if release.get(f"storageclass/{storage_class}").get("allowVolumeExpansion"):
        pods = release.identities()
        release.upgrade("persistence.size=6Gi")
        assert release.get("pvc/data-store-0")["spec"]["resources"]["requests"]["storage"] == "6Gi"
        assert release.identities() == pods
        release.check("store-1", bodies)
