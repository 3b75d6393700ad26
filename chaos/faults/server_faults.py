"""Reversible faults for a single server."""

from __future__ import annotations

import signal
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import psutil

from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import AdminApiError, FaultError, ServerUnreachable
from rucket_platform.faults.processes import (
    Role,
    kill_group,
    processes_with_role,
    signal_random_process,
)
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from chaos.system.stage import Stage
    from rucket_platform.faults.toxiproxy import Toxic

_DEVICE_TIMEOUT_S = 30.0
_QUOTA_PERIOD_S = 0.1


@dataclass(frozen=True, slots=True)
class NetworkFault:
    """Applies Toxiproxy toxics between the clients and the server."""

    name: str
    toxics: tuple[Toxic, ...]

    def begin(self, stage: Stage) -> None:
        """Add the toxics (Toxiproxy's network faults) to the proxy."""
        for toxic in self.toxics:
            stage.proxy.add(toxic)

    def end(self, stage: Stage) -> None:
        """Remove the toxics."""
        for toxic in self.toxics:
            stage.proxy.remove(toxic)


@dataclass(frozen=True, slots=True)
class Unreachable:
    """Closes existing connections and refuses new connections."""

    name: str = "down"

    def begin(self, stage: Stage) -> None:
        """Disable the proxy."""
        stage.proxy.set_enabled(is_enabled=False)

    def end(self, stage: Stage) -> None:
        """Enable the proxy."""
        stage.proxy.set_enabled(is_enabled=True)


@dataclass(frozen=True, slots=True)
class KillAll:
    """Kills all server processes with SIGKILL. The server restarts when the fault ends."""

    name: str = "kill -9 of all processes"

    def begin(self, stage: Stage) -> None:
        """Kill the server."""
        kill_group(stage.pid)

    def end(self, stage: Stage) -> None:
        """Restart the server."""
        stage.start_server()


@dataclass(frozen=True, slots=True)
class LoseDisk:
    """Kills the server and deletes its data, so that it restarts with an empty disk."""

    name: str = "disk lost"

    def begin(self, stage: Stage) -> None:
        """Kill the server and delete its data."""
        kill_group(stage.pid)
        stage.lose_data()

    def end(self, stage: Stage) -> None:
        """Restart the server."""
        stage.start_server()


@dataclass(frozen=True, slots=True)
class RestoreSnapshot:
    """Rolls a server back to an earlier copy of its data directory.

    The server is killed, its data is copied, and it is restarted. When the fault ends, the server
    is killed again and restarts from the copy.
    """

    name: str = "started from an old copy"

    def begin(self, stage: Stage) -> None:
        """Kill the server and copy its data, then restart the server."""
        kill_group(stage.pid)
        stage.copy_data()
        stage.start_server()

    def end(self, stage: Stage) -> None:
        """Kill the server and restart it from the copy."""
        kill_group(stage.pid)
        stage.restore_data()
        stage.start_server()


@dataclass(frozen=True, slots=True)
class DamageLog:
    """Kills the server and corrupts its write-ahead log."""

    name: str = "log damaged"

    def begin(self, stage: Stage) -> None:
        """Kill the server and corrupt its write-ahead log."""
        kill_group(stage.pid)
        stage.damage_log()

    def end(self, stage: Stage) -> None:
        """Restart the server."""
        stage.start_server()


@dataclass(frozen=True, slots=True)
class KillOne:
    """Kills a single process of the given role. The server must restart that process itself."""

    role: Role

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"kill -9 {self.role}"

    def begin(self, stage: Stage) -> None:
        """Send SIGKILL to the process."""
        signal_random_process(stage.pid, self.role, signal.SIGKILL)

    def end(self, stage: Stage) -> None:
        """Do nothing, because the server is responsible for restarting the process."""


@dataclass(frozen=True, slots=True)
class Pause:
    """Sends SIGSTOP to all processes with the given role.

    This simulates a stalled machine or a process paused in a debugger.
    """

    role: Role

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"SIGSTOP {self.role}"

    def begin(self, stage: Stage) -> None:
        """Suspend the processes."""
        for process in processes_with_role(stage.pid, self.role):
            process.suspend()

    def end(self, stage: Stage) -> None:
        """Resume the processes."""
        for process in processes_with_role(stage.pid, self.role):
            process.resume()


@dataclass(frozen=True, slots=True)
class CpuLimit:
    """Lets a server run for only a share of every 100 ms, as a container's CPU quota does.

    The fault uses signals, because a cgroup would need root.
    """

    share: float
    _limits: dict[int, tuple[threading.Event, threading.Thread]] = field(
        default_factory=dict, compare=False, repr=False
    )

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"CPU limited to {self.share:.0%} of the time"

    def begin(self, stage: Stage) -> None:
        """Start to suspend and resume the processes."""
        is_over, processes = threading.Event(), processes_with_role(stage.pid, Role.GROUP)
        thread = threading.Thread(target=self._throttle, args=(processes, is_over), daemon=True)
        self._limits[stage.pid] = is_over, thread
        thread.start()

    def end(self, stage: Stage) -> None:
        """Let the processes run."""
        is_over, thread = self._limits.pop(stage.pid)
        is_over.set()
        thread.join()

    def _throttle(self, processes: list[psutil.Process], is_over: threading.Event) -> None:
        while not is_over.is_set():
            for number, share in ((signal.SIGSTOP, 1 - self.share), (signal.SIGCONT, self.share)):
                for process in processes:
                    with suppress(psutil.NoSuchProcess):
                        process.send_signal(number)
                is_over.wait(share * _QUOTA_PERIOD_S)


@dataclass(frozen=True, slots=True)
class DiskFull:
    """Uses up all free space on the server's disk."""

    name: str = "disk full"

    def begin(self, stage: Stage) -> None:
        """Fill the disk."""
        stage.disk.fill()

    def end(self, stage: Stage) -> None:
        """Free the space."""
        stage.disk.free()


@dataclass(frozen=True, slots=True)
class DiskSlow:
    """Limits the server's disk to a few writes per second."""

    writes_per_s: int

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.writes_per_s} writes/s"

    def begin(self, stage: Stage) -> None:
        """Throttle the disk."""
        pids = [process.pid for process in processes_with_role(stage.pid, Role.GROUP)]
        stage.loop_disk.throttle(pids, self.writes_per_s)

    def end(self, stage: Stage) -> None:
        """Remove the throttle."""
        stage.loop_disk.unthrottle()


@dataclass(frozen=True, slots=True)
class DiskReadOnly:
    """Makes the kernel remount the server's disk read-only, as it does after disk errors.

    When the fault ends, the disk is repaired and the server restarts.
    """

    name: str = "disk read-only"

    def begin(self, stage: Stage) -> None:
        """Make the disk fail."""
        stage.loop_disk.fail()

    def end(self, stage: Stage) -> None:
        """Kill the server, repair the disk and restart the server."""
        # The server has already exited, and the clients have recorded that.
        with suppress(FaultError):
            kill_group(stage.pid)
        stage.loop_disk.repair()
        stage.start_server()


@dataclass(frozen=True, slots=True)
class PullDevice:
    """Takes the disk of a blob device away from a running server.

    Attributes:
        returns: Whether the same disk comes back. Otherwise it dies, and an empty disk replaces it.
    """

    returns: bool

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return "device unmounted" if self.returns else "device lost"

    def begin(self, stage: Stage) -> None:
        """Unmount the disk, and wait until the server has noticed."""
        if not self.returns:
            stage.loop_disk.fail()
        stage.loop_disk.detach()
        _await_last_device(stage, "lost")

    def end(self, stage: Stage) -> None:
        """Mount a disk, and wait until the server uses it without a command or a restart."""
        disk = stage.loop_disk
        if any(disk.directory.iterdir()):
            raise FaultError(f"the server has written below the mount point {disk.directory}")
        if not self.returns:
            disk.erase()
        disk.mount()
        _await_last_device(stage, "ok")


def _await_last_device(stage: Stage, state: str) -> None:
    admin = AdminClient(stage.target.connection())

    def has_state() -> bool:
        with suppress(AdminApiError, ServerUnreachable):
            return admin.devices()[-1].state == state
        return False

    if not poll(has_state, timeout_s=_DEVICE_TIMEOUT_S):
        raise FaultError(f"the device was not {state} within {_DEVICE_TIMEOUT_S:g} s")


@dataclass(frozen=True, slots=True)
class ClockJump:
    """Shifts the server's clock by an offset."""

    offset_s: int

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"clock {self.offset_s:+} s"

    def begin(self, stage: Stage) -> None:
        """Apply the offset."""
        stage.set_clock(self.offset_s)

    def end(self, stage: Stage) -> None:
        """Restore the clock."""
        stage.set_clock(0)
