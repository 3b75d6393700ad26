"""The order of the steps by which a cluster is reconfigured or grown, with fake servers."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from chaos.__main__ import _select_scenarios, _shortened
from chaos.system import changing_cluster
from chaos.system.changing_cluster import ChangingCluster
from rucket_platform.errors import AdminApiError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

_NAMES = ("node-1", "node-2", "node-3", "node-4", "node-5")


class _World:
    """Acts as the admin API of five fake servers, of which three run, and records each step."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.steps: list[str] = []
        self.reasons: Callable[[str], tuple[str, ...]] = lambda _: ()
        self._members = set(_NAMES[:3])
        monkeypatch.setattr(ChangingCluster, "admins", lambda _: [self] * len(_NAMES))
        self.cluster = ChangingCluster([self._server(name) for name in _NAMES], 3)
        self.steps.clear()

    def _server(self, name: str) -> Any:
        peers = [f"{peer}=127.0.0.1:{number}" for number, peer in enumerate(_NAMES)]
        settings = SimpleNamespace(sections={"cluster": {"peers": peers}})

        def change_settings(_section: str, values: Mapping[str, object]) -> None:
            self.steps.append(f"set {','.join(values)} {name}")

        return SimpleNamespace(
            plan=SimpleNamespace(name=name, settings=settings),
            change_settings=change_settings,
            start=lambda: self.steps.append(f"start {name}"),
        )

    def run_check(self, _check, names: Sequence[str]) -> tuple[str, ...]:
        self.steps.append(f"check {names[0]}")
        return self.reasons(names[0])

    def agreed_placement(self) -> str:
        return "3 copies, zone-aware"

    def node_health(self) -> dict[str, str]:
        return dict.fromkeys(self._members, "healthy")

    def node_names(self) -> set[str]:
        return self._members

    def add_node(self, name: str, _address: str) -> None:
        self.steps.append(f"add {name}")
        self._members.add(name)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> _World:
    """Fake servers whose steps time out after one attempt."""
    monkeypatch.setattr(changing_cluster, "_STEP_TIMEOUT_S", 0)
    return _World(monkeypatch)


def test_each_restart_follows_its_own_check(world: _World) -> None:
    """The nodes restart one at a time."""
    world.cluster.switch_placement("zone-aware")
    steps = ("check", "set placement", "start")
    assert world.steps == [f"{step} {name}" for name in _NAMES[:3] for step in steps]
    assert world.cluster.problems == []


def test_a_refusal_ends_the_rolling_restart(world: _World) -> None:
    """The problem gives the server's reason."""
    world.reasons = lambda name: ("No quorum would remain.",) if name == "node-2" else ()
    world.cluster.switch_placement("zone-aware")
    assert world.steps[-2:] == ["start node-1", "check node-2"]
    assert "stop node-2 after 0 s: No quorum would remain." in world.cluster.problems[0]


def test_a_server_without_the_check_is_restarted_and_reported(world: _World) -> None:
    """The other verdicts can then judge an older release."""

    def not_found(_: str) -> tuple[str, ...]:
        raise AdminApiError(404, "NotFound", "no such route")

    world.reasons = not_found
    world.cluster.switch_placement("zone-aware")
    assert world.steps[-1] == "start node-3"
    (problem,) = world.cluster.problems
    assert "without a safety check" in problem


def test_all_new_nodes_are_added_before_any_starts(world: _World) -> None:
    """The placement therefore changes by several nodes at once."""
    world.cluster.grow()
    assert world.steps[:2] == ["add node-4", "add node-5"]
    assert sorted(world.steps[2:]) == ["start node-4", "start node-5"]
    assert world.cluster.problems == []


def test_all_includes_both_scenarios_and_each_has_a_short_form() -> None:
    """`make chaos` runs them by default."""
    short = [_shortened(scenario) for scenario in _select_scenarios(["all"])]
    counts = {one.name: one.rebalance.object_count for one in short if one.rebalance}
    assert counts == {"cluster-placement-change": 24, "cluster-growth": 24}


def test_a_cluster_scenario_runs_under_its_released_name_and_its_new_name() -> None:
    old, new = _select_scenarios(["region-member-stays-away", "cluster-node-stays-away"])

    assert (old.name, new.name) == ("region-member-stays-away", "cluster-node-stays-away")
    assert old.description == new.description
