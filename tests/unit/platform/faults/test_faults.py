"""Faults on real processes and real disks."""

import errno
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from rucket_platform.errors import FaultError
from rucket_platform.faults.disks import can_mount, small_disk
from rucket_platform.faults.loop_disks import can_throttle, can_use_loop_disk, loop_disk
from rucket_platform.faults.processes import (
    Role,
    kill_group,
    processes_with_role,
    signal_random_process,
)

FAMILY = """
import os, signal
ours, childs = os.pipe()
child = os.fork()
if child == 0:
    with open("/proc/self/comm", "w") as name:
        name.write("rucket-maintenance")
    os.write(childs, b"named")
    signal.pause()
os.read(ours, 5)
print(child, flush=True)
os.wait()
"""


@pytest.fixture
def family() -> Iterator[subprocess.Popen[str]]:
    """A process with a child that looks like Rucket's maintenance."""
    command = [sys.executable, "-c", FAMILY]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield process


def test_a_group_is_killed_with_its_children(family: subprocess.Popen[str]) -> None:
    """None is left to hold a port."""
    found = processes_with_role(family.pid, Role.GROUP)
    assert len(found) == 2
    kill_group(family.pid)
    assert not any(
        process.is_running() and process.status() != psutil.STATUS_ZOMBIE for process in found
    )
    assert family.wait(10) == -signal.SIGKILL
    with pytest.raises(FaultError, match=r"process \d+ no longer exists"):
        processes_with_role(family.pid, Role.GROUP)


def test_one_process_of_a_role_is_hit_and_no_other(family: subprocess.Popen[str]) -> None:
    """By its name, though the kernel cuts it; a role that isn't there is told."""
    hit = signal_random_process(family.pid, Role.MAINTENANCE, signal.SIGKILL)
    assert hit != family.pid
    assert family.wait(10) == 0
    with pytest.raises(FaultError):
        signal_random_process(family.pid, Role.MAINTENANCE, signal.SIGKILL)


def test_a_role_that_is_not_there_is_told(family: subprocess.Popen[str]) -> None:
    """Nothing else is hit instead."""
    with pytest.raises(FaultError, match="no gateway"):
        signal_random_process(family.pid, Role.GATEWAY, signal.SIGKILL)
    kill_group(family.pid)
    family.wait(10)


def test_a_small_disk_fills_and_has_room_again() -> None:
    """As root; for anybody else it is told that it can't be mounted."""
    if not can_mount():
        with pytest.raises(FaultError):
            small_disk(1024 * 1024).__enter__()
        return
    with small_disk(2 * 1024 * 1024) as disk:
        disk.fill()
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
            _write(disk.directory / "one-more", 8192)
        disk.free()
        _write(disk.directory / "one-more", 8192)
    assert not disk.directory.exists()
    assert not os.path.ismount(disk.directory)


def _write(path: Path, size_bytes: int) -> None:
    with path.open("wb", buffering=0) as file:
        file.write(bytes(size_bytes))


def test_a_loop_disk_fails_and_is_repaired() -> None:
    """Whoever has a file open for writing is told; what was synced is there afterwards."""
    if not can_use_loop_disk():
        pytest.skip("this machine mounts no disk in a file")
    with loop_disk(8 * 1024 * 1024) as disk:
        path = disk.directory / "file"
        file = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_SYNC)
        try:
            os.write(file, b"synced")
            disk.fail()
            with pytest.raises(OSError, match="Read-only"):
                os.write(file, b"more")
        finally:
            os.close(file)
        disk.repair()
        assert path.read_bytes() == b"synced"
        path.write_bytes(b"again")
    assert not disk.directory.parent.exists()


def test_a_loop_disk_fills_and_has_room_again() -> None:
    """Root's own reserve included, for servers may run as root."""
    if not can_use_loop_disk():
        pytest.skip("this machine mounts no disk in a file")
    with loop_disk(8 * 1024 * 1024) as disk:
        disk.fill()
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
            _write(disk.directory / "one-more", 8192)
        disk.free()
        _write(disk.directory / "one-more", 8192)


def test_a_loop_disk_is_slow_for_those_who_are_slowed_down() -> None:
    """Others write as fast as before, and they do once it is over."""
    if not can_throttle():
        pytest.skip("this machine limits no writes")
    with loop_disk(8 * 1024 * 1024) as disk:
        command = [sys.executable, "-c", SYNCS, str(disk.directory / "file")]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdin is not None
            assert process.stdout is not None
            disk.throttle([process.pid], 10)
            process.stdin.write(b"begin\n")
            process.stdin.flush()
            slow_s = float(process.stdout.readline())
            disk.unthrottle()
            process.stdin.write(b"again\n")
            process.stdin.flush()
            fast_s = float(process.stdout.readline())
        assert slow_s > 1.5
        assert fast_s < slow_s


SYNCS = """
import os, sys, time
file = os.open(sys.argv[1], os.O_CREAT | os.O_RDWR)
for _ in sys.stdin:
    started = time.perf_counter()
    for number in range(20):
        os.pwrite(file, b"x" * 4096, number * 4096)
        os.fdatasync(file)
    print(time.perf_counter() - started, flush=True)
"""
