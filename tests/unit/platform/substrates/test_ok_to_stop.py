"""A rolling restart follows the cluster's `ok-to-stop` check."""

from pathlib import Path

import pytest

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates import blockers
from rucket_platform.substrates.rolling_restarts import wait_to_restart
from tests.unit.platform.scripted_cluster import ScriptedCluster


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blockers, "_PAUSE_S", 0.0)


def _restart(cluster: ScriptedCluster) -> None:
    with wait_to_restart(cluster.present, cluster):
        cluster.stop()


def test_ready_nodes_are_not_enough_if_objects_would_become_unreadable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ScriptedCluster(tmp_path)
    cluster.verdicts = [False]
    with pytest.raises(SubstrateError, match=r"Blobs are at risk.*RUCKET_ALLOW_DOWNTIME=eu"):
        _restart(cluster)
    assert cluster.is_running()

    monkeypatch.setenv("RUCKET_ALLOW_DOWNTIME", "us eu")
    _restart(cluster)

    assert not cluster.is_running()


def test_a_restart_outwaits_its_timeout_while_repair_makes_progress(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path)
    cluster.verdicts, cluster.missing = [False, False, True], [9, 4, 0]

    _restart(cluster)

    assert cluster.events[-2:] == ["ok-to-stop eu-1: True", "stop"]


def test_repair_that_has_stalled_ends_the_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blockers, "_STALLED_REPAIR_S", 0.01)
    cluster = ScriptedCluster(tmp_path)
    cluster.verdicts, cluster.missing = [False], [9]

    with pytest.raises(SubstrateError, match="was left unchanged"):
        _restart(cluster)


def test_a_node_that_is_down_does_not_block_what_the_check_allows(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, size=4)
    cluster.down = {"eu-4"}

    _restart(cluster)

    assert cluster.events == ["ok-to-stop eu-1: True", "stop"]


@pytest.mark.parametrize("size", [1, 2])
def test_a_region_that_can_never_spare_a_node_restarts_anyway(tmp_path: Path, size: int) -> None:
    cluster = ScriptedCluster(tmp_path, size=size)
    cluster.verdicts = [False]

    _restart(cluster)

    assert cluster.events == ["stop"]
