"""A node with parity, from the stack file to its settings, its unit and its erasure."""

import json
import tomllib
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rucket.config.settings import Settings
from rucket.datadir.machine_records import DiskRecord, KnownDisk, Store, write_record
from rucket_platform.errors import SubstrateError, TopologyError
from rucket_platform.hosts.node_requirements import directories_of
from rucket_platform.hosts.unit import render_unit
from rucket_platform.settings_file.device_section import device_settings, machine_settings
from rucket_platform.settings_file.server_config import ServerSettings, render
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.substrates import data_directories
from rucket_platform.substrates.disk_changes import change_disks
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.substrate import NodePlan
from tests.unit.platform.topologies import contained, members, node, region

DEVICES = [{"path": name} for name in "abc"]


def _settings(directory: str = "/mnt", **changes) -> ServerSettings:
    (read,) = read_topology(node(**{"devices": DEVICES, "parity": True} | changes)).regions[0].nodes
    sections = {
        "storage": device_settings(read, directory),
        "machine": machine_settings(read, directory),
    }
    return ServerSettings("127.0.0.1", 1, 2, "eu", f"{directory}/a", "root", "a-secret", sections)


def test_the_server_accepts_the_settings() -> None:
    settings = Settings(**tomllib.loads(render(_settings())))

    assert list(map(str, settings.machine.disks)) == ["/mnt/a", "/mnt/b", "/mnt/c"]


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        (node(parity=True, devices=DEVICES[:2]), "parity needs 3 to 64"),
        (node(parity=True, devices=[*DEVICES, {"path": "d", "weight": 2}]), "Remove `weight`"),
        (region(nodes=members(1, 2, 3, parity=True, devices=DEVICES)), "a region with one node"),
        (contained(**node(parity=True, devices=DEVICES)), "only one device"),
        (node(settings={"machine": {"disks": ["/a"]}}), "is determined by"),
    ],
)
def test_an_unusable_declaration_is_refused(config, reason: str) -> None:
    with pytest.raises(TopologyError, match=reason):
        read_topology(config)


def test_a_host_starts_the_service_without_any_one_disk() -> None:
    sections = _settings().sections

    unit = render_unit("/mnt/a", None, sections)

    assert [each["role"] for each in directories_of("/mnt/a", sections)] == ["blobs"] * 3
    assert "\nRequiresMountsFor" not in unit
    assert unit.count("ReadWritePaths=-/mnt/") == 3


@pytest.mark.parametrize("is_reverse", [False, True])
@pytest.mark.parametrize("changes", [{"parity": False}, {"devices": [{"path": "d"}, *DEVICES]}])
def test_up_neither_converts_a_node_nor_changes_its_disks(changes, *, is_reverse: bool) -> None:
    current, planned = (_settings(), _settings(**changes))[:: -1 if is_reverse else 1]
    peers = SimpleNamespace(settings=lambda _: tomllib.loads(render(current)))
    plan = NodePlan("eu", "eu-1", Path("/mnt"), (), planned, start_timeout_s=0.0)

    change_disks(replace(plan, settings=current), None, peers)
    with pytest.raises(SubstrateError, match="cannot change"):
        change_disks(plan, None, peers)


def test_up_adds_disks_to_a_node_only_after_a_confirmation() -> None:
    peers = SimpleNamespace(settings=lambda _: tomllib.loads(render(_settings())))
    planned = _settings(devices=[*DEVICES, {"path": "d"}])
    plan = NodePlan("eu", "eu-1", Path("/mnt"), (), planned, start_timeout_s=0.0)

    with pytest.raises(SubstrateError, match="grow_to: 4"):
        change_disks(plan, None, peers)
    planned.sections["machine"]["grow_to"] = 4
    change_disks(plan, None, peers)


def test_erasure_covers_all_disks_of_the_store_and_nothing_else(tmp_path: Path) -> None:
    settings = _settings(str(tmp_path), devices=[*DEVICES, {"path": "d"}])
    (tmp_path / "rucket.toml").write_text(render(settings))
    for number, name in enumerate("abcd"):
        store = Store("other" if name == "d" else "own", "secret", (KnownDisk(1, "", ""),) * 4)
        disk = tmp_path / name
        write_record(disk, DiskRecord(number, store))
        for file in (
            store.data_dir(number, disk) / "rucket.json",
            store.device(number, disk) / "device.json",
        ):
            file.parent.mkdir()
            file.write_text(json.dumps({}))
    (tmp_path / "b" / "notes.txt").touch()
    assert data_directories.holds_store(str(tmp_path / "a"))

    NodeFiles(tmp_path).clean_up(tmp_path / "a", delete_data=True)

    left = {str(each.relative_to(tmp_path)) for each in tmp_path.rglob("*") if each.is_file()}
    assert {each for each in left if not each.startswith("d/")} == {"b/notes.txt"}
    assert len(left) == 4
