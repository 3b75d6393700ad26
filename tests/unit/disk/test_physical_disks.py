"""Directories that share a physical disk have the same disk key."""

import os
from pathlib import Path

import pytest

from rucket.config.tables.storage import StorageSettings
from rucket.devices.node_devices import device_disks
from rucket.disk.physical_disks import DiskTopology, disk_keys, merge_shared

_MOUNTS = """\
1 1 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:40 /a /mnt/pool\\040a rw shared:1 - btrfs /dev/mapper/secret rw
3 1 0:50 / /tank/a rw - zfs tank/a rw
4 1 0:51 / /tank/b rw - zfs tank/b rw
5 1 0:60 / /mnt/memory rw - tmpfs none rw
"""


@pytest.fixture
def topology(tmp_path):
    """A sysfs tree with the links that Linux creates."""
    blocks = {}

    def link(path, name):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(blocks[name])

    def add(number, path, *lower, is_partition=False):
        block = blocks[Path(path).name] = tmp_path / "devices" / path
        block.mkdir(parents=True)
        link(tmp_path / "dev/block" / number, block.name)
        if is_partition:
            (block / "partition").write_text("1\n")
        for name in lower:
            link(block / "slaves" / name, name)

    for index, name in enumerate(("sda", "sdb", "sdc")):
        add(f"8:{16 * index}", f"pci/block/{name}")
        add(f"8:{16 * index + 1}", f"pci/block/{name}/{name}1", is_partition=True)
    add("9:0", "virtual/block/md0", "sda1", "sdb1")
    add("253:0", "virtual/block/dm-0", "md0")
    add("7:0", "virtual/block/loop0")
    add("259:0", "pci/nvme/nvme0/nvme0n1")
    add("259:1", "pci/nvme/nvme0/nvme0n2")
    (tmp_path / "devices/pci/nvme/nvme0/model").write_text("Samsung SSD 990 PRO 2TB\n")
    for number, model in enumerate(("MSFT NVMe Accelerator v1.0", "nvme_card", "nvme_card-pd"), 1):
        add(f"259:{10 + number}", f"pci/nvme/nvme{number}/nvme{number}n2")
        (tmp_path / f"devices/pci/nvme/nvme{number}/model").write_text(f"{model:40}\n")
    (blocks["dm-0"] / "dm").mkdir()
    (blocks["dm-0"] / "dm/name").write_text("secret\n")
    for name in ("dm-0", "sdc1"):
        link(tmp_path / "fs/btrfs/1234/devices" / name, name)
    (tmp_path / "mountinfo").write_text(_MOUNTS)
    return DiskTopology(str(tmp_path), str(tmp_path / "mountinfo"))


@pytest.mark.parametrize(
    ("number", "path", "disks"),
    [
        ((8, 1), "/", {"sda"}),
        ((8, 16), "/", {"sdb"}),
        ((253, 0), "/", {"sda", "sdb"}),
        ((7, 0), "/", {"loop0"}),
        ((259, 0), "/", {"nvme0"}),
        ((259, 1), "/", {"nvme0"}),
        ((259, 11), "/", {"nvme1n2"}),
        ((259, 12), "/", {"nvme2n2"}),
        ((259, 13), "/", {"nvme3n2"}),
        ((0, 41), "/mnt/pool a/subvolume", {"sda", "sdb", "sdc"}),
        ((0, 50), "/tank/a", {"zfs tank"}),
        ((0, 51), "/tank/b/rucket", {"zfs tank"}),
        ((0, 60), "/mnt/memory", {"tmpfs 0:60"}),
    ],
)
def test_a_file_system_resolves_to_its_whole_disks(topology, number, path, disks):
    assert topology.disks_of_file_system(os.makedev(*number), Path(path)) == disks


def test_a_volume_that_spans_two_disks_connects_their_directories():
    disks = {"a": {"sda"}, "b": {"sdb"}, "c": {"sdc"}, "both": {"sda", "sdb"}}
    keys = merge_shared({path: frozenset(names) for path, names in disks.items()})
    assert keys == {"a": "sda+sdb", "b": "sda+sdb", "c": "sdc", "both": "sda+sdb"}


def test_directories_of_one_file_system_share_a_key_even_before_they_exist(tmp_path):
    (tmp_path / "a").mkdir()
    keys = disk_keys([str(tmp_path / "a"), str(tmp_path / "new/b"), "/proc"])
    assert keys[str(tmp_path / "a")] == keys[str(tmp_path / "new/b")] != keys["/proc"]


@pytest.mark.parametrize(("is_assumed", "count"), [(False, 1), (True, 2)])
def test_only_the_setting_separates_directories_of_one_disk(tmp_path, is_assumed, count):
    storage = StorageSettings(assume_separate_disks=is_assumed)
    keys = device_disks([str(tmp_path / "a"), str(tmp_path / "b")], storage)
    assert len(set(keys.values())) == count


def test_datasets_and_subvolumes_share_free_space_but_partitions_do_not(topology):
    def space(major, minor, path):
        return topology.space_of(os.makedev(major, minor), path)

    assert space(0, 50, "/tank/a") == space(0, 51, "/tank/b")
    assert space(0, 40, "/mnt/pool a") == space(0, 41, "/mnt/pool a/subvolume")
    assert space(8, 1, "/a") == space(8, 1, "/b") != space(8, 2, "/c")
