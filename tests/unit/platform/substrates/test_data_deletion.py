"""A deployment deletes every file that Rucket creates, and no other file."""

import json
import re

import pytest

from rucket_platform.substrates import data_directories
from rucket_platform.substrates.node_files import NodeFiles
from tests.support.paths import REPOSITORY

UNRELATED = {
    "reports/q1.txt",
    "notes.txt",
    "keys/id_rsa",
    "index/home.html",
    "files/a",
    "blobs/a",
    "embedded-firmware/a",
    "rolled-back-releases/a",
    "damaged-disk-copy/a",
    "forgotten-photos/a",
    "consensus-damaged-notes/a",
    "consensus-left-over/a",
    "checkpoints/model.ckpt",
    "checkpoints/model.ckpt.new",
    "checkpoints/disk.damaged",
    "index/index.db.backup",
    "seed/plants.new",
    "wal.new/a",
    "wal/._0000000001.wal",
    "wal/@eaDir/0000000001.wal",
    "blobs/files/ab/.DS_Store",
    "state/notes.json",
    "damaged-0123cdef/notes.txt",
}
BLOB = "ab" * 16
EXAMPLES = {
    "NNNNNNNNNN": "0000000001",
    r"spare-N": "spare-1",
    r"(wal-repaired/|consensus-damaged-\w+)\n": r"\1/0000000001.wal\n",
    r"/N/\n": "/1/0000000001.wal\n",
    r"((?:-0123cdef|moving-out)/)\n": r"\1index/index.db\n",
    "buckets/ID": "buckets/1",
    "summaries/ID": "summaries/SEG",
    "SEG": "0123456789ab",
    "ID": BLOB,
    "PPPP": "b101",
    "XX|DD": "ab",
    "/X/": "/0/",
    "MS-RANDOM": f"{1:015}-{1:016}",
    "RANGE": "1h",
    r"(?m)^owner\.json": "blobs/owner.json",
    r"tmp-\*": f"tmp-{1:024}",
    r"run/\n": "run/jobs\n",
    r"run/devices/\n": "run/devices/1.lost\n",
    "leases/NAME": f"leases/gateway-{1:016}",
    "cursors/NAME": "cursors/copies",
}
"""Turns each pattern in the manual into the path of a file."""


def documented_files():
    manual = (REPOSITORY / "docs/internals/on_disk_format.md").read_text()
    tables = manual.partition("## Disks of a machine with parity")[0]
    tables = tables.replace("XXXXXXXX", "0123cdef").replace("POSITION", f"{12:020}")
    paths = "\n".join(re.findall(r"(?m)^\| `([^`]+)`", tables)) + "\n"
    for placeholder, example in EXAMPLES.items():
        paths = re.sub(placeholder, example, paths)
    return set(paths.split()) - {"blobs/"}


def create(directory, names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).touch()


def files_in(directory):
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}


def retire_and_erase(directory):
    data_directories.retire(str(directory))
    data_directories.erase(str(directory), keep=())


@pytest.mark.parametrize("remove", [data_directories.delete, retire_and_erase])
def test_only_the_documented_layout_is_deleted(tmp_path, remove):
    assert "rucket.json" in documented_files()
    create(tmp_path, documented_files() | UNRELATED)

    remove(tmp_path)

    assert files_in(tmp_path) == UNRELATED


@pytest.mark.parametrize("remove", [data_directories.delete, retire_and_erase])
def test_an_erased_directory_with_housekeeping_files_counts_as_empty(tmp_path, remove):
    housekeeping = {".DS_Store", "@eaDir/a", "wal/.DS_Store", "blobs/files/ab/Thumbs.db"}
    create(tmp_path, documented_files() | housekeeping)

    remove(tmp_path)

    assert files_in(tmp_path) == housekeeping
    assert data_directories.content_of(str(tmp_path)) == data_directories.EMPTY


def test_a_home_directory_does_not_count_as_empty(tmp_path):
    create(tmp_path, [".ssh/authorized_keys"])

    assert data_directories.has_content(tmp_path)


def test_temporary_files_and_archives_are_deleted(tmp_path):
    checkpoint = f"checkpoints/{12:020}.ckpt"
    archives = ["forgotten-0123cdef/index/index.db", "consensus-left-0123cdef/0000000001.wal"]
    temporary = ["rucket.json.new", "keys/sealing.key.new", "seed/checkpoint.new"]
    indexes = ["index/index.db-wal", "index/rebuilt.db-shm", "index/replaced.db-journal"]
    create(tmp_path / "data", [*archives, *temporary, *indexes])
    create(tmp_path / "data", [f"{checkpoint}.new", f"{checkpoint}.damaged"])

    data_directories.delete(tmp_path / "data")

    assert not (tmp_path / "data").exists()


def test_unrelated_files_on_a_blob_device_remain(tmp_path):
    create(tmp_path, ["device.json", f"files/ab/{BLOB}", "packed/0/0123456789ab.seg", "state/mine"])

    data_directories.delete(tmp_path)

    assert files_in(tmp_path) == {"state/mine"}


def test_unrelated_files_in_a_node_directory_remain(tmp_path):
    create(tmp_path, ["rucket.toml", "log/node.log", "data/rucket.json", "backups/monday"])
    create(tmp_path, ["log/node.log.1", "log/node.log.incident"])

    NodeFiles(tmp_path).clean_up(tmp_path / "data", delete_data=True)

    assert files_in(tmp_path) == {"backups/monday", "log/node.log.incident"}


def create_node(root, devices):
    """Create a node whose settings list the given devices. Each value is the device's owner."""
    create(root, ["node/data/wal/0000000001.wal"])
    (root / "node/data/rucket.json").write_text('{"node_id": "mine"}')
    tables = ", ".join(f'{{path = "{root / name}"}}' for name in devices)
    (root / "node/rucket.toml").write_text(f"[storage]\ndevices = [{tables}]\n")
    for name, owner in devices.items():
        create(root / name, [f"files/ab/{BLOB}", "state/notes"])
        if owner is not None:
            (root / name / "device.json").write_text(json.dumps({"content": {"node_id": owner}}))
    return NodeFiles(root / "node")


def test_only_the_devices_of_the_node_are_erased_and_reported(tmp_path, caplog):
    node = create_node(tmp_path, {"own": "mine", "foreign": "theirs", "unmounted": None})

    node.clean_up(node.directory / "data", delete_data=True)

    assert files_in(tmp_path) == {
        *("own/state/notes", f"unmounted/files/ab/{BLOB}", "unmounted/state/notes"),
        *("foreign/device.json", f"foreign/files/ab/{BLOB}", "foreign/state/notes"),
    }
    assert [line for line in caplog.messages if "Erased" in line] == [
        f"Erased the data of node node in {tmp_path / name}." for name in ("own", "node/data")
    ]
    assert f"Did not erase {tmp_path / 'unmounted'}" in caplog.text


def test_a_linked_data_directory_keeps_its_devices_and_settings(tmp_path, caplog):
    node = create_node(tmp_path, {"own": "mine"})
    data = node.directory / "data"
    data.symlink_to(data.rename(tmp_path / "disk"))
    before = files_in(tmp_path)

    node.clean_up(data, delete_data=True)

    assert files_in(tmp_path) == before
    assert "Erased" not in caplog.text
    assert f"{data}, because it is a symbolic link to {tmp_path / 'disk'}" in caplog.text


@pytest.mark.parametrize("name", ["node/data/blobs", "node/data/wal", "own"])
def test_data_behind_a_symbolic_link_is_reported_as_kept(tmp_path, caplog, name):
    node = create_node(tmp_path, {"own": "mine", "node/data/blobs": "mine"})
    link = tmp_path / name
    link.symlink_to(link.rename(tmp_path / "disk"))
    before = files_in(tmp_path / "disk")

    node.clean_up(node.directory / "data", delete_data=True)

    assert files_in(tmp_path / "disk") == before
    assert caplog.text.count(f"{link}, because it is a symbolic link") == 1


def test_a_missing_data_directory_is_not_reported_as_erased(tmp_path, caplog):
    NodeFiles(tmp_path).clean_up(tmp_path / "unmounted", delete_data=True)

    assert "Erased" not in caplog.text


def test_another_disk_in_place_of_the_data_directory_is_not_erased(tmp_path, caplog):
    foreign = {"state/terraform.tfstate", "run/1/results.csv", "wal/000001", "LOCK"}
    create(tmp_path / "disk", foreign)

    NodeFiles(tmp_path).clean_up(tmp_path / "disk", delete_data=True)

    assert files_in(tmp_path / "disk") == foreign
    assert f"Found no data of node {tmp_path.name} in {tmp_path / 'disk'}" in caplog.text


def test_status_files_below_an_unmounted_disk_are_not_reported_as_data(tmp_path, caplog):
    create(tmp_path / "disk", ["run/jobs", "state/clock.json", "state/history/7d.v1"])

    NodeFiles(tmp_path).clean_up(tmp_path / "disk", delete_data=True)

    assert not (tmp_path / "disk").exists()
    assert "Erased" not in caplog.text


@pytest.mark.parametrize("name", ["consensus.json", "consensus.json.new", "reserve"])
def test_a_file_in_an_unidentified_directory_is_not_erased(tmp_path, name):
    create(tmp_path / "disk", [name])

    NodeFiles(tmp_path).clean_up(tmp_path / "disk", delete_data=True)
    data_directories.delete(tmp_path / "disk")

    assert files_in(tmp_path / "disk") == {name}
