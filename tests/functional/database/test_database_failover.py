"""The chaos kit checks a cluster whose metadata is in PostgreSQL under Patroni."""

from contextlib import ExitStack

import pytest
from rich.console import Console

from chaos.execution import run_scenario
from chaos.faults.group_faults import NodeFault
from chaos.faults.server_faults import Pause
from chaos.scenario import Hypothesis, Load, PlannedFault, Requirement, Scenario
from chaos.stages.cluster_stage import local_cluster_stage
from chaos.system.group import NodeRole
from rucket_platform.faults.processes import Role
from rucket_platform.tools.progress import Progress
from rucket_platform.tools.toxiproxy import ensure_toxiproxy
from tests.support.patroni import running_patroni, url_of
from tests.support.polling import wait_until
from tests.support.postgres_relay import postgres_relay


class KillPrimary:
    name = "kill -9 of the primary"

    def __init__(self, patroni):
        self._patroni = patroni

    def begin(self, _):
        self._patroni.kill(self._patroni.await_primary())

    def end(self, _):
        self._patroni.await_primary()


class LoseCommitResponses:
    name = "lost responses to commits"

    def __init__(self, patroni, relays):
        self._patroni, self._relays = patroni, relays

    def begin(self, _):
        self._relays[self._patroni.await_primary()].losses_left = 3

    def end(self, _):
        relays = self._relays.values()
        wait_until(lambda: not any(each.losses_left for each in relays), "responses are lost")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("rounds", [0, pytest.param(2, marks=pytest.mark.slow)])
@pytest.mark.slow
def test_no_write_is_lost_or_reordered_by_database_faults(rounds):
    progress = Progress(Console(stderr=True))
    with ExitStack() as stack:
        patroni = stack.enter_context(running_patroni())
        relays = {port: stack.enter_context(postgres_relay(port)) for port in patroni.ports}
        url = url_of(relay.server_address[1] for relay in relays.values())
        lose, freeze = (
            LoseCommitResponses(patroni, relays),
            NodeFault(NodeRole.LEADER, Pause(Role.NODE)),
        )
        faults = [PlannedFault(lose, 3, 1), PlannedFault(KillPrimary(patroni), 8, 1)]
        for start_s in range(20, 20 + rounds * 25, 25):
            faults += [PlannedFault(freeze, start_s, 10), PlannedFault(lose, start_s + 18, 1)]
        scenario = Scenario(
            "database-failover",
            "The cluster survives faults of its database and its writer.",
            tuple(faults),
            duration_s=faults[-1].end_s + 15,
            needs=frozenset({Requirement.CLUSTER}),
            load=Load(sizes_bytes=(100, 9_000, 200_000), is_versioned=bool(rounds)),
            hypothesis=Hypothesis(recovery_s_max=60, fault_failure_count_min=1),
            settings={"database": {"url": url, "password_file": str(patroni.password_file)}},
        )
        stage = stack.enter_context(local_cluster_stage(scenario, ensure_toxiproxy(progress), 3))

        result = run_scenario(scenario, stage, 1, progress)

    assert result.passed, [verdict for verdict in result.verdicts if not verdict.passed]
