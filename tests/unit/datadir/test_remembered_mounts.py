"""An empty mount point is told apart from the directory of a first start."""

from pathlib import Path

import pytest

from rucket.datadir import declared_mounts, remembered_mounts
from rucket.datadir.remembered_mounts import refuse_forgotten_mounts, remember_mounts
from rucket.model.errors import DataDirectoryError


@pytest.fixture
def data(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setattr(remembered_mounts, "_FALLBACK", tmp_path / "fallback")
    monkeypatch.setattr(declared_mounts, "MOUNTINFO", str(tmp_path / "mountinfo"))
    return tmp_path / "disk" / "data"


def _mount(data: Path, root: str | None) -> None:
    """Shows the directory `root` of a disk above `data`, or unmounts the disk."""
    disk = "" if root is None else f"2 1 8:2 {root} {data.parent} rw - ext4 /dev/sdb rw\n"
    Path(declared_mounts.MOUNTINFO).write_text(f"1 1 8:1 / / rw - ext4 /dev/sda rw\n{disk}")


@pytest.mark.parametrize("root", [None, "/mnt/disk1"], ids=["on a host", "in a container"])
@pytest.mark.parametrize("found", ["", "a store below the mount point"])
def test_an_unmounted_disk_is_refused_until_its_record_is_deleted(data, root, found):
    _mount(data, "/")
    remember_mounts([data], "store")
    _mount(data, root)

    with pytest.raises(DataDirectoryError, match="is not mounted now") as refusal:
        refuse_forgotten_mounts([data], found)

    Path(str(refusal.value).rpartition("delete ")[2]).unlink()
    refuse_forgotten_mounts([data], found)


@pytest.mark.parametrize(("before", "after"), [(None, None), ("/", "/"), ("/a", "/b"), (None, "/")])
def test_an_erased_store_can_be_created_again(data, before, after):
    _mount(data, before)
    remember_mounts([data], "store")
    _mount(data, after)

    refuse_forgotten_mounts([data])


def test_a_store_that_has_moved_off_its_disk_opens_and_forgets_the_disk(data):
    _mount(data, "/")
    remember_mounts([data], "store")
    _mount(data, None)

    refuse_forgotten_mounts([data], "store")
    remember_mounts([data], "store")
    refuse_forgotten_mounts([data])


@pytest.mark.parametrize("home", ["disk/home", "mountinfo/home"], ids=["on the disk", "unusable"])
def test_a_user_without_a_suitable_home_is_protected(data, home, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / home))
    _mount(data, "/")
    remember_mounts([data], "store")
    _mount(data, None)

    assert not data.parent.exists()
    with pytest.raises(DataDirectoryError, match="fallback"):
        refuse_forgotten_mounts([data])


def test_a_record_that_another_user_could_have_written_is_ignored(data, tmp_path):
    _mount(data, "/")
    remember_mounts([data], "store")
    _mount(data, None)
    (tmp_path / "state" / "rucket-mounts").chmod(0o777)

    refuse_forgotten_mounts([data])
