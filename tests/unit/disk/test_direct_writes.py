"""Large writes past the page cache: the file holds the same as if they had gone through it."""

import ctypes
import errno
import mmap
import os
import runpy
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.disk import os_file
from rucket.disk.direct_writes import (
    DIRECT_SIZE_BYTES_MIN,
    BufferQueue,
    PageBuffers,
)
from rucket.disk.os_disk import OsDisk
from rucket.disk.os_file import OsFile
from rucket.disk.read_buffers import ReadBuffers
from rucket.model.encoding import raw_buffers
from rucket.model.encoding.raw_buffers import PAGE_SIZE_BYTES
from rucket.model.errors import DeviceError, StorageFullError

SMALL_DIRECTORY = Path("/dev/shm")
"""A tmpfs."""

around_pages = st.integers(-3, 3)
offsets = st.builds(
    lambda page, near: max(0, page * PAGE_SIZE_BYTES + near), st.integers(0, 64), around_pages
)
sizes = st.builds(
    lambda base, near: base + near,
    st.sampled_from([PAGE_SIZE_BYTES, DIRECT_SIZE_BYTES_MIN, 2 * DIRECT_SIZE_BYTES_MIN + 5000]),
    around_pages,
)
cuts = st.lists(st.floats(0, 1), max_size=3)
writes = st.lists(st.tuples(offsets, sizes, cuts), min_size=1, max_size=4)


def _cut(data: bytes, cuts: list[float]) -> list[memoryview]:
    places = [0, *sorted(int(cut * len(data)) for cut in cuts), len(data)]
    return [memoryview(data)[a:b] for a, b in pairwise(places)]


def _write_all(file: OsFile, writes: list[tuple[int, int, list[float]]]) -> bytes:
    """Writes to the file, and to memory, which is returned."""
    expected = bytearray()
    for number, (offset, size_bytes, cuts) in enumerate(writes):
        data = os.urandom(size_bytes - 1) + bytes([number])
        file.write_at(offset, _cut(data, cuts))
        expected.extend(bytes(max(0, offset + size_bytes - len(expected))))
        expected[offset : offset + size_bytes] = data
    return bytes(expected)


@given(writes=writes)
@settings(max_examples=60)
def test_a_file_holds_what_was_written_wherever_writes_begin_and_end(
    tmp_path_factory: pytest.TempPathFactory, writes: list[tuple[int, int, list[float]]]
) -> None:
    """Heads and tails through the cache, pages past it, over each other in any order."""
    directory = tmp_path_factory.mktemp("direct")
    file = OsDisk().create_unnamed(str(directory))
    expected = _write_all(file, writes)
    assert file.size_bytes() == len(expected)
    assert file.read_at(0, len(expected) + 1) == expected
    file.sync_data()
    assert file.read_at(0, len(expected) + 1) == expected
    file.close()


@given(writes=writes)
@settings(max_examples=20)
def test_a_file_system_without_direct_writes_holds_the_same(
    writes: list[tuple[int, int, list[float]]],
) -> None:
    """A tmpfs, which takes them or not as its kernel does."""
    file = OsDisk().create_unnamed(str(SMALL_DIRECTORY))
    expected = _write_all(file, writes)
    assert file.read_at(0, len(expected) + 1) == expected
    file.close()


@pytest.fixture
def file(tmp_path: Path) -> OsFile:
    """A new file, whose disk has two buffers for large writes."""
    descriptor = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    return OsFile(descriptor, "file", PageBuffers(2), ReadBuffers())


def _cached_pages(path: Path) -> list[bool]:
    """Which pages of a file the page cache has. To read one, even with RWF_NOWAIT, may have the
    kernel fetch it, at once where the device is quick. Source: mincore(2).
    """
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapped:
        residency = (ctypes.c_ubyte * -(-len(mapped) // PAGE_SIZE_BYTES))()
        start = ctypes.c_char.from_buffer(mapped)
        address = ctypes.c_void_p(ctypes.addressof(start))
        failed = ctypes.CDLL(None).mincore(address, ctypes.c_size_t(len(mapped)), residency)
        del start  # or the mapping can't be closed
    assert not failed
    return [bool(page & 1) for page in residency]


def _can_open_directly(path: Path) -> bool:
    try:
        os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT))
    except OSError:
        return False
    return True


def _takes_direct_writes(directory: Path) -> bool:
    is_in_memory = directory.stat().st_dev == SMALL_DIRECTORY.stat().st_dev
    return _can_open_directly(directory / "probe") and not is_in_memory


def test_a_large_write_leaves_nothing_in_the_page_cache_but_its_ends(
    file: OsFile, tmp_path: Path
) -> None:
    """That is what it is for."""
    if not _takes_direct_writes(tmp_path):
        pytest.skip("the temporary directory is on a file system without O_DIRECT")
    data = os.urandom(DIRECT_SIZE_BYTES_MIN + 10)
    file.write_at(0, [data])
    *pages, end = _cached_pages(tmp_path / "file")
    assert end
    assert not any(pages)
    assert file.read_at(0, len(data)) == data


def _aligned_data(size_bytes: int) -> memoryview:
    data = raw_buffers.page_aligned(size_bytes)
    data[:] = os.urandom(size_bytes)
    return data


def _descriptors_of(path: Path) -> list[Path]:
    return [each for each in Path("/proc/self/fd").iterdir() if each.resolve() == path.resolve()]


def test_aligned_data_bypasses_the_page_cache_without_a_buffer(tmp_path: Path) -> None:
    path, data = tmp_path / "file", _aligned_data(2 * DIRECT_SIZE_BYTES_MIN + 10)
    file = OsFile(os.open(path, os.O_RDWR | os.O_CREAT), "file", PageBuffers(0), ReadBuffers())

    file.write_at(0, [data[:DIRECT_SIZE_BYTES_MIN]])
    file.write_at(DIRECT_SIZE_BYTES_MIN, [data[DIRECT_SIZE_BYTES_MIN:]])

    if _takes_direct_writes(tmp_path):
        assert not any(_cached_pages(path)[:-1])
    file.close()
    assert not _descriptors_of(path)
    assert path.read_bytes() == data


def test_only_a_few_files_keep_a_direct_descriptor(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(os_file, "KEPT_DESCRIPTORS_MAX", 2)
    monkeypatch.setattr(os_file, "_kept_descriptors", set())
    path, data = tmp_path / "file", _aligned_data(DIRECT_SIZE_BYTES_MIN)
    path.touch()
    for _ in range(2):
        files = [OsDisk().open(str(path), writable=True) for _ in range(5)]
        for file in 2 * files:
            file.write_at(0, [data])

        assert len(_descriptors_of(path)) == 5 + 2 * _can_open_directly(path)
        for file in files:
            file.close()


@pytest.mark.parametrize("fault", ["open", "write", "short write"])
def test_aligned_data_is_written_if_direct_io_is_rejected(file: OsFile, monkeypatch, fault) -> None:
    data, pwrite = _aligned_data(DIRECT_SIZE_BYTES_MIN + 10), os.pwrite

    def reject(*_):
        raise OSError(errno.EINVAL, "invalid argument")

    def write_one_page(descriptor, data, offset):
        return pwrite(descriptor, data[:PAGE_SIZE_BYTES], offset)

    with monkeypatch.context() as patch:
        replacement = write_one_page if fault == "short write" else reject
        patch.setattr(os, "open" if fault == "open" else "pwrite", replacement)
        file.write_at(PAGE_SIZE_BYTES, [data])

    assert file.read_at(PAGE_SIZE_BYTES, len(data) + 1) == data
    file.close()


@pytest.mark.parametrize(
    ("number", "error"), [(errno.EIO, DeviceError), (errno.ENOSPC, StorageFullError)]
)
def test_a_failed_aligned_write_is_reported_and_leaks_no_descriptor(
    file: OsFile, tmp_path: Path, monkeypatch, number, error
) -> None:
    def fail(*_):
        raise OSError(number, os.strerror(number))

    with monkeypatch.context() as patch:
        patch.setattr(os, "pwrite", fail)
        if not _takes_direct_writes(tmp_path):
            patch.setattr(os, "pwritev", fail)
        with pytest.raises(error):
            file.write_at(0, [_aligned_data(DIRECT_SIZE_BYTES_MIN)])

    file.close()
    assert not _descriptors_of(tmp_path / "file")


def test_a_small_write_stays_in_the_page_cache(file: OsFile) -> None:
    """It is cheaper there, and read again sooner."""
    data = os.urandom(DIRECT_SIZE_BYTES_MIN - 1)
    file.write_at(0, [data])
    assert file.read_cached_at(0, len(data)) == bytearray(data)


def test_with_all_buffers_lent_a_large_write_goes_through_the_cache(tmp_path: Path) -> None:
    """Nobody waits for another's write."""
    buffers = PageBuffers(2)
    descriptor = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    file = OsFile(descriptor, "file", buffers, ReadBuffers())
    data = _aligned_data(DIRECT_SIZE_BYTES_MIN + 1)[1:]  # Aligned data would need no buffer.
    with ExitStack() as stack:
        lent = [stack.enter_context(buffers.acquire()) for _ in range(3)]
        assert lent[0] is not None
        assert lent[1] is not None
        assert lent[2] is None
        file.write_at(0, [data])
        assert file.read_cached_at(0, len(data)) == bytearray(data)


def test_a_buffer_comes_back_after_a_write_that_failed() -> None:
    """Else all later ones would go through the cache."""
    buffers = PageBuffers(1)
    with pytest.raises(OSError, match="broken"), buffers.acquire():
        raise OSError("broken")
    with buffers.acquire() as buffer:
        assert buffer is not None


@given(data=st.binary(max_size=50), cuts=cuts, takes=st.lists(st.integers(0, 20)))
def test_pieces_come_in_order_and_whole(data: bytes, cuts: list[float], takes: list[int]) -> None:
    """However they were cut, and however much is taken at once or put back."""
    pieces = BufferQueue(_cut(data, cuts))
    taken = b""
    for size_bytes in takes:
        got = b"".join(pieces.take(min(size_bytes, pieces.size_bytes)))
        pieces.put_back(got[len(got) // 2 :])
        taken += got[: len(got) // 2]
    assert taken + b"".join(pieces.take(pieces.size_bytes)) == data
    assert pieces.size_bytes == 0


def test_the_alignment_is_the_page_size_of_the_kernel(monkeypatch):
    monkeypatch.setattr(mmap, "PAGESIZE", 65_536)

    assert runpy.run_path(raw_buffers.__file__)["PAGE_SIZE_BYTES"] == 65_536
