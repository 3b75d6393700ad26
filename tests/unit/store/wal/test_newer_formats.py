"""What a newer Rucket wrote into the log is told from damage, and from the log's end."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OutdatedFormatError, UnknownFormatError
from rucket.ports.log import LogEntry
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.commands import DeleteUser, encode_command
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.store import Store
from rucket.store.wal import frame as wal_frame
from rucket.store.wal import wal as wal_module
from rucket.store.wal.frame import WAL_FORMAT_VERSION, SegmentHeader, encode_frame
from rucket.store.wal.reader import read_segments
from rucket.store.wal.repair import find_frames, highest_readable_position
from rucket.store.wal.tail import LogTail
from rucket.store.wal.wal import Wal

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

_SALT = 7
_COMMAND = encode_command(DeleteUser(bytes(16), "nobody"))


def _write(
    directory: Path, payloads: list[bytes], *, format_version: int = WAL_FORMAT_VERSION
) -> Path:
    """A log of one segment, a frame a command."""
    header = SegmentHeader(1, 1, _SALT, 0, 0, format_version)
    data, chain = header.encode(), header.chain
    for number, payload in enumerate(payloads, start=1):
        frame, chain = encode_frame([LogEntry(number, number, payload)], chain, number - 1, _SALT)
        data += frame
    directory.mkdir(exist_ok=True)
    path = directory / "0000000001.wal"
    path.write_bytes(data + bytes(64 * 1024))
    return path


def _open(directory: Path) -> Wal:
    async def opened() -> Wal:
        tasks = AsyncioTasks(1)
        wal = Wal(OsDisk(), str(directory), tasks, SystemClock(), SystemRandom(), 64 * 1024)
        try:
            wal.open()
        finally:
            tasks.close()
        return wal

    return asyncio.run(opened())


def _add_record_of_another_type(directory: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The last of three records is none that this Rucket knows."""
    path = _write(directory, [_COMMAND, _COMMAND])
    data = path.read_bytes()
    frame = wal_frame.decode_frame(memoryview(data), 2 * 4096, _SALT)
    assert frame is not None
    with monkeypatch.context() as patch:
        patch.setattr(wal_frame, "_RECORD_COMMAND", 2)
        last, _ = encode_frame([LogEntry(3, 3, b"term 5")], frame.crc, 2, _SALT)
    path.write_bytes(data[: 3 * 4096] + last + data[4 * 4096 :])
    return path


@pytest.mark.parametrize(
    "read",
    [
        pytest.param(_open, id="start"),
        pytest.param(lambda path: find_frames(OsDisk(), str(path)), id="repair log"),
        pytest.param(
            lambda path: highest_readable_position(OsDisk(), str(path)), id="repair accept-index"
        ),
        pytest.param(lambda path: LogTail(OsDisk(), str(path)).read(0, 3, 1 << 20), id="events"),
    ],
)
def test_a_record_of_another_type_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, read: Callable[[Path], object]
) -> None:
    """It isn't the end of the log, and no byte of the log changes."""
    path = _add_record_of_another_type(tmp_path / "wal", monkeypatch)
    before = path.read_bytes()

    with pytest.raises(
        UnknownFormatError, match="record 3 of the log, because a newer Rucket wrote it"
    ):
        read(path.parent)

    assert [file.name for file in path.parent.iterdir()] == [path.name]
    assert path.read_bytes() == before


def test_a_check_tells_of_a_record_of_another_type(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As why it can't read on."""
    path = _add_record_of_another_type(tmp_path / "wal", monkeypatch)

    (reading,) = read_segments(OsDisk(), str(path.parent))

    assert isinstance(reading.damage, UnknownFormatError)
    assert len(reading.frames) == 2


def test_a_segment_of_a_newer_format_is_refused(tmp_path: Path) -> None:
    """It isn't called damaged."""
    path = _write(tmp_path / "wal", [_COMMAND], format_version=WAL_FORMAT_VERSION + 1)

    with pytest.raises(UnknownFormatError, match="a newer Rucket wrote it"):
        _open(path.parent)
    with pytest.raises(UnknownFormatError, match="a newer Rucket wrote it"):
        find_frames(OsDisk(), str(path.parent))


def test_a_segment_of_an_earlier_format_than_any_that_is_read_is_called_older(
    tmp_path: Path,
) -> None:
    """Who is told to use a newer Rucket would look for it in vain."""
    path = _write(tmp_path / "wal", [_COMMAND], format_version=0)

    with pytest.raises(OutdatedFormatError, match="an older Rucket wrote it"):
        _open(path.parent)


@pytest.mark.parametrize("payloads", [[_COMMAND, _COMMAND], []])
def test_a_newer_rucket_reads_on_and_goes_on_in_a_segment_of_its_own(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, payloads: list[bytes]
) -> None:
    """Also where nothing was written to the last one: a segment has frames of one format."""
    path = _write(tmp_path / "wal", payloads)
    newer = WAL_FORMAT_VERSION + 1
    monkeypatch.setattr(wal_frame, "_KNOWN_FORMAT_VERSIONS", range(1, newer + 1))
    monkeypatch.setattr(wal_module, "WAL_FORMAT_VERSION", newer)

    wal = _open(path.parent)

    assert [entry.payload for entries in wal.replay(0) for entry in entries] == payloads
    assert len(list(path.parent.glob("*.wal"))) == 2
    wal.close()


@pytest.mark.parametrize(
    "command",
    [
        pytest.param(
            _COMMAND[:1] + msgspec.msgpack.encode([99, bytes(16), "?"]), id="another kind"
        ),
        pytest.param(b"\x63" + _COMMAND[1:], id="another format_version"),
    ],
)
def test_a_command_of_a_newer_rucket_stops_the_start(tmp_path: Path, command: bytes) -> None:
    """Nothing of it is applied, and nothing is lost."""
    path = _write(tmp_path / "wal", [_COMMAND, command])
    wal, index = _open(path.parent), SqliteIndex(str(tmp_path / "index.db"), OsDisk())

    async def recover() -> None:
        Store(wal, index, AsyncioTasks(1), SystemClock()).recover()

    with pytest.raises(UnknownFormatError, match="a command, because a newer Rucket wrote it"):
        asyncio.run(recover())

    assert [entry.payload for entries in wal.replay(0) for entry in entries] == [_COMMAND, command]
    wal.close()
    index.close()
