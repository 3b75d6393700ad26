"""Manages the releases on a host, and the symbolic links that select the active release."""

from __future__ import annotations

import compileall
import contextlib
import os
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import containers, layout, system

if TYPE_CHECKING:
    from rucket_platform.hosts.agent.messages import Empty, InstallRequest

_RETAINED_COUNT = 3
_LINKS = ("current", "proven", "before")
# A link would not work in a container, which cannot see /usr/local/bin.
_COMMAND = '#!/bin/sh\n# Written by the deployment.\nexec {programs}/current/bin/rucket "$@"\n'


def install(request: InstallRequest) -> Empty:
    """Atomically install a release from the archive on standard input."""
    system.create_directory(layout.PROGRAMS, 0o755)
    destination = layout.PROGRAMS / request["release"]
    if destination.exists() and matches_runtime(destination):
        return {}
    for stale in layout.PROGRAMS.glob(".new-*"):
        shutil.rmtree(stale)
    staging = Path(tempfile.mkdtemp(prefix=".new-", dir=layout.PROGRAMS))
    with tarfile.open(fileobj=sys.stdin.buffer, mode="r|gz") as archive:
        # Python has extraction filters from 3.11.4 on.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(staging)
    python = f"{sys.executable} -IB" if layout.ENGINE is None else str(destination / "python")
    for program in (staging / "bin").iterdir():
        program.write_text(f"#!{python}\n{program.read_text()}")
        program.chmod(0o755)
    containers.write_launcher(staging)
    _make_readable(staging)
    if request["compile"]:
        compileall.compile_dir(staging, quiet=1)
    os.utime(staging)
    system.run("sync", "--file-system", str(staging))
    if destination.exists():
        destination.rename(
            layout.PROGRAMS / f".new-{destination.name}"
        )  # the next installation deletes it
    staging.rename(destination)
    return {}


def installed() -> list[Path]:
    """Return the directories of all releases."""
    found = layout.PROGRAMS.glob("*/bin/rucket")
    return [path.parents[1] for path in found if not path.parents[1].is_symlink()]


def matches_runtime(release: Path) -> bool:
    """Whether a release was installed for the host's current Python or container engine."""
    found = system.read(release / "python")
    return found is None if layout.ENGINE is None else f"exec {layout.ENGINE} run " in (found or "")


def current() -> str | None:
    """Return the release that the service is configured to run."""
    return _target_of("current")


def last_known_good() -> str | None:
    """Return the last release that started successfully. It may not be the current release."""
    if (layout.SETTINGS / "applied").exists():
        return current()
    return _target_of("proven") or current()


def activate(release: str) -> None:
    """Select the release for the service and for the `rucket` command."""
    _link("current", release)
    # A command that someone else installed is left alone.
    if not os.path.lexists(layout.COMMAND):
        layout.COMMAND.parent.mkdir(parents=True, exist_ok=True)
        system.write(layout.COMMAND, _COMMAND.format(programs=layout.PROGRAMS), 0o755)


def mark_unapplied() -> None:
    """Record that the running server may no longer match the last applied configuration.

    Also record the last two releases that started successfully, in case a rollback is needed.
    """
    applied, running, earlier = layout.SETTINGS / "applied", current(), _target_of("proven")
    if applied.exists() and running is not None:
        if earlier is not None and earlier != running:
            _link("before", earlier)
        _link("proven", running)
    applied.unlink(missing_ok=True)


def remove_old() -> None:
    """Delete old releases that are not used by any symbolic link or by another service."""
    linked = {(layout.PROGRAMS / name).resolve() for name in _LINKS}
    units = "".join(
        system.read(layout.UNITS / f"rucket-{name}.service") or "" for name in ("front", "canary")
    )  # upgraded after the nodes
    newest = sorted(installed(), key=lambda path: path.stat().st_mtime, reverse=True)
    for path in newest[_RETAINED_COUNT:]:
        if path not in linked and f"{path}/bin/" not in units:
            shutil.rmtree(path, ignore_errors=True)


def remove_all() -> None:
    """Delete all releases and the `rucket` command."""
    if system.read(layout.COMMAND) == _COMMAND.format(programs=layout.PROGRAMS):
        layout.COMMAND.unlink()
    for release in installed():
        shutil.rmtree(release, ignore_errors=True)
    for name in _LINKS:
        (layout.PROGRAMS / name).unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        layout.PROGRAMS.rmdir()


def _make_readable(release: Path) -> None:
    """Make all files readable by the server's user, regardless of the umask at build time."""
    for path in (release, *release.rglob("*")):
        if not path.is_symlink():
            path.chmod(0o755 if path.stat().st_mode & 0o100 or path.is_dir() else 0o644)


def _target_of(name: str) -> str | None:
    link = layout.PROGRAMS / name
    return link.readlink().name if link.is_symlink() else None


def _link(name: str, release: str) -> None:
    staging = layout.PROGRAMS / f".{name}"
    staging.unlink(missing_ok=True)
    staging.symlink_to(release)
    staging.rename(layout.PROGRAMS / name)
