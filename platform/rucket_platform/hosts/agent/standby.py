"""A temporary second load balancer that accepts connections while the first one restarts.

Both listen on the same port with SO_REUSEPORT, which the kernel allows if they run as the same
user.
"""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import layout, system

if TYPE_CHECKING:
    from collections.abc import Iterator

NAME = "rucket-front-standby"
_UNIT = "[Unit]\nDescription=Standby for rucket-front.service\n\n[Service]\n{lines}"
_SOCKET_TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
_LISTENING = "0A"


@contextlib.contextmanager
def running(port: int, service_lines: str, timeout_s: float) -> Iterator[bool]:
    """Run the standby load balancer during the block, and yield whether it is listening.

    The result is False if the old or the new release cannot share the port, or if nothing is
    listening on the port yet.
    """
    stop()  # an interrupted deployment may have left a standby running
    initial_count = listener_count(port)
    if not initial_count or not system.is_unit_active("rucket-front"):
        yield False
        return
    try:
        system.write(_unit_file(), _UNIT.format(lines=service_lines), 0o644)
        system.run("systemctl", "daemon-reload")
        system.run("systemctl", "start", NAME, may_fail=True)
        yield wait_for_listener(NAME, port, initial_count, timeout_s)
    finally:
        stop()


def stop() -> None:
    """Stop and remove the standby load balancer, if there is one."""
    if _unit_file().exists():
        system.run("systemctl", "stop", NAME, may_fail=True)
        system.run("systemctl", "reset-failed", NAME, may_fail=True)
        _unit_file().unlink()
        system.run("systemctl", "daemon-reload")


def wait_for_listener(unit: str, port: int, count_before: int, timeout_s: float) -> bool:
    """Wait until a newly started unit listens on `port` alongside the other load balancer.

    A health check cannot be used, because the other process might handle the request.
    """
    deadline_s = time.monotonic() + timeout_s
    while listener_count(port) <= count_before:
        if time.monotonic() > deadline_s or not system.is_unit_active(unit):
            return False
        time.sleep(system.POLL_INTERVAL_S)
    return True


def listener_count(port: int) -> int:
    """Return the number of sockets that listen on `port`."""
    rows = [
        line.split() for table in _SOCKET_TABLES for line in (system.read(table) or "").splitlines()
    ]
    return sum(row[1].endswith(f":{port:04X}") and row[3] == _LISTENING for row in rows)


def _unit_file() -> Path:
    return layout.UNITS / f"{NAME}.service"
