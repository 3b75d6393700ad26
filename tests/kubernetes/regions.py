"""Two regions that replicate, in two namespaces of the local Kubernetes."""

from ipaddress import ip_network
from typing import Any, Final

from tests.kubernetes.cluster import SERVICES, Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE

REGIONS: Final = {"eu": "eu-central-1", "us": "us-east-1"}
"""Their names, which are those of their namespaces and storage classes too, and S3's for them."""
VOLUME_BYTES: Final = 5 << 30


def declare_regions(cluster: Cluster) -> dict[str, Any]:
    """Give each node a volume for each region; return the topology of a stack file."""
    regions = []
    for number, (name, s3_region) in enumerate(REGIONS.items(), 50):
        cluster.add_storage_class(name, volumes_per_node=1, size_bytes=VOLUME_BYTES)
        pods = {
            "namespace": name,
            "replicas": 3,
            "region_address": str(ip_network(SERVICES)[number]),
            "values": {"persistence": {"size": "5Gi", "storageClass": name}},
        }
        regions.append({"name": name, "s3_region": s3_region, "kubernetes": pods})
    return {
        "substrate": "kubernetes",
        "image": RUCKET_IMAGE,
        "data": "delete",
        "allow_plain_http": True,
        "start_timeout_s": 900,
        "replicate": True,
        "settings": {"server": {"workers": 1}},
        "regions": regions,
    }


def service_of(region: str) -> str:
    """The URL of a region's Service."""
    address = run(
        "kubectl", "-n", region, "get", "service", region, "-o=jsonpath={.spec.clusterIP}"
    )
    return f"http://{address}"
