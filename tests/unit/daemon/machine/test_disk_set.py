"""Which disks a machine uses, and which empty directories it fills."""

from __future__ import annotations

import shutil
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.daemon.machine import disk_set
from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.disk_view import DiskViews
from rucket.daemon.machine.node_settings import plan_node
from rucket.daemon.machine.rebuilding import SETTLING_S, Rebuilding
from rucket.datadir.machine_disks import DiskState, find_store, inspect_disk
from rucket.datadir.machine_records import DiskRecord, KnownDisk, Store, write_record
from rucket.model.errors import DataDirectoryError
from rucket.ports.machine import NodeProgress

if TYPE_CHECKING:
    from pathlib import Path


def _create(paths: list[Path], store_id: str = "ours") -> Store:
    disks = tuple(KnownDisk(1, str(path), inspect_disk(path).location) for path in paths)
    store = Store(store_id, "s" * 64, disks)
    for number, path in enumerate(paths):
        write_record(path, DiskRecord(number, store))
        store.device(number, path).mkdir()
    return store


@pytest.fixture
def paths(tmp_path: Path) -> list[Path]:
    found = [tmp_path / f"data{n}" for n in range(1, 5)]
    _create(found)
    return found


def _states(paths: list[Path]) -> dict[Path, DiskState]:
    return {path: inspect_disk(path) for path in paths}


def _settled(paths: list[Path], *, is_separate: bool = True, **changes: str) -> DiskSet:
    """Returns the disks after two polls. `changes` apply to the states of empty directories."""
    store = find_store(_states(paths))
    assert store is not None
    disks = DiskSet(store, assumes_separate_disks=is_separate)
    rebuilding = Rebuilding(disks)
    for now_s in (1, 2 + SETTLING_S):
        states = _states(paths).items()
        disks.update({p: replace(each, **changes) if each.is_empty else each for p, each in states})
        rebuilding.advance(now_s, {"node-1": NodeProgress(now_s)})
    return disks


def _empty(path: Path) -> Path:
    old = path.rename(path.with_name("old"))
    path.mkdir()
    return old


def test_disks_are_recognized_at_any_path(paths: list[Path]) -> None:
    old = paths[0].rename(paths[0].with_name("old"))
    paths[3].rename(paths[0])
    old.rename(paths[3])

    disks = _settled(paths)

    plan = plan_node(disks.store, "node-1", disks.working)
    assert plan is not None
    assert plan.data_dir == paths[3] / "node_data"
    assert plan.devices == (paths[3] / "blobs_1_1", paths[0] / "blobs_4_1")


def test_an_empty_disk_that_is_mounted_as_before_is_adopted(paths: list[Path], monkeypatch) -> None:
    monkeypatch.setattr(disk_set, "paths_on_shared_disks", lambda _: [])
    _empty(paths[1])

    disks = _settled(paths, is_separate=False)

    assert disks.working == dict(enumerate(paths))
    assert {inspect_disk(path).record.store.disks[1].generation for path in paths} == {2}


def test_an_unmounted_path_is_not_filled_even_on_request(paths: list[Path], monkeypatch) -> None:
    monkeypatch.setattr(disk_set, "paths_on_shared_disks", lambda _: [])
    _empty(paths[1])
    (paths[1] / "replace").touch()

    disks = _settled(paths, location="/the/system/disk")

    assert disks.problems == {paths[1]: "no disk is mounted there"}
    assert [each.name for each in paths[1].iterdir()] == ["replace"]


def test_a_bind_mount_of_an_unmounted_path_needs_confirmation(
    paths: list[Path], monkeypatch
) -> None:
    monkeypatch.setattr(disk_set, "paths_on_shared_disks", lambda _: [])
    monkeypatch.setattr(disk_set, "mount_point_of", lambda _, path, __: path)
    _empty(paths[1])

    assert "touch" in _settled(paths, location="/mnt/disk2").problems[paths[1]]
    (paths[1] / "replace").touch()
    assert _settled(paths, location="/mnt/disk2").problems == {}
    assert [each.name for each in paths[1].iterdir()] == ["machine.json"]


def test_a_directory_on_another_of_the_disks_is_no_replacement(paths: list[Path]) -> None:
    _empty(paths[1])
    (paths[1] / "replace").touch()

    assert "shares its disk" in _settled(paths, is_separate=False).problems[paths[1]]


def test_a_replaced_disk_is_only_read_when_it_returns(paths: list[Path]) -> None:
    old = _empty(paths[1])
    (paths[1] / "replace").touch()
    assert _settled(paths).problems == {}

    disks = _settled([*paths, old])

    plan = plan_node(disks.store, "node-2", disks.working, Rebuilding(disks).sources)
    assert (plan.devices, plan.old) == ((paths[1] / "blobs_2_2",), (old / "blobs_2_1",))
    states = [each.state for each in DiskViews(disks).view(needs_progress=False).disks]
    assert states == ["ok", "rebuilding", "ok", "ok", "old"]


def test_a_spare_disk_replaces_a_missing_disk_only_on_request(paths, monkeypatch) -> None:
    monkeypatch.setattr(disk_set, "paths_on_shared_disks", lambda _: [])
    (paths[1] / "machine.json").write_text("{}")
    (spare := paths[0].with_name("spare")).mkdir()
    location = inspect_disk(paths[0]).record.store.disks[1].location

    assert "To let it replace" in _settled([*paths, spare], location=location).problems[spare]
    (spare / "replace").touch()
    assert _settled([*paths, spare], location=location).working[1] == spare


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_confirmation_names_the_working_disk_to_replace(paths, monkeypatch, encoding) -> None:
    monkeypatch.setattr(disk_set, "mount_point_of", lambda _, path, __: path)
    (spare := paths[0].with_name("spare")).mkdir()

    (spare / "replace").write_text("/elsewhere", encoding)
    assert "not the path of a disk" in _settled([*paths, spare]).problems[spare]
    (spare / "replace").write_text(f"{paths[2]}/\r\n", encoding)
    disks = _settled([*paths, spare])

    assert disks.replacements == {spare: 2}
    assert inspect_disk(spare).record is None, "the nodes have not reported a complete store"


def test_a_container_layer_is_never_adopted(paths: list[Path], monkeypatch) -> None:
    monkeypatch.setattr(disk_set, "paths_on_shared_disks", lambda _: [])
    monkeypatch.setattr(disk_set, "is_container_layer", lambda _: True)
    _empty(paths[1])

    assert _settled(paths, is_separate=False).problems == {paths[1]: "no disk is mounted there"}


def test_no_disk_becomes_obsolete_while_the_metadata_has_no_majority(paths: list[Path]) -> None:
    old = _empty(paths[1])
    (paths[1] / "replace").touch()
    (paths[2] / "machine.json").write_text("{}")

    assert "too many disks have failed" in _settled(paths).problems[paths[1]]
    assert _settled([old, paths[0], *paths[2:]]).working[1] == old


def test_copies_and_foreign_or_damaged_disks_are_left_alone(paths: list[Path]) -> None:
    copy, foreign, home = (paths[0].with_name(name) for name in ("copy", "foreign", "home"))
    shutil.copytree(paths[0], copy)
    _create([foreign, foreign.with_name("b"), foreign.with_name("c")], "theirs")
    home.mkdir()
    (home / "letter.txt").touch()
    (paths[3] / "machine.json").write_text("{}")

    problems = _settled([*paths, copy, foreign, home]).problems

    assert problems.pop(paths[3]).endswith("the content is invalid")
    assert problems == {
        copy: f"it is a copy of {paths[0]}",
        foreign: "it belongs to another store",
        home: "it is not empty, and it does not belong to this store",
    }
    with pytest.raises(DataDirectoryError, match="different stores"):
        find_store(_states([paths[0], foreign]))


def test_only_a_store_that_was_never_used_is_created_again(paths: list[Path]) -> None:
    _empty(paths[3])
    assert find_store(_states(paths)) is not None

    for number, path in enumerate(paths[:3], 1):
        (path / f"blobs_{number}_1").rmdir()

    assert find_store(_states(paths)) is None


def test_one_observation_of_a_slow_disk_is_not_enough_to_adopt_it(paths: list[Path]) -> None:
    _empty(paths[1])
    (paths[1] / "replace").touch()
    states = _states(paths)
    disks = DiskSet(find_store(states), assumes_separate_disks=True)

    rebuilding = Rebuilding(disks)
    for now_s in range(1, 10):
        disks.update(states)
        rebuilding.advance(now_s, {"node-1": NodeProgress(now_s)})

    assert inspect_disk(paths[1]).record is None
