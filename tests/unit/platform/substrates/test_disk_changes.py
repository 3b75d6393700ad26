"""A node changes its disks only in steps that its cluster can survive."""

import shutil
from pathlib import Path

import pytest

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates import blockers, cluster_checks, data_directories
from rucket_platform.substrates.disk_changes import change_disks, finish_disk_change
from tests.unit.platform.scripted_cluster import ScriptedCluster


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blockers, "_PAUSE_S", 0.0)


def _change(cluster: ScriptedCluster, disks: str, *, deletes_data: bool = False) -> None:
    change_disks(cluster.plan(disks, deletes_data=deletes_data), cluster, cluster)


def test_a_node_is_rebuilt_between_two_checks_and_its_backfill(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, "a b")
    cluster.missing = [0, 0, 9, 4, 0]

    _change(cluster, "new b", deletes_data=True)

    assert cluster.events == [
        *("safe-to-destroy eu-1: True", "stop", "safe-to-destroy eu-1: True"),
        *("run new:empty b:empty", "safe-to-destroy eu-2: True"),
    ]
    assert cluster.missing == [0]
    assert (tmp_path / "a" / "reserve").exists()


def test_a_node_that_is_not_safe_to_destroy_keeps_running(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path)
    cluster.verdicts = [False]

    with pytest.raises(SubstrateError, match=r"No data was deleted\. Blobs are at risk"):
        _change(cluster, "new")

    assert "stop" not in cluster.events


def test_a_node_that_took_a_last_write_returns_to_its_old_disks(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, "a b")
    cluster.verdicts = [True, False]

    with pytest.raises(SubstrateError, match="No data was deleted"):
        _change(cluster, "new b", deletes_data=True)

    assert cluster.events[-1] == "run a b"


def test_a_backlog_that_writes_keep_above_zero_is_judged_by_the_blobs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_checks, "_STEADY_BACKLOG_S", 0.0)
    cluster = ScriptedCluster(tmp_path)
    cluster.missing = [2]

    _change(cluster, "new")

    assert cluster.events[-2:] == ["safe-to-destroy eu-2: True", "safe-to-destroy eu-3: True"]


@pytest.mark.parametrize("deletes_data", [False, True])
def test_old_disks_are_erased_after_the_backfill_and_only_with_data_delete(
    tmp_path: Path, *, deletes_data: bool
) -> None:
    cluster = ScriptedCluster(tmp_path)
    _change(cluster, "new")
    former = (str(tmp_path / "a"),)
    plan = cluster.plan("new", former_directories=former, deletes_data=deletes_data)
    cluster.verdicts = [False]
    with pytest.raises(SubstrateError, match="has not regained full redundancy"):
        finish_disk_change(plan, cluster, cluster)
    assert (tmp_path / "a" / "reserve").exists()

    cluster.verdicts = [True]
    finish_disk_change(plan, cluster, cluster)

    assert (tmp_path / "a" / "reserve").exists() != deletes_data


def test_a_node_returns_to_a_former_disk_without_its_outdated_data(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path)
    _change(cluster, "new")

    _change(cluster, "a")

    assert "run a:empty" in cluster.events


@pytest.mark.parametrize(("disks", "reason"), [("full", "is not empty"), ("a/below", "overlaps")])
def test_an_unsuitable_new_directory_is_refused(tmp_path: Path, disks: str, reason: str) -> None:
    cluster = ScriptedCluster(tmp_path)
    (tmp_path / "full" / "photos").mkdir(parents=True)

    with pytest.raises(SubstrateError, match=reason):
        _change(cluster, disks)

    assert cluster.events == []


@pytest.mark.parametrize("size", [1, 3])
def test_a_blob_disk_is_drained_before_it_is_left_out(tmp_path: Path, size: int) -> None:
    cluster = ScriptedCluster(tmp_path, "a b", size)
    cluster.device_states = ["draining", "draining", "drained", "unread"]

    _change(cluster, "a c")

    assert cluster.events == ["run a c:empty b:draining", "run a c"]
    assert cluster.device_states == ["unread"]


def test_a_dead_blob_disk_is_forgotten_once_the_cluster_has_repaired_it(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, "a b")
    shutil.rmtree(tmp_path / "b")
    cluster.device_states = ["lost"]
    plan = cluster.plan("a", former_directories=(str(tmp_path / "a"), str(tmp_path / "b")))

    change_disks(plan, cluster, cluster)
    finish_disk_change(plan, cluster, cluster)

    assert cluster.events == ["safe-to-destroy eu-2: True", "forget 1"]


def test_a_single_server_keeps_a_blob_disk_that_is_not_mounted(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, "a b", size=1)
    shutil.rmtree(tmp_path / "b")

    with pytest.raises(SubstrateError, match="no other copy"):
        _change(cluster, "a")


def test_a_stopped_single_server_follows_its_data_but_does_not_start_empty(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, size=1)
    cluster.stop()
    with pytest.raises(SubstrateError, match="RUCKET_LOST_REGIONS=eu"):
        _change(cluster, "new")

    (tmp_path / "a").rename(tmp_path / "new")
    _change(cluster, "new")

    assert data_directories.content_of(str(tmp_path / "new")) == data_directories.USED


@pytest.mark.parametrize("size", [1, 3])
def test_unrelated_files_do_not_count_as_the_moved_data_of_a_stopped_node(
    tmp_path: Path, size: int
) -> None:
    cluster = ScriptedCluster(tmp_path, size=size)
    cluster.stop()
    (tmp_path / "full" / "photos").mkdir(parents=True)

    with pytest.raises(SubstrateError, match="is not empty"):
        _change(cluster, "full")


@pytest.mark.parametrize("disks", ["a b", "a c"])
def test_a_rebuild_that_has_erased_a_disk_is_completed_after_any_edit(
    tmp_path: Path, disks: str
) -> None:
    cluster = ScriptedCluster(tmp_path, "a b")
    cluster.refuses_to_start = True
    with pytest.raises(SubstrateError, match="settings are invalid"):
        _change(cluster, "new b", deletes_data=True)
    cluster.refuses_to_start = False

    _change(cluster, disks)

    assert f"run a:empty {disks[-1]}:empty" in cluster.events
    assert data_directories.content_of(str(tmp_path / "a")) == data_directories.USED


def test_a_single_server_is_not_rebuilt_on_a_retired_directory(tmp_path: Path) -> None:
    cluster = ScriptedCluster(tmp_path, size=1)
    data_directories.retire(str(tmp_path / "a"))

    _change(cluster, "a")

    assert cluster.events == []
    assert (tmp_path / "a" / "reserve").exists()


def test_erasing_spares_the_data_directory_of_another_node(tmp_path: Path) -> None:
    other = tmp_path / "below" / "other"
    other.mkdir(parents=True)
    for directory in (tmp_path, other):
        (directory / "rucket.json").touch()

    data_directories.retire(str(tmp_path))
    data_directories.erase(str(tmp_path), keep=[])

    assert list(tmp_path.rglob("*.json")) == [other / "rucket.json"]


def test_erasing_spares_live_data_and_a_directory_that_holds_a_new_one(tmp_path: Path) -> None:
    old, link = tmp_path / "old", tmp_path / "link"
    (old / "new").mkdir(parents=True)
    link.symlink_to(old)

    data_directories.erase(str(old), keep=[])
    data_directories.retire(str(old))
    data_directories.erase(str(old), keep=[str(link / "new")])

    assert (old / "new").exists()


@pytest.mark.parametrize(
    ("disks", "deletes_data", "erased"), [("new c", False, ""), ("new b", True, "b a")]
)
def test_a_disk_change_reports_the_erased_directories(
    tmp_path, caplog, disks, deletes_data, erased
):
    cluster = ScriptedCluster(tmp_path, "a b")
    former = str(tmp_path / "a"), str(tmp_path / "b")
    plan = cluster.plan(disks, former_directories=former, deletes_data=deletes_data)

    change_disks(plan, cluster, cluster)
    finish_disk_change(plan, cluster, cluster)
    finish_disk_change(plan, cluster, cluster)

    assert [line for line in caplog.messages if "Erased" in line] == [
        f"Erased the former data of node eu-1 in {tmp_path / name}." for name in erased.split()
    ]


def test_a_rebuild_does_not_erase_a_blob_disk_whose_data_is_kept(tmp_path):
    cluster = ScriptedCluster(tmp_path, "a b")

    with pytest.raises(SubstrateError, match=f"would erase {tmp_path / 'b'}"):
        _change(cluster, "new b")
    assert cluster.events == []
    _change(cluster, "new c")

    assert "run new:empty c:empty" in cluster.events
    assert (tmp_path / "b" / "reserve").exists()
