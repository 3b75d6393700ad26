"""A stack file with a region in each of two Kubernetes: `make kubernetes-test-all`.

The tests follow one another on the same stack. Both regions have the same namespace, so a command
that goes to the wrong Kubernetes isn't refused there.
"""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, Final

import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.project import Project, create_bucket
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import REGIONS, VOLUME_BYTES
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, await_objects, s3_client, write_objects
from tests.support.terminal import Terminal

pytestmark = pytest.mark.timeout(2400)
Clusters = dict[str, Cluster]
"""By the name of the region that each has."""

_NAMESPACE: Final = "two-clusters"
_START_S: Final = 600
_LOAD_BALANCERS: Final = {"eu": "192.0.2.50", "us": "198.51.100.50"}
_MOVED_LOAD_BALANCERS: Final = {"eu": "192.0.2.51", "us": "198.51.100.51"}
_PODS: Final = {"eu": ["eu-0", "eu-1", "eu-2"], "us": ["us-0"]}
_UNREACHABLE: Final = {
    "apiVersion": "v1",
    "kind": "Config",
    "clusters": [{"name": "off", "cluster": {"server": "https://127.0.0.1:1"}}],
    "users": [{"name": "off", "user": {"token": "none"}}],
    "contexts": [{"name": "off", "context": {"cluster": "off", "user": "off"}}],
}
_CONNECT: Final = """
import socket, sys
for address in sys.argv[1:]:
    host, port = address.split(":")
    try:
        socket.create_connection((host, int(port)), 10).close()
        print(address)
    except OSError:
        pass
"""


@pytest.fixture(scope="module")
def clusters(cluster: Cluster) -> Iterator[Clusters]:
    """Only the addresses of their load balancers lead from one into the other."""
    with cluster.beside() as other:
        both = {"eu": cluster, "us": other}
        gates = [
            ("FORWARD", side, address, "-j", "ACCEPT")
            for address in _LOAD_BALANCERS.values()
            for side in ("--source", "--destination")
        ]
        for gate in gates:
            run("iptables", "--insert", *gate)
        for name, one in both.items():
            # A volume serves one claim, and the stack is created three times.
            one.add_storage_class(_NAMESPACE, volumes_per_node=3, size_bytes=VOLUME_BYTES)
            run("ip", "route", "add", _LOAD_BALANCERS[name], "via", one.nodes[0].address)
        yield both
        for gate in gates:
            run("iptables", "--delete", *gate)
        for address in _LOAD_BALANCERS.values():
            run("ip", "route", "delete", address)
        cluster.kubectl("delete", "namespace", _NAMESPACE, "--ignore-not-found", "--wait=false")


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Project:
    """A checkout."""
    return Project(tmp_path_factory.mktemp("stack"))


@pytest.fixture(scope="module")
def shell(clusters: Clusters, project: Project) -> Terminal:
    """A terminal in it, with the contexts `local`, which is the current one, `other` and `off`."""
    off = project.directory / "off.json"
    off.write_text(json.dumps(_UNREACHABLE))
    files = [*(one.kubeconfig for one in clusters.values()), off]
    return project.terminal({"KUBECONFIG": ":".join(map(str, files))})


def test_a_region_address_that_no_service_may_have_is_told_with_the_remedy(
    clusters: Clusters, project: Project, shell: Terminal
) -> None:
    """No load balancers are asked for. `down` removes what is half made, and `up` mends it."""
    topology = _topology()
    for region in topology["regions"]:
        del region["kubernetes"]["values"]["geo"]
    project.declare(topology)

    refused = shell.type("make up", expect=2).err

    assert "{geo: {service: {type: LoadBalancer}}}" in refused
    shell.type("make down")
    _await_nothing(clusters)
    shell.type("make up", expect=2)


def test_regions_in_two_kubernetes_replicate(
    clusters: Clusters, project: Project, shell: Terminal
) -> None:
    """Each has what was written to the other, and its own pods alone."""
    project.declare(_topology())

    with ThreadPoolExecutor(len(clusters)) as pool:
        provided = pool.map(_provide_load_balancer, clusters, clusters.values())
        shell.type("make up")
        assert list(provided) == list(_LOAD_BALANCERS.values())

    with (
        closing(_client(shell, clusters, "eu")) as eu,
        closing(_client(shell, clusters, "us")) as us,
    ):
        create_bucket(eu, BUCKET)
        await_objects(us, write_objects(eu, "eu", 9))
        await_objects(eu, write_objects(us, "us", 9))
    status = shell.type("make status").out
    assert status.count("following") == len(REGIONS)
    assert {name: sorted(_pods(one)) for name, one in clusters.items()} == _PODS


@pytest.mark.parametrize(("here", "there"), [("eu", "us"), ("us", "eu")])
def test_pods_reach_nothing_of_the_other_kubernetes_but_its_load_balancer(
    clusters: Clusters, here: str, there: str
) -> None:
    """Or they might have replicated by a way that two real ones lack."""
    own, other = (_addresses(clusters[name], name) for name in (here, there))
    balancer = f"{_LOAD_BALANCERS[there]}:9004"

    reached = clusters[here].kubectl(
        *("-n", _NAMESPACE, "exec", f"{here}-0", "-c", "rucket", "--"),
        *("python3", "-c", _CONNECT, *own, *other, balancer),
    )

    assert reached.split() == [*own, balancer]


@pytest.mark.parametrize(
    ("context", "reason"), [("othre", 'context "othre" does not exist'), ("off", "unreachable")]
)
def test_a_region_stays_where_its_new_context_leads_nowhere(
    clusters: Clusters, project: Project, shell: Terminal, context: str, reason: str
) -> None:
    """A slip of the pen costs neither pods nor volumes."""
    before = _pods(clusters["us"])
    project.declare(_topology(us=context))

    refused = shell.type("make up", expect=2).err

    assert f"release us in namespace {_NAMESPACE} of {context}:" in refused
    assert reason in refused
    assert _pods(clusters["us"]) == before


def test_a_region_stays_where_its_new_context_leads_to_the_same_kubernetes(
    clusters: Clusters, project: Project, shell: Terminal
) -> None:
    """Who adds a second Kubernetes to a stack names the first one, too."""
    before = [_pods(one) for one in clusters.values()]
    project.declare(_topology(eu="local"))

    shell.type("make up")

    assert [_pods(one) for one in clusters.values()] == before


def test_status_shows_a_region_while_the_kubernetes_of_the_other_is_away(
    clusters: Clusters, shell: Terminal, tmp_path: Path
) -> None:
    """That is when it is asked for."""
    away = tmp_path / "away.json"
    away.write_text(json.dumps(_UNREACHABLE).replace('"off"', '"other"'))
    cut_off = Terminal(
        Path(shell.environment["PWD"]),
        {**shell.environment, "KUBECONFIG": f"{clusters['eu'].kubeconfig}:{away}"},
    )

    status = cut_off.type("make status", expect=2).out

    eu, us = (
        next(line for line in status.splitlines() if line.startswith(name)) for name in REGIONS
    )
    assert "running" in eu
    assert "unreachable" in us


def test_down_leaves_nothing_in_either(clusters: Clusters, shell: Terminal) -> None:
    """But the namespace, which may have been there before."""
    shell.type("make down")

    _await_nothing(clusters)


def test_regions_replicate_through_load_balancers_with_dns_names(
    clusters: Clusters, project: Project, shell: Terminal
) -> None:
    """As on EKS, the names resolve only after `up`, and their addresses can change."""
    topology = _topology()
    for region in topology["regions"]:
        region["kubernetes"]["region_address"] = f"{region['name']}.store.test"
    project.declare(topology)

    with ThreadPoolExecutor(len(clusters)) as pool:
        provided = pool.map(_provide_named_load_balancer, clusters, clusters.values())
        shell.type("make up")
        assert len(list(provided)) == len(clusters)

    assert "following" not in shell.type("make status", expect=2).out
    shell.examples["rucket-eu"] = _NAMESPACE
    found = shell.type(
        "kubectl -n rucket-eu get service eu-region "
        "-o jsonpath='{.status.loadBalancer.ingress[0].hostname}'"
    )
    assert found.out == "eu-1234.elb.test"
    with (
        closing(_client(shell, clusters, "eu")) as eu,
        closing(_client(shell, clusters, "us")) as us,
    ):
        with _named_load_balancers(clusters, _LOAD_BALANCERS):
            create_bucket(eu, BUCKET)
            await_objects(us, write_objects(eu, "eu", 3))
            await_objects(eu, write_objects(us, "us", 3))
        with _named_load_balancers(clusters, _MOVED_LOAD_BALANCERS):
            await_objects(us, write_objects(eu, "moved-eu", 3))
            await_objects(eu, write_objects(us, "moved-us", 3))
            assert shell.type("make status").out.count("following") == len(REGIONS)
    assert "is up to date" in shell.type("make preview").out
    shell.type("make down")


def _provide_named_load_balancer(region: str, cluster: Cluster) -> None:
    """Act as AWS's cloud controller, which reports a host name and rejects a fixed address."""
    service = ("-n", _NAMESPACE, f"service/{region}-region")
    wait_until(
        lambda: bool(cluster.kubectl("get", *service, "--ignore-not-found")),
        timeout_s=_START_S,
        description="a Service",
    )
    assert _field(cluster, service[-1], "spec.loadBalancerIP") == ""
    status = {"status": {"loadBalancer": {"ingress": [{"hostname": f"{region}-1234.elb.test"}]}}}
    cluster.kubectl("patch", *service, "--subresource=status", "--patch", json.dumps(status))


@contextmanager
def _named_load_balancers(clusters: Clusters, addresses: dict[str, str]) -> Iterator[None]:
    """Forward each address to its region's node port, and publish the DNS names."""
    records = []
    with ExitStack() as stack:
        for name, cluster in clusters.items():
            port = _field(cluster, f"service/{name}-region", "spec.ports[0].nodePort")
            forward = ("-j", "DNAT", "--to-destination", f"{cluster.nodes[0].address}:{port}")
            for rule in (
                ("PREROUTING", "-t", "nat", "-p", "tcp", "-d", addresses[name], *forward),
                ("FORWARD", "-m", "conntrack", "--ctorigdst", addresses[name], "-j", "ACCEPT"),
            ):
                run("iptables", "--insert", *rule)
                stack.callback(run, "iptables", "--delete", *rule)
            records += [
                f"{name}.store CNAME {name}-1234.elb",
                f"{name}-1234.elb A {addresses[name]}",
            ]
        for cluster in clusters.values():
            cluster.publish_names(*records)
        yield


def _await_nothing(clusters: Clusters) -> None:
    kinds = "all,pvc,secrets,poddisruptionbudgets"
    wait_until(
        lambda: not any(one.kubectl("-n", _NAMESPACE, "get", kinds) for one in clusters.values()),
        timeout_s=WAIT_S_MAX,
        description="both namespaces to be empty",
    )


def _topology(*, eu: str | None = None, us: str = "other") -> dict[str, Any]:
    """That of the stack file, with these contexts."""
    regions = []
    for name, context in (("eu", eu), ("us", us)):
        pods = {
            "namespace": _NAMESPACE,
            **({} if context is None else {"context": context}),
            "replicas": len(_PODS[name]),
            "region_address": _LOAD_BALANCERS[name],
            "values": {
                "persistence": {"size": "5Gi", "storageClass": _NAMESPACE},
                "geo": {"service": {"type": "LoadBalancer"}},
            },
        }
        regions.append({"name": name, "s3_region": REGIONS[name], "kubernetes": pods})
    return {
        "substrate": "kubernetes",
        "allow_plain_http": True,
        "image": RUCKET_IMAGE,
        "data": "delete",
        "start_timeout_s": _START_S,
        "replicate": True,
        "settings": {"server": {"workers": 1}},
        "regions": regions,
    }


def _provide_load_balancer(region: str, cluster: Cluster) -> str:
    """Do what the controller of a cloud does; return the address, which kube-proxy then serves."""
    asking = ("-n", _NAMESPACE, "get", "services", "-o=jsonpath={..spec.loadBalancerIP}")
    wait_until(lambda: bool(cluster.kubectl(*asking)), timeout_s=_START_S, description="a Service")
    asked = cluster.kubectl(*asking)
    status = {"status": {"loadBalancer": {"ingress": [{"ip": asked}]}}}
    service = ("-n", _NAMESPACE, f"service/{region}-region")
    cluster.kubectl("patch", *service, "--subresource=status", "--patch", json.dumps(status))
    return asked


def _pods(cluster: Cluster) -> dict[str, str]:
    """Their ids by their names."""
    selector = "--selector=statefulset.kubernetes.io/pod-name"
    found = json.loads(cluster.kubectl("-n", _NAMESPACE, "get", "pods", selector, "-o=json"))
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in found["items"]}


def _addresses(cluster: Cluster, region: str) -> list[str]:
    """Of a region's Service, by name and by number, of a pod of it, and of its DNS."""
    return [
        f"{region}-region.{_NAMESPACE}.svc.cluster.local:9004",
        f"{_field(cluster, f'service/{region}-region', 'spec.clusterIP')}:9004",
        f"{_field(cluster, f'pod/{region}-0', 'status.podIP')}:9004",
        f"{cluster.site.gateway}:53",
    ]


def _field(cluster: Cluster, of: str, path: str) -> str:
    return cluster.kubectl("-n", _NAMESPACE, "get", of, f"-o=jsonpath={{.{path}}}")


def _client(shell: Terminal, clusters: Clusters, name: str) -> S3Client:
    region = json.loads(shell.type("make -s outputs SHOW_SECRETS=1").out)["regions"][name]
    keys = (region["access_key_id"], region["secret_access_key"])
    address = _field(clusters[name], f"service/{name}", "spec.clusterIP")
    return s3_client(f"http://{address}", *keys, region=region["s3_region"])
