"""Regions in two Kubernetes: their Services, and contexts that are wrong, away or renamed.

Programs stand for Helm and kubectl; `tests/kubernetes/test_two_clusters.py` has the real ones.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from rucket_platform.errors import FaultError, SubstrateError
from rucket_platform.faults.pods import BreakablePod, PodFault
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.resource_kind import Effect, PartialCreateError
from rucket_platform.stacks.status import check_nodes
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.substrate import NodeStatus
from tests.unit.platform.provider.fake_helm import PLAN, helm, inputs
from tests.unit.platform.provider.fake_nodes import FakeSubstrate
from tests.unit.platform.resource_inputs import chart_values, given

if TYPE_CHECKING:
    from pathlib import Path

__all__ = ["helm"]  # a fixture

AWAY = "echo 'Error: kubernetes cluster unreachable' >&2; exit 1"
ABSENT = "echo 'Error: release: not found' >&2; exit 1"


def installed(at: str) -> str:
    return f"echo '{json.dumps({'info': {'status': 'deployed', 'first_deployed': at}})}'"


def answer_by_context(folder: Path, other: str) -> None:
    """The current context has the release; `other` is what Helm does for the one of that name."""
    script = f"case \"$*\" in *'--kube-context other'*) {other} ;; *) {installed('noon')} ;; esac\n"
    (folder / "answer").write_text(script)


def test_a_load_balancer_is_asked_for_at_the_address_of_its_region() -> None:
    """As a ClusterIP, Kubernetes would refuse that address."""
    values = {"geo": {"service": {"type": "LoadBalancer"}}}
    pods = {"namespace": "store", "region_address": "192.0.2.50", "values": values}
    other = {"namespace": "store", "region_address": "10.96.0.51"}
    regions = [{"name": "eu", "kubernetes": pods}, {"name": "us", "kubernetes": other}]

    resources = given("kubernetes", regions=regions)

    eu, us = (chart_values(resources, name)["geo"] for name in ("eu", "us"))
    assert eu["service"] == {"type": "LoadBalancer", "loadBalancerIP": "192.0.2.50"}
    assert us["service"] == {"clusterIP": "10.96.0.51"}


def test_kubernetes_chooses_the_address_of_a_region_with_a_dns_name() -> None:
    values = {"geo": {"service": {"type": "LoadBalancer"}}}
    pods = {"namespace": "store", "region_address": "eu.store.test", "values": values}
    other = {"namespace": "store", "region_address": "us-region.store.svc"}
    regions = [{"name": "eu", "kubernetes": pods}, {"name": "us", "kubernetes": other}]

    resources = given("kubernetes", regions=regions)

    eu, us = (chart_values(resources, name)["geo"] for name in ("eu", "us"))
    assert (eu["service"], us["service"]) == ({"type": "LoadBalancer"}, {})
    addresses = [entry.partition("=")[2] for entry in eu["regions"]]
    assert addresses == ["eu.store.test:9004", "us-region.store.svc:9004"]


def test_an_address_that_kubernetes_refuses_is_told_with_the_remedy(helm: Path) -> None:
    """Kubernetes knows nothing of the stack file."""
    (helm / "answer").write_text("echo 'Error: failed to allocate IP 192.0.2.50' >&2; exit 1\n")

    with pytest.raises(SubstrateError, match=r"192\.0\.2\.50; `region_address` .*LoadBalancer"):
        HelmReleases().ensure(PLAN)


def test_commands_in_a_message_go_to_the_kubernetes_of_the_region(helm: Path) -> None:
    """The current context may be that of another one."""
    (helm / "answer").write_text("echo 'Error: context deadline exceeded' >&2; exit 1\n")
    (helm / "kubectl_answer").write_text("exit 1\n")

    with pytest.raises(SubstrateError) as caught:
        HelmReleases().ensure(PLAN)

    assert "`kubectl -n store --context prod get pods,events`" in str(caught.value)
    assert "`helm -n store --kube-context prod rollback eu`" in str(caught.value)


def test_a_namespace_is_opened_for_a_cut_in_the_kubernetes_of_the_region(helm: Path) -> None:
    """One of that name in the current context shall stay as strict as it is."""
    server = {"name": "rucket", "image": "r:1"}
    pod = json.dumps({"metadata": {"resourceVersion": "1"}, "spec": {"containers": [server]}})
    refusal = "echo 'violates PodSecurity' >&2; exit 1"
    (helm / "kubectl_answer").write_text(
        f"case \"$*\" in *replace*) {refusal} ;; *) echo '{pod}' ;; esac\n"
    )

    with (
        pytest.raises(FaultError, match=r"enforce=privileged --context prod$"),
        BreakablePod(PLAN.pods, "eu-0", keeps_data=False).inject_fault(PodFault.CUT_OFF),
    ):
        pass


def test_a_kubernetes_that_is_away_is_told_without_commands_for_it(helm: Path) -> None:
    """They would fail likewise."""
    (helm / "answer").write_text(f"{AWAY}\n")

    with pytest.raises(
        SubstrateError, match=r"of prod: .*unreachable; `kubectl config get-contexts`"
    ):
        HelmReleases().ensure(PLAN)

    assert not (helm / "kubectl_arguments").exists()


@pytest.mark.parametrize(
    ("other", "effect"),
    [
        (installed("noon"), Effect.UPDATE),
        (installed("dawn"), Effect.REPLACE),
        (ABSENT, Effect.REPLACE),
    ],
)
def test_a_region_is_replaced_only_for_another_kubernetes(
    helm: Path, other: str, effect: Effect
) -> None:
    """Two contexts may lead to the same one."""
    answer_by_context(helm, other)
    state = inputs("eu", "r:1")

    effects = HelmReleaseKind(HelmReleases()).diff(state, {**state, "context": "other"})

    assert effects == {"context": effect}


def test_a_region_is_not_removed_for_a_context_that_leads_nowhere(helm: Path) -> None:
    """A replacement begins with the removal."""
    answer_by_context(helm, AWAY)
    state = inputs("eu", "r:1")

    with pytest.raises(SubstrateError, match="of other: kubernetes cluster unreachable"):
        HelmReleaseKind(HelmReleases()).diff(state, {**state, "context": "other"})


@pytest.mark.parametrize("found", [AWAY, ABSENT, installed("noon")])
def test_a_release_that_a_failed_up_has_not_touched_is_not_recorded(helm: Path, found: str) -> None:
    """`down` would fail at it, or remove what was installed by hand."""
    (helm / "answer").write_text(f'case "$1" in status) {found} ;; *) exit 1 ;; esac\n')
    (helm / "kubectl_answer").write_text("exit 1\n")

    with pytest.raises(SubstrateError) as caught:
        HelmReleaseKind(HelmReleases()).create(inputs("eu", "r:1"))

    assert not isinstance(caught.value, PartialCreateError)


def test_status_has_each_region_while_one_kubernetes_is_away(helm: Path) -> None:
    """With the reason."""
    answer_by_context(helm, AWAY)
    values = {"replicaCount": 3, "image": {"tag": "1"}}
    releases: list[dict[str, Any]] = [
        {"type": HelmReleaseKind.token, "outputs": {**inputs(name, "r:1"), "values": values, **at}}
        for name, at in (("eu", {}), ("us", {"context": "other"}))
    ]

    eu, us = check_nodes(releases, FakeSubstrate())

    assert (eu.status, us.status) == (NodeStatus.RUNNING, NodeStatus.UNREACHABLE)
    assert "of other: kubernetes cluster unreachable" in us.failure
