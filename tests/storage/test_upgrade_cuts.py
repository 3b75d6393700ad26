"""Power cuts while the index of a release gets a table: afterwards it opens, with every row."""

from __future__ import annotations

import enum
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.ports.index import Table
from rucket.store.index import sqlite_index
from rucket.store.index.sqlite_index import SqliteIndex
from tests.golden.released_data import RELEASED, unpack
from tests.simulation.tiers import slow_except
from tests.storage.power_cuts import is_exhaustive
from tests.storage.sqlite_files import RecordedDisk, RecordedFiles, lay_out, recorded
from tests.storage.survivors import Thoroughness, after_power_cut, fingerprint

if TYPE_CHECKING:
    from tests.storage.images import Image

_MOMENTS = 60
_THOROUGHNESS = Thoroughness(single_sectors=False, mixture_count=3)
_RELEASES = sorted(path.parent.name for path in RELEASED.glob("*/data.tar.xz"))


def _rows(index: SqliteIndex) -> list[tuple[Table, bytes, bytes, bytes]]:
    with index.snapshot() as snapshot:
        return [
            (table, *row)
            for table in Table
            for row in snapshot.scan_with_attachments(table, b"", 100_000)
        ]


def _upgrade(directory: Path) -> tuple[list[object], list[tuple[str, Image]]]:
    """The rows, and the files at every change that the opening makes."""
    moments: list[tuple[str, Image]] = []
    files = RecordedFiles(
        directory, lambda what: moments.append((what, files.image())), lambda _: False
    )
    for path in sorted(directory.iterdir()):
        files.adopt(str(path))
    with recorded(files):
        index = SqliteIndex(str(directory / "index.db"), RecordedDisk(files))
        rows = _rows(index)
        index.sync()
        index.close()
    return list(rows), moments


@pytest.mark.parametrize("release", slow_except(_RELEASES, "6bf55c4", "5abf365"))
def test_an_upgrade_that_was_cut_off_is_done_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, release: str
) -> None:
    """Whatever the cut leaves of SQLite's files."""
    tables = {table.name: table.value for table in Table}
    newer = enum.IntEnum("Table", {**tables, "TABLE_OF_THE_FUTURE": max(Table) + 1})  # type: ignore[misc]
    monkeypatch.setattr(sqlite_index, "Table", newer)
    unpack(release, tmp_path)
    rows, moments = _upgrade(tmp_path / "data/index")
    assert rows

    step = 1 if is_exhaustive() else max(1, len(moments) // _MOMENTS)
    seen = set()
    for number, (what, image) in enumerate(moments):
        if number % step and 10 < number < len(moments) - 10:
            continue
        for survivor in after_power_cut(image, _THOROUGHNESS, str(number)):
            key = fingerprint(survivor.image)
            if key in seen:
                continue
            seen.add(key)
            directory = Path(tempfile.mkdtemp(prefix="rucket-upgrade-"))
            try:
                lay_out(survivor.image, directory)
                index = SqliteIndex(str(directory / "index.db"), OsDisk())
                assert _rows(index) == rows, f"cut before {what}, {survivor.label}"
                index.close()
            finally:
                shutil.rmtree(directory)
    assert len(seen) > 10
