"""A cluster on a simulated database keeps its invariants, and planted bugs break them."""

from traceback import format_exception

import pytest

from rucket.database.confirmation import HeadConfirmer
from rucket.database.peers import Peers
from tests.simulation.cluster.safety import RedundancyLoweredError
from tests.simulation.database.run import RunFailedError, run_seed
from tests.simulation.database.scenarios import SCENARIOS
from tests.simulation.event_witness import EventTakenBackError
from tests.simulation.tiers import slow_except
from tests.simulator.database import MemoryDatabase


@pytest.mark.parametrize("seed", slow_except(range(8)))
def test_a_cluster_loses_nothing_and_heals(seed):
    run_seed(seed)


@pytest.mark.parametrize(
    "scenario",
    slow_except(SCENARIOS, "frozen-writer", "other-history", "last-commit", "unreplicated-commit"),
)
def test_a_cluster_passes_a_directed_scenario(scenario):
    run_seed(0, scenario)


@pytest.mark.slow
def test_the_same_seed_takes_the_same_steps():
    assert run_seed(2) == run_seed(2)


@pytest.mark.slow
def test_a_drain_ends_once_the_fragments_of_a_failed_upload_are_collected():
    run_seed(600060068)


def _finding(scenario):
    with pytest.raises(RunFailedError) as failure:
        run_seed(0, scenario)
    return failure.value.__cause__


def test_a_commit_without_the_fence_is_found(monkeypatch):
    monkeypatch.setattr(MemoryDatabase, "passes_fence", lambda *_: True)

    assert isinstance(_finding("frozen-writer"), EventTakenBackError)


@pytest.mark.slow
def test_a_node_that_adopts_an_unconfirmed_commit_is_found(monkeypatch):
    monkeypatch.setattr(HeadConfirmer, "_is_known", lambda *_: True)

    assert "has_detected_rollback" in "".join(format_exception(_finding("unreplicated-commit")))


@pytest.mark.slow
def test_a_node_that_deletes_without_a_majority_is_found(monkeypatch):
    monkeypatch.setattr(Peers, "is_majority", lambda *_: True)
    monkeypatch.setattr(Peers, "unaware_of", lambda *_: [])

    assert isinstance(_finding("unaware-node"), RedundancyLoweredError)


@pytest.mark.slow
def test_a_majority_that_deletes_orphans_without_the_other_nodes_is_found(monkeypatch):
    monkeypatch.setattr(Peers, "unaware_of", lambda *_: [])

    assert isinstance(_finding("absent-witness"), RedundancyLoweredError)
