"""Helpers for running commands and working with files, users and ports on the host."""

from __future__ import annotations

import hashlib
import os
import pwd
import socket
import subprocess
from pathlib import Path

from rucket_platform.hosts.agent import layout
from rucket_platform.hosts.agent.messages import Refused

POLL_INTERVAL_S = 0.25


def run(*command: str, may_fail: bool = False) -> str:
    """Run a command and return its standard output.

    Raises:
        Refused: The command failed and `may_fail` is false.
    """
    result = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if result.returncode != 0 and not may_fail:
        raise Refused(
            f"`{' '.join(command)}` failed: {result.stderr.strip() or result.stdout.strip()}"
        )
    return result.stdout


def is_unit_active(unit: str) -> bool:
    """Whether a systemd unit is running."""
    return run("systemctl", "is-active", unit, may_fail=True).strip() == "active"


def read(path: Path) -> str | None:
    """Return the text of a file, or None if the file is unreadable."""
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None


def digest(path: Path) -> str | None:
    """Return the SHA-256 of a text file, or None if the file is unreadable."""
    text = read(path)
    return None if text is None else hashlib.sha256(text.encode()).hexdigest()


def write(path: Path, text: str, mode: int, owner: pwd.struct_passwd | None = None) -> None:
    """Replace a file atomically."""
    temporary = path.with_name(path.name + ".new")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        os.fchmod(descriptor, mode)
        if owner is not None:
            os.fchown(descriptor, owner.pw_uid, owner.pw_gid)
        file.write(text)
        file.flush()
        os.fsync(descriptor)
    temporary.replace(path)


def create_directory(path: Path, mode: int, group: pwd.struct_passwd | None = None) -> None:
    """Create a directory, or correct the mode of an existing one."""
    path.mkdir(mode=mode, parents=True, exist_ok=True)
    path.chmod(mode)
    if group is not None:
        os.chown(path, 0, group.pw_gid)


def find_account() -> pwd.struct_passwd | None:
    """Return the server's user if it exists."""
    try:
        return pwd.getpwnam(layout.USER)
    except KeyError:
        return None


def account() -> pwd.struct_passwd:
    """Return the server's user, and create it if necessary."""
    if find_account() is None:
        home = ("--home-dir", "/var/lib/rucket", "--shell", "/usr/sbin/nologin")
        run("useradd", "--system", *home, layout.USER)
    return pwd.getpwnam(layout.USER)


def boot_id() -> str:
    """Return the kernel's identifier for the current boot."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def is_port_taken(port: int) -> bool:
    """Whether another process listens on `port`."""
    try:
        socket.create_server(("", port)).close()
    except OSError:
        return True
    return False
