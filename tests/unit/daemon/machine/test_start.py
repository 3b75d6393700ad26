"""Which stores get parity, and what a machine refuses before it writes anything."""

from __future__ import annotations

import shutil
import socket
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rucket.config.from_minio.minio import MinioCommand, Translation, translate
from rucket.config.sources import load_settings
from rucket.daemon.machine.addresses import reserve_addresses, reserve_shared
from rucket.daemon.machine.creation import plan_store
from rucket.daemon.machine.node_settings import forget_replaced_devices, plan_node, worker_count
from rucket.daemon.machine.start import check_machine_start
from rucket.daemon.startup.preflight import check_addresses
from rucket.daemon.startup.start_checks import check_machine
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_disks import find_store, inspect_disk
from rucket.datadir.machine_records import DiskRecord, Store, write_record
from rucket.devices.node_devices import prepare_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, DataDirectoryError, OperatingError
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.store.blobs.devices.device_preparation import read_registry
from tests.support.server import free_ports

if TYPE_CHECKING:
    from rucket.config.settings import Settings

_ROOT = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "minio123"}
_SEPARATE = "RUCKET__STORAGE__ASSUME_SEPARATE_DISKS"
_DISKS = ["data1", "data2", "data3", "data4"]


@pytest.fixture(autouse=True)
def on_separate_disks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv(_SEPARATE, "true")


def _translated(directories: str = "data{1...4}") -> Translation:
    return translate(MinioCommand([directories]), _ROOT)


def _settings(disks: list[str] = _DISKS, workers: int = 1, **machine: object) -> Settings:
    server = {"bind": f"127.0.0.1:{free_ports(1)[0]}", "workers": workers}
    values = {"machine": {"disks": disks, **machine}, "metrics": {"enabled": False}}
    return load_settings(None, {**values, "server": server})


def _plan(settings: Settings) -> Store:
    return plan_store(settings, {path: inspect_disk(path) for path in settings.machine.disks})


def _create_store() -> None:
    store = _plan(settings := _settings())
    for number, path in enumerate(settings.machine.disks):
        write_record(path, DiskRecord(number, store))
        store.device(number, path).mkdir()


def _create_single_server(*draining: str) -> None:
    paths = ("data1/blobs", *_DISKS[1:])
    devices = [{"path": path, "draining": path in draining} for path in paths]
    settings = load_settings(None, {"storage": {"data_dir": "data1", "devices": devices}})
    prepare_node_devices(settings.storage)


def test_a_new_store_on_separate_disks_gets_parity_and_its_buckets(tmp_path: Path) -> None:
    Path("data1/photos").mkdir(parents=True)
    Path("data2/lost+found").mkdir(parents=True)

    translation = _translated()

    assert translation.settings.machine.disks == tuple(tmp_path / name for name in _DISKS)
    assert [each.name for each in translation.settings.declare.buckets] == ["photos"]
    assert translation.warnings == ()


@pytest.mark.parametrize(
    ("directories", "variable", "value"),
    [
        ("data{1...2}", _SEPARATE, "true"),
        ("data{1...4}", _SEPARATE, "false"),
        ("data{1...4}", "RUCKET__STORAGE__SYNC__DATA", "never"),
    ],
)
def test_other_new_stores_work_as_before(
    monkeypatch, directories: str, variable: str, value: str
) -> None:
    monkeypatch.setenv(variable, value)

    translation = _translated(directories)

    assert translation.settings.machine.disks == ()
    assert translation.settings.storage.warn_without_redundancy
    assert "without redundancy" in translation.warnings[0]


def test_an_existing_store_keeps_its_layout_until_it_is_converted(monkeypatch) -> None:
    _create_single_server()

    assert _translated().settings.machine.disks == ()
    with pytest.raises(DataDirectoryError, match=r"set machine\.convert"):
        check_machine_start(_settings())
    monkeypatch.setenv("RUCKET__MACHINE__CONVERT", "true")
    assert _plan(_translated().settings).is_converted


def test_an_existing_store_whose_first_disk_is_gone_is_not_taken_for_a_new_store() -> None:
    _create_single_server()
    Path("data1").rename("gone")

    assert _translated().settings.machine.disks == ()
    with pytest.raises(DataDirectoryError, match="because it contains"):
        check_machine_start(_settings(convert=True))


def test_the_first_disk_of_a_converted_store_is_not_taken_for_an_interrupted_creation() -> None:
    _create_single_server()
    store, first = _plan(_settings(convert=True)), Path("data1").absolute()
    write_record(first, DiskRecord(0, store))
    assert find_store({first: inspect_disk(first)}) is None

    Path(DataDirectory(str(first), OsDisk()).raft_log).mkdir()

    assert find_store({first: inspect_disk(first)}) == store


def test_an_old_device_is_forgotten_if_its_disk_is_replaced_during_the_conversion() -> None:
    _create_single_server(*_DISKS[1:])
    store = _plan(settings := _settings(convert=True))
    first, second, *others = store.disks
    store = replace(store, disks=(first, replace(second, generation=2), *others))
    for name in ("data2", "data3"):  # The third disk is only unmounted.
        shutil.rmtree(name)

    forget_replaced_devices(
        store, plan_node(store, "node-1", dict(enumerate(settings.machine.disks)))
    )

    directory = settings.storage.model_copy(update={"data_dir": Path(first.path)}).directory
    registry = read_registry(directory.disk, directory.devices)
    assert [each.path for each in registry if each.is_forgotten] == [second.path]


def test_a_store_with_parity_never_opens_as_a_single_server(monkeypatch) -> None:
    _create_store()
    Path("data1").rename("gone")
    monkeypatch.delenv(_SEPARATE)

    assert len(_translated().settings.machine.disks) == 4
    with pytest.raises(ConfigurationError, match="List all disks"):
        _translated("data{2...3}")
    with pytest.raises(DataDirectoryError, match="one disk of a store with parity"):
        check_machine(_translated("data2").settings)


def test_a_new_store_does_not_hide_the_store_in_the_data_directory(monkeypatch) -> None:
    _create_single_server()
    monkeypatch.setenv("RUCKET__STORAGE__DATA_DIR", "data1")

    with pytest.raises(DataDirectoryError, match="would hide"):
        check_machine_start(_settings(["a", "b", "c"]))


def test_the_check_accepts_a_new_store_and_writes_nothing() -> None:
    assert check_machine_start(_settings()) is False
    assert list(Path().iterdir()) == []


def test_directories_on_one_disk_are_refused(monkeypatch) -> None:
    monkeypatch.delenv(_SEPARATE)

    with pytest.raises(DataDirectoryError, match="not on separate disks"):
        check_machine_start(_settings())


@pytest.mark.parametrize(
    ("directories", "parity", "message"),
    [
        ("data{1...2}", "EC:1", "parity needs 3 to 64 disks"),
        ("data1", "ec:2", "parity needs 3 to 64 disks"),
        ("data{1...3}", "EC:2", "Use EC:1"),
    ],
)
def test_a_new_store_without_the_requested_parity_is_refused(directories, parity, message) -> None:
    variables = _ROOT | {"MINIO_STORAGE_CLASS_STANDARD": parity}

    with pytest.raises(ConfigurationError, match=message):
        translate(MinioCommand([directories]), variables)
    assert translate(MinioCommand(["data{1...17}"]), variables).warnings == ()


def test_the_check_previews_a_growth_and_writes_nothing() -> None:
    _create_store()
    previews, disks = [], [*_DISKS, "data5", "data6"]

    check_machine_start(_settings(disks), previews.append)
    check_machine_start(_settings(disks, grow_to=6), previews.append)

    assert all("from 2+2 to 4+2" in each for each in previews)
    assert ["To confirm" in each for each in previews] == [True, False]
    assert sorted(each.name for each in Path().iterdir()) == _DISKS
    with pytest.raises(DataDirectoryError, match="2 other directories are empty"):
        check_machine_start(_settings(disks, grow_to=7))
    (Path("data4") / "machine.json").write_text("{}")
    with pytest.raises(DataDirectoryError, match="a disk is missing"):
        check_machine_start(_settings(disks, grow_to=6))


def test_a_store_grows_only_after_its_upgrade_is_finalized(monkeypatch) -> None:
    _create_store()
    store = find_store({Path(each): inspect_disk(Path(each)) for each in _DISKS})
    node = DataDirectory(str(store.data_dir(0, Path("data1").absolute())), OsDisk())
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("rucket.datadir.data_directory.NEWEST_CLUSTER_VERSION", 8)
        node.prepare(SystemClock(), SystemRandom())
    monkeypatch.setenv("RUCKET__STORAGE__FINISH_UPGRADES", "manual")
    settings = _settings([*_DISKS, "data5", "data6"], grow_to=6)

    with pytest.raises(DataDirectoryError, match="rucket cluster finish-upgrade"):
        check_machine_start(settings)

    node.upgrade_format(NEWEST_CLUSTER_VERSION)
    check_machine_start(settings, (previews := []).append)
    assert "The next start adds the disks" in previews[0]


def test_a_store_refuses_too_few_disks() -> None:
    _create_store()

    with pytest.raises(DataDirectoryError, match="only 2 of the store's 4 disks"):
        check_machine_start(_settings(["a", "b", "data3", "data4"]))


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"machine": {"disks": ["a", "b"]}}, "parity needs 3 to 64"),
        ({"machine": {"disks": ["a", "b", "a"]}}, "twice"),
        ({"machine": {"peer_bind": "0.0.0.0:9010"}}, "a specific IP address"),
        (
            {"machine": {"disks": _DISKS}, "storage": {"devices": [{"path": "a"}]}},
            "cannot be combined",
        ),
        ({"machine": {"disks": _DISKS}, "storage": {"sync": {"data": "never"}}}, "storage.sync"),
    ],
)
def test_invalid_settings_are_refused(values: dict[str, dict[str, object]], message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        load_settings(None, values)


@pytest.mark.parametrize(("workers", "shares"), [(1, [1, 1, 1]), (8, [3, 3, 2])])
def test_the_nodes_share_the_workers(workers: int, shares: list[int]) -> None:
    store = _plan(settings := _settings(workers=workers))

    assert [worker_count(settings, store, f"node-{n}") for n in (1, 2, 3)] == shares


def test_the_ports_are_reserved_before_any_node_listens() -> None:
    settings = _settings()
    with ExitStack() as stack:
        stack.enter_context(reserve_shared(settings.server.bind_address))
        peer = reserve_addresses(settings, ["node-1"], stack).peers["node-1"]

        with pytest.raises(OperatingError, match="can't listen"):
            check_addresses(settings)
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind((peer.host, peer.port + 1))
