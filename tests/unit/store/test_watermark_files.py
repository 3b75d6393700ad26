"""What processes tell each other of down to where they read."""

from __future__ import annotations

import signal
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import StorageFullError
from rucket.model.names import BlobId
from rucket.model.watermark import Watermark
from rucket.store.watermark_files import (
    WATERMARK_HEADER_SIZE_BYTES,
    WatermarkFile,
    WatermarkFiles,
    decode_watermark,
    encode_watermark,
    remove_gateway_watermarks,
)
from tests.unit.fakes import FakeClock

if TYPE_CHECKING:
    from pathlib import Path

_SILENCE_S_MAX = 100.0
_BLOB_IDS = tuple(BlobId(bytes([number]) * 16) for number in range(3))
_PROCESS = """
import sys, time
from rucket.disk.os_disk import OsDisk
from rucket.model.watermark import Watermark
from rucket.store.watermark_files import WatermarkFile
WatermarkFile(OsDisk(), sys.argv[1], "backup-0123456789abcdef").publish(Watermark.at(7))
print("published", flush=True)
time.sleep(600)
"""


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def leases(tmp_path: Path, clock: FakeClock) -> WatermarkFiles:
    return WatermarkFiles(OsDisk(), str(tmp_path / "leases"), clock, _SILENCE_S_MAX)


def _lease(tmp_path: Path, name: str) -> WatermarkFile:
    return WatermarkFile(OsDisk(), str(tmp_path / "leases"), f"gateway-{name.encode().hex():0>16}")


def test_the_lowest_floor_of_all_counts(tmp_path: Path, leases: WatermarkFiles) -> None:
    """Until its process says another one, or that it has ended."""
    one, other = _lease(tmp_path, "one"), _lease(tmp_path, "other")
    assert leases.lowest_watermark() is None

    one.publish(Watermark.at(30))
    other.publish(Watermark.at(20))
    assert leases.lowest_watermark() == Watermark.at(20)
    other.publish(Watermark.at(40))
    assert leases.lowest_watermark() == Watermark.at(30)
    one.close()
    one.close()
    assert leases.lowest_watermark() == Watermark.at(40)
    other.close()
    assert leases.lowest_watermark() is None


def test_the_floor_of_a_killed_process_goes_with_it(tmp_path: Path, leases: WatermarkFiles) -> None:
    """The file it left is removed."""
    with subprocess.Popen(
        [sys.executable, "-c", _PROCESS, str(tmp_path / "leases")], stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"published\n"
        assert leases.lowest_watermark() == Watermark.at(7)
        process.send_signal(signal.SIGSTOP)
        assert leases.lowest_watermark() == Watermark.at(7)
        process.kill()

    assert leases.lowest_watermark() is None
    assert list((tmp_path / "leases").iterdir()) == []


def test_a_process_that_is_silent_for_long_is_not_waited_for(
    tmp_path: Path, leases: WatermarkFiles, clock: FakeClock, caplog: pytest.LogCaptureFixture
) -> None:
    """It was stopped, perhaps for ever: the log says so, once. It counts again when it speaks."""
    lease = _lease(tmp_path, "stopped")
    lease.publish(Watermark.at(5))
    assert leases.lowest_watermark() == Watermark.at(5)
    clock.now_ms += int(_SILENCE_S_MAX * 1000) - 1
    assert leases.lowest_watermark() == Watermark.at(5)
    clock.now_ms += 1
    assert leases.lowest_watermark() is None
    assert leases.lowest_watermark() is None
    assert len(caplog.records) == 1

    lease.publish(Watermark.at(5))
    assert leases.lowest_watermark() == Watermark.at(5)
    lease.close()


@given(st.integers(0, (1 << 64) - 1), st.integers(0, (1 << 64) - 1))
def test_a_lease_reads_back_as_written(watermark_hlc: int, publication: int) -> None:
    """And one that is not whole says nothing."""
    data = encode_watermark(watermark_hlc, publication)

    assert decode_watermark(data) == (watermark_hlc, publication)
    assert len(data) == WATERMARK_HEADER_SIZE_BYTES
    assert decode_watermark(data[:-1]) is None
    assert decode_watermark(data[:8] + bytes([data[8] ^ 1]) + data[9:]) is None


def test_a_lease_caught_while_it_is_written_holds_everything(
    tmp_path: Path, leases: WatermarkFiles
) -> None:
    """Until it can be read."""
    lease = _lease(tmp_path, "one")
    lease.publish(Watermark.at(30))
    (path,) = (tmp_path / "leases").iterdir()
    whole = path.read_bytes()
    path.write_bytes(whole[:10])
    assert leases.lowest_watermark() == Watermark.at(0)

    path.write_bytes(whole)
    assert leases.lowest_watermark() == Watermark.at(30)
    lease.close()


def test_the_time_that_the_server_was_idle_does_not_make_a_process_unresponsive(
    tmp_path: Path, clock: FakeClock
) -> None:
    awake_s = 0.0
    files = WatermarkFiles(OsDisk(), str(tmp_path), clock, _SILENCE_S_MAX, lambda: awake_s)
    file = WatermarkFile(OsDisk(), str(tmp_path), "gateway-0123456789abcdef")
    file.publish(Watermark.at(5))
    assert files.lowest_watermark() == Watermark.at(5)

    clock.now_ms += int(2 * _SILENCE_S_MAX * 1000)
    assert files.lowest_watermark() == Watermark.at(5)
    awake_s = _SILENCE_S_MAX
    assert files.lowest_watermark() is None
    file.close()


def test_a_start_removes_the_watermarks_of_gateways_but_not_of_backups(
    tmp_path: Path, leases: WatermarkFiles
) -> None:
    directory = str(tmp_path / "leases")
    remove_gateway_watermarks(OsDisk(), directory)  # The directory does not exist yet.
    gateway = _lease(tmp_path, "dead")
    backup = WatermarkFile(OsDisk(), directory, "backup-0123456789abcdef")
    gateway.publish(Watermark.at(3))
    backup.publish(Watermark.at(7))

    remove_gateway_watermarks(OsDisk(), directory)

    assert leases.lowest_watermark() == Watermark.at(7)
    gateway.close()
    backup.close()


def test_the_pinned_blobs_of_all_processes_are_combined(tmp_path, leases):
    one, other = _lease(tmp_path, "one"), _lease(tmp_path, "other")
    other.publish(Watermark(40, 10, _BLOB_IDS[:1]))
    for pinned in (_BLOB_IDS, _BLOB_IDS, _BLOB_IDS[2:], (), _BLOB_IDS[1:]):
        one.publish(Watermark(30, 20, pinned))
        hlc, oldest_hlc, combined = leases.lowest_watermark()
        assert (hlc, oldest_hlc, sorted(combined)) == (30, 10, sorted({_BLOB_IDS[0], *pinned}))
    one.close()
    other.close()


def test_a_timestamp_protects_pinned_blobs_whose_list_is_incomplete(tmp_path, leases):
    """The shortest file is that of a backup command of the previous release."""
    lease = _lease(tmp_path, "one")
    lease.publish(Watermark(30, 20, _BLOB_IDS))
    (path,) = (tmp_path / "leases").iterdir()
    whole = path.read_bytes()

    for end in range(WATERMARK_HEADER_SIZE_BYTES, len(whole)):
        for rest in (b"", bytes([whole[end] ^ 0x80]) + whole[end + 1 :]):
            path.write_bytes(whole[:end] + rest)
            assert leases.lowest_watermark() == Watermark.at(20)
    lease.close()


def test_the_watermark_advances_if_the_disk_has_no_space_for_pinned_blobs(
    tmp_path, leases, monkeypatch
):
    lease = _lease(tmp_path, "one")
    lease.publish(Watermark(10, 5, _BLOB_IDS[:1]))
    write_at = type(lease._file).write_at

    def write_without_growing(file, offset, buffers):
        if offset + sum(map(len, buffers)) > file.size_bytes():
            raise StorageFullError("full")
        write_at(file, offset, buffers)

    with monkeypatch.context() as patch:
        patch.setattr(type(lease._file), "write_at", write_without_growing)
        lease.publish(Watermark(30, 20, _BLOB_IDS))
    assert leases.lowest_watermark() == Watermark.at(20)

    lease.publish(Watermark(30, 20, _BLOB_IDS))
    assert leases.lowest_watermark() == Watermark(30, 20, _BLOB_IDS)
    lease.close()
