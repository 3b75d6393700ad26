"""Scenarios that break hosts of a deployed stack. No host is touched: a program stands for SSH."""

from __future__ import annotations

import io
import json
import sys
from typing import TYPE_CHECKING, Any

import pytest

from chaos.__main__ import _confirm, _select_scenarios
from chaos.errors import ChaosError
from chaos.faults.host_faults import BreakHost
from chaos.scenario import Requirement
from chaos.scenarios import SCENARIOS
from chaos.stages.server_stage import unmet_requirements
from chaos.system.stage import Stage
from rucket_platform.errors import FaultError
from rucket_platform.faults.hosts import HostFault
from rucket_platform.targets.target import Account, Target
from tests.unit.platform.faults.fake_host import host, ssh
from tests.unit.platform.stacks.status_endpoints import Region, endpoint, nobody

if TYPE_CHECKING:
    from pathlib import Path

__all__ = ["endpoint"]  # a fixture


def stage(*endpoints: str) -> Stage:
    target = Target("test/eu", endpoints, "eu", (Account("root", "root", "hush"),))
    return Stage(target, (), hosts=(host(),))


def members(*roles: str) -> list[dict[str, Any]]:
    return [
        {"name": f"eu-{number}", "role": role, "behind_entries": 0}
        for number, role in enumerate(roles, 1)
    ]


def test_the_host_of_the_leader_is_broken_and_mended(
    endpoint: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Any node that answers says who leads; the same host is mended, whoever leads by then."""
    journal = ssh(monkeypatch, tmp_path)
    monkeypatch.setattr(Region, "members", members("leader", "follower", "follower"))
    where, fault = stage(nobody(), endpoint), BreakHost(HostFault.REBOOT)

    fault.begin(where)
    monkeypatch.setattr(Region, "members", members("follower", "leader", "follower"))
    fault.end(where)

    asked = [json.loads(line)["operation"] for line in journal.read_text().splitlines()]
    assert asked == ["inject_fault", "clear_fault", "observe"]
    assert where.client_endpoints == where.target.endpoints


def test_nobody_is_broken_where_nobody_leads(endpoint: str) -> None:
    """The run says so instead of judging nothing."""
    with pytest.raises(FaultError, match="reports a cluster leader"):
        BreakHost(HostFault.KILL).begin(stage(endpoint))


def test_hosts_are_broken_only_where_a_stack_has_enough() -> None:
    """Elsewhere these scenarios are skipped, and say what they need."""
    chosen = [scenario for scenario in SCENARIOS if Requirement.HOSTS in scenario.needs]

    assert len(chosen) == len(HostFault)
    for scenario in chosen:
        here = {"has_endpoint": True, "has_command": False}
        assert unmet_requirements(scenario, **here, host_count=3) == []
        assert unmet_requirements(scenario, **here, host_count=1) == [Requirement.HOSTS]
        assert unmet_requirements(scenario, **here) == [Requirement.HOSTS]


def test_hosts_and_pods_are_broken_only_by_name() -> None:
    """`all` is what runs unless something else is asked for."""
    others = {one.name for one in SCENARIOS if not one.name.startswith(("host-", "pod-"))}

    assert {scenario.name for scenario in _select_scenarios(["all"])} == others
    asked_for = _select_scenarios(["all", "host-kill"])
    assert {scenario.name for scenario in asked_for} == others | {"host-kill"}


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_whoever_keeps_data_is_asked_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """By the name of the stack; where nobody can answer, an option does."""
    monkeypatch.setattr(sys, "stdin", io.StringIO())
    with pytest.raises(ChaosError, match=r"keeps its data .* Pass --yes to confirm"):
        _confirm("prod", ["eu-a"])

    monkeypatch.setattr(sys, "stdin", Terminal("yes\n"))
    with pytest.raises(ChaosError, match="no fault was injected"):
        _confirm("prod", ["eu-a"])

    monkeypatch.setattr(sys, "stdin", Terminal("prod\n"))
    _confirm("prod", ["eu-a"])
