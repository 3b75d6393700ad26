"""Regions in Kubernetes: what a stack file says of them, and what Helm is given."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from rucket.config.tables.geo import GeoSettings
from rucket_platform.components.kubernetes_region import deep_merge
from rucket_platform.errors import ResourceRefused, SubstrateError, TopologyError
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.regions.replication import ReplicationKind
from rucket_platform.provider.removal import region_removal
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.substrates.helm_releases import HelmReleases, chart_digest
from rucket_platform.substrates.substrate import NodeStatus
from tests.unit.platform.fake_region import answering, compared, other, status
from tests.unit.platform.provider.fake_helm import PLAN, helm
from tests.unit.platform.provider.fake_nodes import FakeSubstrate
from tests.unit.platform.provider.hosts.local_agents import bring_up
from tests.unit.platform.resource_inputs import chart_values, given

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

__all__ = ["helm"]  # a fixture

HOSTS = [{"name": name, "address": f"10.0.0.{at}"} for at, name in enumerate("abc", 11)]
ON_HOSTS = {
    "name": "eu",
    "nodes": [{"name": f"eu-{host['name']}", "host": host["name"]} for host in HOSTS],
}
IN_PODS = {"name": "us", "kubernetes": {"namespace": "store", "region_address": "10.9.0.50"}}
MIXED = {"hosts": HOSTS, "image": "registry.test/rucket:1", "regions": [ON_HOSTS, IN_PODS]}


def declared(*, pods: dict[str, Any] | None = None, **changes: Any) -> dict[str, Any]:
    """A region in Kubernetes; `changes` are those of the region."""
    place = {"namespace": "store", **(pods or {})}
    regions = [{"name": "eu", "kubernetes": place, **changes}]
    return {"substrate": "kubernetes", "image": "registry.test/rucket:1", "regions": regions}


def test_a_region_in_kubernetes_needs_no_more_than_a_namespace() -> None:
    """It has three nodes then."""
    pods = read_topology(declared()).regions[0].kubernetes

    assert pods is not None
    assert (pods.namespace, pods.replicas, pods.context) == ("store", 3, None)


@pytest.mark.parametrize(
    ("config", "path", "reason"),
    [
        (declared(pods={"replicas": 2}), "regions[0].kubernetes.replicas", "cannot tolerate"),
        (declared(pods={"zone": "a"}), "regions[0].kubernetes.zone", "is not a valid key"),
        (declared(nodes=[{"name": "n"}]), "regions[0].nodes", "kubernetes.replicas"),
        (declared(kubernetes=None), "regions[0].kubernetes", "which namespace"),
        (declared(users=[{"name": "a"}]), "regions[0].kubernetes.endpoint", "is missing"),
        (declared() | {"replicate": True}, "regions[0].kubernetes.region_address", "is missing"),
        (declared() | {"image": None}, "image", "is missing"),
        (declared() | {"endpoint": {"port": 9008}}, "endpoint", "Service or Ingress"),
        (declared() | {"monitoring": {"port": 9999}}, "monitoring", "Prometheus operator"),
        (
            declared() | {"substrate": "processes", "image": None},
            "regions[0].kubernetes",
            "requires",
        ),
        (
            declared(settings={"storage.encryption": {"master_key": "k"}}),
            "regions[0].settings.storage.encryption.master_key",
            "ConfigMap",
        ),
        (
            declared(settings={"backup": {"secret_key": "k"}}),
            "regions[0].settings.backup.secret_key",
            "ConfigMap",
        ),
        (
            declared(settings={"notifications": {"amqp": [{"url": "amqp://a:b@c"}]}}),
            "regions[0].settings.notifications.amqp[0].url",
            "url_file",
        ),
        (
            declared(settings={"events": {"url": "https://a/?t=x"}}),
            "regions[0].settings.events.url",
            "ConfigMap",
        ),
    ],
)
def test_a_wrong_declaration_is_told_by_its_place(
    config: dict[str, Any], path: str, reason: str
) -> None:
    """Before Kubernetes is asked."""
    with pytest.raises(TopologyError, match=reason) as caught:
        read_topology(config)

    assert str(caught.value).startswith(f"{path}:")


def test_urls_that_hold_no_secret_are_declared_as_they_are() -> None:
    """Those of a collector and of the store that has the backups."""
    settings = {"tracing": {"url": "http://collector:4318"}, "backup": {"url": "https://s3.test"}}

    assert read_topology(declared(settings=settings)).regions[0].settings == settings


def test_regions_in_kubernetes_are_told_of_each_other() -> None:
    """By the addresses in the stack file, and with the same secrets."""
    resources = given("kubernetes")

    eu, us = (chart_values(resources, name) for name in ("eu", "us"))
    assert eu["geo"]["regions"] == us["geo"]["regions"]
    settings = GeoSettings(regions=eu["geo"]["regions"], secret=eu["geo"]["secret"])
    assert str(settings.addresses[us["region"]][0]) == f"{us['geo']['service']['clusterIP']}:9004"
    assert eu["geo"]["secret"] == us["geo"]["secret"]
    assert eu["auth"]["secretKey"] == us["auth"]["secretKey"]
    assert eu["auth"]["clusterSecret"] != us["auth"]["clusterSecret"]


def test_regions_in_kubernetes_record_the_chart_but_no_local_directory() -> None:
    resources = given("kubernetes")

    assert [name for name, inputs in resources.items() if inputs.get("directory")] == []
    assert resources["HelmRelease eu-pods"]["chart"] == chart_digest()


KEPT = {"access_key_id": "a", "secret_access_key": "b", "cluster_secret": "c", "geo_secret": "d"}
LOCATION = {"release": "eu", "namespace": "store", "secret": "eu"}
SECRET_KINDS = {
    "credentials.json": (
        CredentialsKind(lambda _: KEPT),
        {"data": "keep", "members": ["eu-0", "eu-1", "eu-2"], "stored": True},
        {"in_kubernetes": True, "chart_secret": LOCATION},
    ),
    "replication.json": (
        ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases(), lambda _: KEPT),
        {"data": "keep", "regions": ["eu=eu"], "stored": True},
        {"pods": {"eu": {"namespace": "store"}}, "chart_secrets": [LOCATION]},
    ),
}


@pytest.mark.parametrize("file", SECRET_KINDS)
def test_up_after_down_recovers_the_secrets_from_kubernetes(file: str) -> None:
    kind, common, in_kubernetes = SECRET_KINDS[file]

    _, state = kind.create(common | in_kubernetes)

    recovered = {key: state[key] for key in KEPT if key in state}
    assert len(recovered) == 3
    assert recovered.items() <= KEPT.items()


def test_kept_volumes_never_get_a_new_cluster_secret() -> None:
    _, common, in_kubernetes = SECRET_KINDS["credentials.json"]
    kind, inputs = CredentialsKind(lambda _: {}, lambda _: True), common | in_kubernetes

    with pytest.raises(ResourceRefused, match="Secret eu is missing or has no cluster_secret"):
        kind.create(inputs)

    kind.create(inputs | {"members": None})
    kind.create(inputs | {"chart_secret": LOCATION | {"has_given_secret": True}})
    CredentialsKind(lambda _: {}, lambda _: False).create(inputs)


@pytest.mark.parametrize("file", SECRET_KINDS)
def test_the_secrets_file_of_an_earlier_release_is_removed_in_place(
    file: str, tmp_path: Path
) -> None:
    kind, common, in_kubernetes = SECRET_KINDS[file]
    inputs, directory = common | in_kubernetes, {"directory": str(tmp_path / "eu")}
    resource_id, local_state = kind.create(common | directory)
    released = local_state | in_kubernetes
    assert (tmp_path / "eu" / file).exists()

    assert kind.diff(released, inputs) == {}  # in a checkout without the file
    assert kind.diff(released, inputs | directory) == {"directory": Effect.UPDATE}
    state = kind.update(resource_id, released, inputs | directory)

    assert state | directory == released
    assert "directory" not in state
    assert not (tmp_path / "eu" / file).exists()
    assert kind.diff(kind.read(resource_id, state, inputs | directory).state, inputs) == {}


def test_a_region_on_hosts_and_one_in_kubernetes_are_told_of_each_other() -> None:
    """By addresses that both reach, with the same secrets; certificates are for the hosts alone."""
    resources = given("hosts", **MIXED, tls={})

    nodes = [resources[f"HostNode eu-eu-{host['name']}"] for host in HOSTS]
    values = chart_values(resources, "us")
    settings = GeoSettings(regions=values["geo"]["regions"], secret=values["geo"]["secret"])
    assert {region: [str(one) for one in at] for region, at in settings.addresses.items()} == {
        "eu": ["10.0.0.11:9004", "10.0.0.12:9004", "10.0.0.13:9004"],
        "us": ["10.9.0.50:9004"],
    }
    assert values["geo"]["service"] == {"type": "LoadBalancer", "loadBalancerIP": "10.9.0.50"}
    for node in nodes:
        geo = node["sections"]["geo"]
        assert (geo["regions"], geo["secret"]) == (
            values["geo"]["regions"],
            values["geo"]["secret"],
        )
        assert node["secret_access_key"] == values["auth"]["secretKey"]
    assert resources["Certificates hosts-certificates"]["names"].keys() == {
        *(f"eu/{node['node']}" for node in nodes),
        "us/pods",
    }


@pytest.mark.parametrize(
    ("changes", "path", "reason"),
    [
        ({"image": None}, "image", "is missing"),
        ({"regions": [ON_HOSTS]}, "image", "containers"),
        (
            {"regions": [ON_HOSTS, {"name": "us", "kubernetes": {"namespace": "store"}}]},
            "regions[1].kubernetes.region_address",
            "other regions can reach",
        ),
        (
            {"regions": [{**ON_HOSTS, "kubernetes": {"namespace": "store"}}]},
            "regions[0].nodes",
            "kubernetes.replicas",
        ),
    ],
)
def test_what_a_mixed_stack_lacks_is_named(changes: dict[str, Any], path: str, reason: str) -> None:
    """A region is in one place or the other."""
    with pytest.raises(TopologyError, match=reason) as caught:
        read_topology({"substrate": "hosts", "replicate": True, **MIXED, **changes})

    assert str(caught.value).startswith(f"{path}:")


def test_regions_in_kubernetes_are_watched_by_its_operator() -> None:
    """Alerts and dashboards are there once, however many regions there are."""
    resources = given("kubernetes", monitoring={})

    eu, us = (chart_values(resources, name)["metrics"] for name in ("eu", "us"))
    assert {name: value["enabled"] for name, value in eu.items()} == dict.fromkeys(
        ("serviceMonitor", "prometheusRule", "dashboards"), True
    )
    assert {name for name, value in us.items() if value["enabled"]} == {"serviceMonitor"}
    assert not any(name.startswith("Monitoring") for name in resources)


def test_the_prometheus_of_hosts_leaves_pods_to_the_operator() -> None:
    """It may not reach them."""
    resources = given("hosts", **MIXED, monitoring={}, settings={"metrics": {"bind": "0.0.0.0"}})

    scraped = resources["Monitoring hosts-monitoring"]["scraped"]
    assert [one.partition("=")[0] for one in scraped] == ["eu/eu-a", "eu/eu-b", "eu/eu-c"]
    values = chart_values(resources, "us")
    assert values["metrics"]["serviceMonitor"] == {"enabled": True}


def test_values_of_the_stack_file_are_laid_over_those_that_follow_from_it() -> None:
    """Tables merge."""
    over = {"image": {"pullPolicy": "Never"}, "replicaCount": 5}

    values = deep_merge({"image": {"tag": "1"}, "replicaCount": 3}, over)

    assert values == {"image": {"tag": "1", "pullPolicy": "Never"}, "replicaCount": 5}


def test_each_region_in_kubernetes_is_noted_where_it_is() -> None:
    """So that it can be asked when it has left the stack file."""
    noted = given("kubernetes")["Replication kubernetes-replication"]["pods"]

    assert noted["us"] == {
        "namespace": "rucket-us",
        "s3_region": "us-east-1",
        "start_timeout_s": 600,
    }


def test_secrets_reach_helm_by_its_input_alone(helm: Path) -> None:
    """No process list shows them."""
    (helm / "answer").write_text("exit 0\n")

    HelmReleases().ensure(PLAN)

    arguments = (helm / "arguments").read_text()
    assert "upgrade --install eu" in arguments
    assert "--namespace store --kube-context prod" in arguments
    assert "a-secret" not in arguments
    assert json.loads((helm / "input").read_text()) == PLAN.values


def test_a_release_is_what_helm_says_of_it(helm: Path) -> None:
    """One that is gone is made anew; where Kubernetes doesn't answer, nobody knows."""
    seen = []
    for answer in (
        """echo '{"info": {"status": "deployed"}}'""",
        """echo '{"info": {"status": "failed"}}'""",
        "echo 'Error: release: not found' >&2; exit 1",
    ):
        (helm / "answer").write_text(f"{answer}\n")
        seen.append(HelmReleases().status(PLAN))

    assert seen == [NodeStatus.RUNNING, NodeStatus.NOT_READY, NodeStatus.ABSENT]
    (helm / "answer").write_text("echo 'Error: Kubernetes cluster unreachable' >&2; exit 1\n")
    with pytest.raises(SubstrateError, match="eu in namespace store of prod: Kubernetes cluster"):
        HelmReleases().status(PLAN)


@pytest.fixture
def leaving(tmp_path: Path) -> Callable[[], dict[str, Any]]:
    """Takes region us out of a deployment in Kubernetes where eu stays."""
    kind = ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    place = {"namespace": "store", "context": "prod", "start_timeout_s": 5}
    before = {"directory": str(tmp_path), "data": "keep", "regions": ["eu=eu", "us=us-east-1"]}
    resource_id, state = kind.create({**before, "pods": {"eu": place, "us": place}})
    after = {**before, "regions": ["eu=eu"], "pods": {"eu": place}}
    return lambda: kind.update(resource_id, state, after)


def test_a_region_in_kubernetes_leaves_when_others_have_what_it_has(
    helm: Path, leaving: Callable[[], dict[str, Any]]
) -> None:
    """Its pods are asked; then its Service leads nowhere, and they are asked again."""
    lacking, equal = (
        status(other(name="eu", waiting_records=count, state="following")) for count in (7, 0)
    )
    _answer_in_turn(helm, lacking, equal, compared(equal, "equal"), equal)
    (helm / "answer").write_text("exit 0\n")

    after = leaving()

    assert after["regions"] == ["eu=eu"]
    assert (helm / "asked").read_text().splitlines() == ["1", "2", "3", "4"]
    asked = (helm / "kubectl_arguments").read_text()
    assert "--namespace store --context prod exec statefulset/us" in asked
    assert "upgrade us" in (helm / "arguments").read_text()
    assert "--reset-then-reuse-values" in (helm / "arguments").read_text()
    assert json.loads((helm / "input").read_text()) == {"geo": {"leaving": True}}


def test_a_region_in_kubernetes_stays_while_others_lack_something(
    helm: Path, leaving: Callable[[], dict[str, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Clients go on to use it; so they do while its pods don't answer, or Helm refuses."""
    monkeypatch.setattr(region_removal, "_BLOCKED_TIMEOUT_S", 0.0)
    full = other(name="eu", state="refused", reason="no room", waiting_records=7)
    (helm / "answer").write_text("echo 'Error: forbidden' >&2; exit 1\n")

    _answer_in_turn(helm, status(full))
    with pytest.raises(ResourceRefused, match=r"eu is refused \(no room\) and lacks 7 changes"):
        leaving()
    equal = status(other(name="eu"))
    _answer_in_turn(helm, equal, equal, compared(equal, "equal"))
    with pytest.raises(ResourceRefused, match=r"still accepting client requests .*forbidden"):
        leaving()
    (helm / "kubectl_answer").write_text("echo 'no such host' >&2; exit 1\n")
    (helm / "answer").write_text("""echo '{"info": {"status": "deployed"}}'\n""")
    with pytest.raises(ResourceRefused, match=r"cannot be read .*no such host.*LOST_REGIONS=us"):
        leaving()
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "us")

    assert leaving()["regions"] == ["eu=eu"]


def test_a_region_in_kubernetes_waits_for_hosts_too(
    helm: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those say by what name it knows them."""
    place = {"namespace": "store", "context": "prod", "s3_region": "us", "start_timeout_s": 5}
    lacking = status(other(name="eu-central-1", waiting_records=3))
    equal = status(other(name="eu-central-1"))
    _answer_in_turn(helm, lacking, lacking, equal, compared(equal, "equal"), equal)
    (helm / "answer").write_text("exit 0\n")
    with answering(status()) as eu:
        after = bring_up(monkeypatch, helm, eu=eu)

        HostSecretsKind(HelmReleases()).update("test/geo", {**after, "pods": {"us": place}}, after)

    assert (helm / "asked").read_text().splitlines() == ["1", "2", "3", "4", "5"]
    assert "upgrade us" in (helm / "arguments").read_text()


def test_a_region_on_hosts_waits_for_those_in_kubernetes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Their names are noted, so that no pod is asked."""
    monkeypatch.setattr(region_removal, "_BLOCKED_TIMEOUT_S", 0.0)
    place = {"namespace": "store", "context": "prod", "s3_region": "us", "start_timeout_s": 5}
    with answering(status(other(name="us", state="refused", waiting_records=3))) as eu:
        before = {**bring_up(monkeypatch, tmp_path, eu=eu), "pods": {"us": place}}

        with pytest.raises(ResourceRefused, match="us is refused and lacks 3 changes"):
            HostSecretsKind(HelmReleases()).update("test/geo", before, {**before, "nodes": []})


def test_a_region_that_was_never_installed_has_nothing_to_wait_for(
    helm: Path, leaving: Callable[[], dict[str, Any]]
) -> None:
    """The `up` that was to install it has failed."""
    (helm / "kubectl_answer").write_text("echo 'not found' >&2; exit 1\n")
    (helm / "answer").write_text("echo 'Error: release: not found' >&2; exit 1\n")

    assert leaving()["regions"] == ["eu=eu"]


def test_a_region_of_an_earlier_release_is_noted_before_it_leaves(tmp_path: Path) -> None:
    """Nothing says where its pods are."""
    kind = ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    before = {"directory": str(tmp_path), "data": "keep", "regions": ["eu=eu", "us=us-east-1"]}
    resource_id, state = kind.create(before)
    after = {**before, "regions": ["eu=eu"], "pods": {"eu": {"namespace": "store"}}}

    with pytest.raises(ResourceRefused, match="Add the region back to the stack file"):
        kind.update(resource_id, state, after)


def test_a_region_that_refuses_clients_serves_again_once_it_is_declared(helm: Path) -> None:
    """Whoever puts it back into the stack file finds it unwell, and `up` heals it."""
    (helm / "answer").write_text("exit 0\n")
    HelmReleases().refuse_clients(PLAN)
    said = (helm / "arguments").read_text().partition("--description ")[2].partition(" -f")[0]
    info = {"info": {"status": "deployed", "description": said}}
    (helm / "answer").write_text(f"echo '{json.dumps(info)}'\n")

    assert HelmReleases().status(PLAN) is NodeStatus.NOT_READY


def _answer_in_turn(folder: Path, *answers: dict[str, Any]) -> None:
    """What pods say of replication, the last answer again and again."""
    for number, answer in enumerate(answers, 1):
        (folder / f"status{number}").write_text(json.dumps(answer))
    (folder / "asked").unlink(missing_ok=True)
    (folder / "kubectl_answer").write_text(
        f"""number=$(($(cat {folder}/asked 2>/dev/null | wc -l) + 1))
echo $number >> {folder}/asked
[ $number -le {len(answers)} ] || number={len(answers)}
cat {folder}/status$number
"""
    )
