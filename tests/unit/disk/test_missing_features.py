"""Tests the disk on file systems that lack a feature."""

import errno
import fcntl
import mmap
import os
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

from rucket.disk.file_system_probe import check_file_system
from rucket.disk.os_disk import OsDisk
from rucket.disk.temporary_files import PREFIX
from rucket.model.errors import DataDirectoryError
from rucket.store.reserve import Reserve
from rucket.store.small_documents import create_small_file
from rucket_platform.substrates import data_directories


def _failing(number):
    def fail(*_arguments, **_options):
        raise OSError(number, os.strerror(number))

    return fail


@pytest.fixture
def disk(monkeypatch):
    """A disk without O_TMPFILE. A kernel that does not know the flag sees only O_DIRECTORY."""
    monkeypatch.setattr(os, "O_TMPFILE", os.O_DIRECTORY)
    return OsDisk()


def test_a_file_is_hidden_until_it_is_linked(disk, tmp_path):
    with closing(disk.create_unnamed(str(tmp_path))) as file:
        file.write_at(0, [b"data"])
        assert (disk.list_directory(str(tmp_path)), file.is_linked()) == ([], False)
        file.link(str(tmp_path / "name"))
        assert file.is_linked()
    disk.create_unnamed(str(tmp_path)).close()

    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"name": b"data"}


@pytest.mark.parametrize("locks", [True, False])
def test_a_linked_file_is_locked_only_on_request(disk, tmp_path, locks):
    with closing(disk.create_unnamed(str(tmp_path))) as file:
        assert not locks or file.try_lock()
        file.link(str(tmp_path / "name"))

        with closing(disk.open(str(tmp_path / "name"))) as other:
            assert other.try_lock() != locks


def test_concurrent_writers_and_listings_never_replace_or_lose_a_file(disk, tmp_path):
    def create(number):
        disk.list_directory(str(tmp_path))
        with suppress(FileExistsError):
            create_small_file(disk, str(tmp_path / str(number // 8)), b"%d" % number)
            return b"%d" % number
        return None

    with ThreadPoolExecutor(8) as pool:
        created = sorted(filter(None, pool.map(create, range(160))))

    assert len(created) == 20
    assert sorted(path.read_bytes() for path in tmp_path.iterdir()) == created


def test_a_listing_deletes_the_file_of_a_crashed_process(disk, tmp_path):
    (tmp_path / f"{PREFIX}{0:024}").write_bytes(b"partial")

    assert disk.list_directory(str(tmp_path)) == []
    assert list(tmp_path.iterdir()) == []


def test_the_platform_recognizes_temporary_files(tmp_path):
    data = tmp_path / "data"
    data.mkdir()
    (data / f"{PREFIX}{0:024}").touch()
    assert data_directories.content_of(str(data)) == data_directories.EMPTY
    (data / "keys").mkdir()
    (data / "keys" / f"{PREFIX}{1:024}").touch()

    data_directories.delete(data)

    assert not data.exists()


def test_a_missing_directory_is_still_reported(disk, tmp_path):
    with pytest.raises(FileNotFoundError):
        disk.create_unnamed(str(tmp_path / "missing"))


@pytest.mark.usefixtures("disk")
def test_the_probe_names_a_missing_optional_feature(tmp_path, caplog):
    check_file_system(str(tmp_path / "new"), holds_index=True)

    assert "lacks O_TMPFILE" in caplog.text
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("module", "function", "replacement", "feature"),
    [
        (fcntl, "flock", _failing(errno.ENOLCK), "flock"),
        (fcntl, "flock", lambda *_: None, "flock"),
        (os, "link", _failing(errno.EPERM), "hard links"),
        (os, "fsync", _failing(errno.EINVAL), "syncing directories"),
        (os, "lockf", _failing(errno.ENOLCK), "byte-range locks"),
        (mmap, "mmap", _failing(errno.ENODEV), "mmap"),
    ],
)
def test_the_probe_names_a_missing_required_feature(
    tmp_path, monkeypatch, module, function, replacement, feature
):
    monkeypatch.setattr(module, function, replacement)

    with pytest.raises(DataDirectoryError, match=f"does not support .*{feature}"):
        check_file_system(str(tmp_path), holds_index=True)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS, errno.EIO])
def test_a_full_or_failing_disk_passes_the_probe(tmp_path, monkeypatch, caplog, number):
    monkeypatch.setattr(os, "pwritev", _failing(number))

    check_file_system(str(tmp_path), holds_index=True)

    assert (caplog.text, list(tmp_path.iterdir())) == ("", [])


@pytest.mark.parametrize(
    "allocate", [_failing(errno.EOPNOTSUPP), lambda file, _, size: os.ftruncate(file, size)]
)
def test_the_reserve_holds_space_without_preallocation(tmp_path, monkeypatch, allocate):
    monkeypatch.setattr(os, "posix_fallocate", allocate)
    monkeypatch.setattr(OsDisk, "capacity_bytes", lambda *_: 16 * 1_500_000)

    Reserve(OsDisk(), str(tmp_path)).check()

    contents = (tmp_path / "reserve").read_bytes()
    assert len(zlib.compress(contents)) >= len(contents) == 1_500_000
