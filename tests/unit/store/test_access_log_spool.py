"""Where the lines of buckets' access logs wait."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.disk.os_disk import OsDisk
from rucket.store.access_log_spool import AccessLogSpool, AccessLogWriter, SpoolLimits
from tests.unit.fakes import FakeClock, FakeRandom

if TYPE_CHECKING:
    from pathlib import Path

LIMITS = SpoolLimits(age_s=60, file_size_bytes=10, size_bytes=25)


def writer(path: Path, clock: FakeClock, seed: int = 0) -> AccessLogWriter:
    return AccessLogWriter(OsDisk(), str(path / "logs"), clock, FakeRandom(seed), LIMITS)


def test_a_file_is_taken_once_nobody_writes_it(tmp_path: Path) -> None:
    """That is when it is old enough, large enough, or its process has ended."""
    clock, spool = FakeClock(), AccessLogSpool(OsDisk(), str(tmp_path / "logs"))
    assert spool.completed_files() == []
    first = writer(tmp_path, clock)

    assert first.write([b"a\n", b"b\n"])
    assert spool.completed_files() == []
    clock.now_ms += 60_000
    first.finish_if_due()
    (name,) = spool.completed_files()
    assert spool.read(name) == b"a\nb\n"

    assert first.write([b"123456789\n"])
    assert spool.completed_files() == [name]
    clock.now_ms += 1
    assert first.write([b"c\n"])
    first.finish()
    first.finish()
    assert [spool.read(each) for each in spool.completed_files()] == [
        b"a\nb\n",
        b"123456789\n",
        b"c\n",
    ]


def test_what_waits_is_bounded(tmp_path: Path) -> None:
    """Whoever is refused finds room again once something was delivered."""
    clock, spool = FakeClock(), AccessLogSpool(OsDisk(), str(tmp_path / "logs"))
    one, other = writer(tmp_path, clock), writer(tmp_path, clock, seed=1)
    assert one.write([b"x" * 30])
    assert not other.write([b"y"])
    one.finish()

    for name in spool.completed_files():
        spool.remove(name)
        spool.remove(name)

    assert other.write([b"y"])
