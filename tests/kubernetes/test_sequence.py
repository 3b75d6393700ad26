"""The shared deployment sequence on a local Kubernetes: `make kubernetes-test-all`."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest

from rucket_platform.substrates.pods import Pods
from tests.deploy.project import Topology
from tests.deploy.sequence import NODES, REGION, Sequence, Substrate
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES
from tests.kubernetes.release import Release

_NAMESPACE: Final = "sequence"
_NODE_PORT: Final = 30070


class KubernetesSubstrate(Substrate):
    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._pods = cluster, Pods(REGION, _NAMESPACE)
        cluster.add_storage_class(_NAMESPACE, volumes_per_node=2, size_bytes=VOLUME_BYTES)

    def topology(self) -> Topology:
        pods = {
            "namespace": _NAMESPACE,
            "replicas": len(NODES),
            "endpoint": f"http://{self._cluster.nodes[0].address}:{_NODE_PORT}",
            "values": {
                "persistence": {"size": "5Gi", "storageClass": _NAMESPACE},
                "service": {"type": "NodePort", "nodePort": _NODE_PORT},
            },
        }
        return {
            "substrate": "kubernetes",
            "allow_plain_http": True,
            "image": RUCKET_IMAGE,
            "start_timeout_s": 600,
            "regions": [{"name": REGION, "kubernetes": pods}],
        }

    def instances(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self._pods.all()}

    def removals(self) -> list[Callable[[], object]]:
        delete = partial(self._pods.kubectl, "delete", "--cascade=foreground")
        return [
            partial(delete, f"service/{REGION}", f"secret/{REGION}"),
            partial(delete, f"statefulset/{REGION}"),
        ]

    @contextmanager
    def endpoints(self, region: Mapping[str, Any]) -> Iterator[list[str]]:
        del region
        yield [f"http://{pod['status']['podIP']}:9000" for pod in self._pods.all()]


@pytest.mark.timeout(2400)
def test_five_pods_survive_the_deployment_sequence(cluster: Cluster, tmp_path: Path) -> None:
    try:
        Sequence(KubernetesSubstrate(cluster), tmp_path).run()
    finally:
        print(Release(_NAMESPACE, RUCKET_IMAGE, [], REGION, REGION).last_words())
        cluster.kubectl("delete", "namespace", _NAMESPACE, "--ignore-not-found")
