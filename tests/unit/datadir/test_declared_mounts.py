"""Mounts that fstab and systemd declare, and paths that would be written beneath them."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.datadir.declared_mounts import (
    location_in_file_system,
    missing_mount,
    refuse_missing_mount,
)
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DataDirectoryError

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.disk.os_file import OsFile
    from rucket.model.layout import Layout

FSTAB = r"""
# /dev/sdz1 /mnt/comment ext4 defaults 0 2
UUID=0 / ext4 errors=remount-ro 0 1
UUID=1	/mnt/there	xfs	defaults	0	2
UUID=2 /mnt/away ext4 nofail,noatime 0 2
UUID=3 /mnt/away/inner ext4
UUID=4 /mnt/by-hand ext4 noauto 0 0
UUID=5 /mnt/when-needed ext4 noauto,x-systemd.automount 0 0
UUID=6 /mnt/new\040disk\134\303\251 ext4 defaults 0 0
/mnt/away/photos /srv/photos none bind 0 0
/mnt/there/music /srv/music none rw,rbind 0 0
/srv/itself /srv/itself none bind 0 0
UUID=8 /mnt/protected ext4 nofail 0 0
UUID=9 /mnt/protected-disk ext4 nofail 0 0
UUID=7 none swap sw 0 0
"""
MOUNTED = r"""22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
30 22 8:2 / /mnt/there rw - xfs /dev/sdb1 rw
31 22 0:50 / /mnt/when-needed rw - autofs systemd-1 rw,fd=50
32 22 8:1 /empty /srv/photos rw - ext4 /dev/sda1 rw
33 22 8:2 /music /srv/music rw - xfs /dev/sdb1 rw
34 22 8:1 /srv/itself /srv/itself rw - ext4 /dev/sda1 rw
36 22 8:1 /mnt/protected /mnt/protected rw - ext4 /dev/sda1 rw
37 22 8:10 / /mnt/protected-disk rw - ext4 /dev/sdj1 rw
38 37 8:10 / /mnt/protected-disk rw - ext4 /dev/sdj1 rw
35 22 8:9 / /mnt/away/by\040chance rw - xfs /dev/sdi1 rw
"""
UNIT = "[Unit]\nDescription=Where=/nowhere\n[Mount]\nWhat=/dev/sdc1\nWhere = /srv/unit\n"


class Machine(OsDisk):
    """A disk on which the files of the machine are others."""

    def __init__(self, root: Path) -> None:
        super().__init__()
        self.root = root

    def write(self, path: str, text: str) -> None:
        """Has a file of the machine say something."""
        file = self.root / path.removeprefix("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def open(self, path: str, *, writable: bool = False) -> OsFile:
        """See `Disk.open`."""
        return super().open(f"{self.root}{path}", writable=writable)

    def list_directory(self, path: str, layout: Layout | None = None) -> list[str]:
        """See `Disk.list_directory`."""
        return super().list_directory(f"{self.root}{path}", layout)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    """With the mounts of above."""
    machine = Machine(tmp_path)
    machine.write("/etc/fstab", FSTAB)
    machine.write("/proc/self/mountinfo", MOUNTED)
    machine.write("/etc/systemd/system/srv-unit.mount", UNIT)
    machine.write("/etc/systemd/system/srv-masked.mount", "")
    return machine


@pytest.mark.parametrize(
    ("path", "missing"),
    [
        ("/mnt/away", "/mnt/away"),
        ("/mnt/away/rucket/data", "/mnt/away"),
        ("/mnt/away/inner/data", "/mnt/away/inner"),
        ("/mnt/when-needed/data", "/mnt/when-needed"),
        ("/mnt/new disk\\é/data", "/mnt/new disk\\é"),
        ("/srv/unit/data", "/srv/unit"),
        ("/mnt/protected/data", "/mnt/protected"),
        ("/srv/photos/data", "/mnt/away"),
        ("/linked/data", "/mnt/away"),
    ],
)
def test_a_path_below_what_isnt_mounted_is_found(machine: Machine, path: str, missing: str) -> None:
    """However it is declared; a directory that is bound elsewhere is as good as its disk."""

    def resolve(path: str) -> str:
        return path.replace("/linked", "/mnt/away/linked")

    found = missing_mount(machine, path, resolve)

    assert found is not None
    assert found.path == missing


@pytest.mark.parametrize(
    "path",
    [
        "/var/lib/rucket",
        "/mnt/there/data",
        "/mnt/protected-disk/data",
        "/mnt/away/by chance/data",
        "/mnt/away-too",
        "/mnt/by-hand/data",
        "/mnt/comment/data",
        "/srv/music/data",
        "/srv/itself/data",
        "/srv/masked/data",
        "/nowhere",
    ],
)
def test_other_paths_are_free(machine: Machine, path: str) -> None:
    """On the disk that is meant, or on none in particular."""
    assert missing_mount(machine, path, str) is None


def test_what_is_mounted_when_it_is_needed_is_there_then(machine: Machine) -> None:
    """systemd has mounted it upon the first look."""
    real = "36 31 8:5 / /mnt/when-needed rw - ext4 /dev/sdf1 rw\n"
    machine.write("/proc/self/mountinfo", MOUNTED + real)

    assert missing_mount(machine, "/mnt/when-needed/data", str) is None


def test_a_machine_that_says_nothing_has_nothing_missing(tmp_path: Path) -> None:
    """A container has no fstab, and may have no /proc."""
    machine = Machine(tmp_path)
    assert missing_mount(machine, "/data", str) is None
    machine.write("/etc/fstab", "UUID=1 /data ext4")
    assert missing_mount(machine, "/data", str) is None


def test_a_refusal_names_path_file_and_remedy(machine: Machine) -> None:
    """Of each kind."""
    with pytest.raises(DataDirectoryError, match=r"/etc/fstab .*/mnt/away/x,.*`mount /mnt/away`"):
        refuse_missing_mount(machine, "storage.data_dir", "/mnt/away/x", str)
    with pytest.raises(DataDirectoryError, match=r"--now 'srv-unit\.mount'"):
        refuse_missing_mount(machine, "storage.devices", "/srv/unit", str)


@pytest.mark.parametrize(
    ("path", "location"),
    [
        ("/mnt/there", "/"),
        ("/mnt/there/rucket", "/rucket"),
        ("/srv/music/new", "/music/new"),
        ("/mnt/away", "/mnt/away"),
        ("/srv/photos", "/empty"),
    ],
)
def test_the_location_of_a_path_looks_through_bind_mounts(
    machine: Machine, path: str, location: str
) -> None:
    assert location_in_file_system(machine, path) == location
