"""A deployment deletes every file that Rucket creates, and no other file."""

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
}


def documented_files():
    manual = (REPOSITORY / "docs/internals/on_disk_format.md").read_text()
    tables = manual.partition("## How formats grow")[0].replace("XXXXXXXX", "0123cdef")
    tables = tables.replace("POSITION", f"{12:020}")
    paths = re.findall(r"(?m)^\| `([^`]+)`", tables)
    return {re.sub("/$", "/file", path) for path in paths if path != "blobs/"}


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


def test_temporary_files_and_archives_are_deleted(tmp_path):
    checkpoint = f"checkpoints/{12:020}.ckpt"
    archives = [f"{name}-0123cdef/a" for name in ("forgotten", "consensus-left")]
    temporary = ["rucket.json.new", "keys/sealing.key.new", "seed/checkpoint.new"]
    indexes = ["index/index.db-wal", "index/rebuilt.db-shm", "index/replaced.db-journal"]
    create(tmp_path / "data", [*archives, *temporary, *indexes])
    create(tmp_path / "data", [f"{checkpoint}.new", f"{checkpoint}.damaged"])

    data_directories.delete(tmp_path / "data")

    assert not (tmp_path / "data").exists()


def test_unrelated_files_on_a_blob_device_remain(tmp_path):
    create(tmp_path, ["device.json", "files/00/1", "packed/0/1.seg", "state/mine"])

    data_directories.delete(tmp_path)

    assert files_in(tmp_path) == {"state/mine"}


def test_unrelated_files_in_a_node_directory_remain(tmp_path):
    create(tmp_path, ["rucket.toml", "log/node.log", "data/rucket.json", "backups/monday"])
    create(tmp_path, ["log/node.log.1", "log/node.log.incident"])

    NodeFiles(tmp_path).clean_up(tmp_path / "data", delete_data=True)

    assert files_in(tmp_path) == {"backups/monday", "log/node.log.incident"}
