"""Operations on the whole host: system information, connectivity tests and reboots."""

from __future__ import annotations

import contextlib
import os
import platform
import socket
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import directories, layout, mounts, releases, server, system
from rucket_platform.hosts.agent.ownership import current_owner, require_owner

if TYPE_CHECKING:
    from rucket_platform.hosts.agent.messages import (
        Boot,
        ConnectRequest,
        ConnectResponse,
        Empty,
        Facts,
        FactsRequest,
        ListenRequest,
        OwnerRequest,
    )

LISTENING = "listening"
"""The line that `listen` prints when its ports are open."""
_CONNECT_TIMEOUT_S = 3.0
_LISTEN_TIMEOUT_S = 60.0


def facts(request: FactsRequest) -> Facts:
    """Describe the host. Changes nothing."""
    release = platform.freedesktop_os_release() if Path("/etc/os-release").exists() else {}
    disks = mounts.check_mounts(request.get("directories", []))
    ports = [] if server.is_active() else request["ports"]
    return {
        "system": release.get("PRETTY_NAME", platform.system()),
        "has_systemd": Path("/run/systemd/system").is_dir(),
        "python": list(sys.version_info[:2]),
        "machine": platform.machine(),
        "libc": " ".join(platform.libc_ver()),
        "clock_s": time.time(),
        "boot_id": system.boot_id(),
        "free_bytes": {
            str(path): directories.free_bytes(path)
            for path in (layout.PROGRAMS, Path(request["data_dir"]))
        },
        "releases": sorted(
            path.name for path in releases.installed() if releases.matches_runtime(path)
        ),
        "release": releases.last_known_good(),
        "owner": current_owner(),
        "taken_ports": [port for port in ports if system.is_port_taken(port)],
        "disk_problems": disks.problems,
        "disk_warnings": disks.warnings,
    }


def listen(request: ListenRequest) -> Empty:
    """Listen until standard input closes, so that other hosts can test their connections.

    A port on which the node already listens is skipped.
    """
    with contextlib.ExitStack() as sockets:
        for port in request["ports"]:
            with contextlib.suppress(OSError):
                sockets.enter_context(socket.create_server(("", port), backlog=64))
        print(LISTENING, flush=True)  # noqa: T201 -- part of the protocol
        deadline_s = time.monotonic() + _LISTEN_TIMEOUT_S
        os.set_blocking(sys.stdin.fileno(), False)
        while sys.stdin.buffer.read(1) != b"" and time.monotonic() < deadline_s:
            time.sleep(system.POLL_INTERVAL_S)
    return {}


def connect(request: ConnectRequest) -> ConnectResponse:
    """Try to connect to each address."""
    failed = {}
    for index, (host, port) in enumerate(request["addresses"]):
        try:
            socket.create_connection((host, port), timeout=_CONNECT_TIMEOUT_S).close()
        except OSError as error:
            failed[str(index)] = str(error)
    return {"failed": failed}


def reboot(request: OwnerRequest) -> Boot:
    """Schedule a reboot and return the current boot ID."""
    require_owner(request["owner"])
    # The delay lets the response leave before the connection closes.
    system.run("systemd-run", "--collect", "sh", "-c", "sleep 2; systemctl --no-block reboot")
    return {"boot_id": system.boot_id()}
