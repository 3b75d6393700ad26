"""Upgrades of regions in Kubernetes: their turns, their reasons, the way back, the finishing step.

Programs stand for Helm and kubectl; `tests/kubernetes/test_stack.py` has the real ones.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import pytest

from rucket_platform.components.kubernetes_region import IMAGE
from rucket_platform.errors import StackError, SubstrateError
from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.stacks.outputs import RegionOutputs
from rucket_platform.stacks.rollback import rollback_variables
from rucket_platform.stacks.upgrades import finalize_upgrades
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.pods import Pods, problem_of
from rucket_platform.wait import wait_until
from tests.unit.platform.provider.fake_helm import helm, inputs

if TYPE_CHECKING:
    from pathlib import Path

__all__ = ["helm"]  # a fixture


def pod(name: str, **status: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, "status": {"phase": "Pending", **status}}


def container(state: dict[str, Any], before: dict[str, Any] | None = None) -> dict[str, Any]:
    return {"containerStatuses": [{"ready": False, "state": state, "lastState": before or {}}]}


def test_a_region_waits_for_its_turn(helm: Path) -> None:
    """Nodes on hosts take the same turns."""
    (helm / "answer").write_text("exit 0\n")
    turns = RestartLock()
    kind = HelmReleaseKind(HelmReleases(), turns)

    with ThreadPoolExecutor(1) as pool:
        with turns.acquire(("test", "eu")):
            updated = pool.submit(kind.update, "", inputs("us", "r:1"), inputs("us", "r:2"))
            wait_until(lambda: turns.waiting_count == 1, timeout_s=30, description="us to wait")
            assert not (helm / "arguments").exists()

        assert updated.result()["image"] == "r:2"


def test_an_upgrade_ends_at_a_region_that_is_not_well(helm: Path) -> None:
    """The pod is named with the reason, and Helm isn't run for the next region."""
    (helm / "answer").write_text("echo 'Error: context deadline exceeded' >&2; exit 1\n")
    waiting = pod("eu-2", **container({"waiting": {"message": "no such image"}}))
    (helm / "pods").write_text(json.dumps({"items": [waiting]}))
    (helm / "kubectl_answer").write_text(f"cat {helm}/pods\n")
    kind = HelmReleaseKind(HelmReleases())

    with pytest.raises(SubstrateError, match="exceeded; pod eu-2 isn't ready: no such image"):
        kind.update("", inputs("eu", "r:1"), inputs("eu", "r:2"))
    with pytest.raises(SubstrateError, match=r"us was left unchanged, .* region eu failed"):
        kind.update("", inputs("us", "r:1"), inputs("us", "r:2"))

    assert "--install eu" in (helm / "arguments").read_text()


def test_a_refusal_of_a_hook_reaches_the_operator(helm: Path) -> None:
    (helm / "answer").write_text("echo 'Error: pre-upgrade hooks failed' >&2; exit 1\n")
    hook = pod("eu-enlarge-volumes-x", phase="Failed")
    hook["metadata"]["labels"] = {"app.kubernetes.io/component": "enlarge-volumes"}
    (helm / "pods").write_text(json.dumps({"items": [hook]}))
    answer = f'case "$*" in *" logs "*) echo disk1 is not drained ;; *) cat {helm}/pods ;; esac\n'
    (helm / "kubectl_answer").write_text(answer)

    with pytest.raises(SubstrateError, match="eu-enlarge-volumes-x reports: disk1 is not drained"):
        HelmReleaseKind(HelmReleases()).create(inputs("eu", "r:1"))


def test_the_stack_file_goes_before_what_was_changed_by_hand(helm: Path) -> None:
    """Helm 4 refuses to change a field that kubectl has set, unless it is told to."""
    refusal = "echo 'conflict occurred while applying object' >&2; exit 1"
    (helm / "answer").write_text(f'case "$*" in *--force-conflicts*) ;; *) {refusal} ;; esac\n')

    _, state = HelmReleaseKind(HelmReleases()).create(inputs("eu", "r:1"))

    assert state["status"] == "running"


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        ({}, "Pending"),
        ({"conditions": [{"type": "PodScheduled", "message": "0/3 nodes"}]}, "0/3 nodes"),
        (
            container(
                {"waiting": {"message": "back-off"}},
                {"terminated": {"exitCode": 2, "message": "error:\nnewer data"}},
            ),
            "error: newer data",
        ),
        (container({"terminated": {"exitCode": 137, "reason": "OOMKilled"}}), "OOMKilled"),
    ],
)
def test_the_trouble_of_a_pod_is_its_nearest_cause(status: dict[str, Any], reason: str) -> None:
    """The server's last words go before what Kubernetes makes of them."""
    assert problem_of(pod("eu-2", **status)) == f"pod eu-2 isn't ready: {reason}"


def test_the_image_before_outlasts_other_changes(helm: Path) -> None:
    """Only another image replaces it."""
    (helm / "answer").write_text("exit 0\n")
    kind = HelmReleaseKind(HelmReleases())
    _, state = kind.create(inputs("eu", "r:1"))
    noted = [state.get("previous_image")]

    for image in ("r:2", "r:2", "r:3"):
        state = kind.update("", state, inputs("eu", image))
        noted.append(state.get("previous_image"))

    assert noted == [None, "r:1", "r:1", "r:2"]


@pytest.mark.parametrize(
    ("regions", "before"),
    [
        ([("r:3", None), ("r:3", None)], None),
        ([("r:3", "r:2"), ("r:3", "r:2")], "r:2"),
        ([("r:3", "r:2"), ("r:2", "r:1")], "r:2"),  # the second one has failed
        ([("r:2", "r:1"), ("r:2", "r:1")], "r:2"),  # the first one has
        ([("r:2", "r:3"), ("r:2", "r:3")], "r:2"),  # rolled back already
    ],
)
def test_a_rollback_goes_back_by_one_image(
    regions: list[tuple[str, str | None]], before: str | None, tmp_path: Path
) -> None:
    """However far the upgrade to the stack file's image has come."""
    stack_file = tmp_path / "Pulumi.test.yaml"
    stack_file.write_text(json.dumps({"config": {"rucket:topology": {"image": "r:3"}}}))
    resources = [
        {"type": HelmReleaseKind.token, "outputs": {"image": image, "previous_image": previous}}
        for image, previous in regions
    ]

    assert rollback_variables(resources, stack_file).get(IMAGE) == before


def test_no_upgrade_is_finished_while_a_pod_runs_an_earlier_release(helm: Path) -> None:
    """Each pod is asked from within; an earlier release doesn't know the question."""
    (helm / "pods").write_text(json.dumps({"items": [pod("eu-0"), pod("eu-1")]}))
    script = f"""case "$*" in
*" get pods "*) cat {helm}/pods ;;
*pod/eu-0*) EARLIER ;;
*--dry-run*) echo '{{"is_finished": false, "newest_version": 4}}' ;;
*finish-upgrade*) touch {helm}/finished ;;
esac
"""
    region = RegionOutputs("eu", ("http://eu.eu.svc",), (), "eu", "a", "b", pods=Pods("eu", "eu"))
    earlier = "echo 'No such option: --dry-run' >&2; exit 2"
    (helm / "kubectl_answer").write_text(script.replace("EARLIER", earlier))
    with pytest.raises(StackError, match="nodes in eu still run an earlier release"):
        list(finalize_upgrades([region]))
    assert not (helm / "finished").exists()
    (helm / "kubectl_answer").write_text(script.replace("pod/eu-0", "pod/none"))

    assert list(finalize_upgrades([region])) == ["eu: the upgrade is finalized"]
    assert (helm / "finished").exists()
