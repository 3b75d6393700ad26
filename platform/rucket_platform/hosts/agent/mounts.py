"""Keeps a node from filling the root disk when one of its own disks is not mounted.

Each `apply` records the mount point of every directory. Later deployments compare the actual mount
points with that record. A script that systemd runs before each start makes the same comparison. If
a directory has no record, the check uses /etc/fstab and the directory's contents and path.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import layout, server, system
from rucket_platform.substrates import data_directories

if TYPE_CHECKING:
    from rucket_platform.hosts.agent.messages import Directory

RECORD_NAME = "mounts.json"
MOUNT_TABLE = Path("/proc/self/mountinfo")
FSTAB = Path("/etc/fstab")
MOUNT_AREAS = (Path("/mnt"), Path("/media"), Path("/run/media"))
"""Directories that exist only to hold mount points."""
MOUNT_WAIT_S = 20

_ROOT = Path("/")
_OPT_IN = "set `allow_root_disk: true` on the device in the stack file"
_CHECK = """\
#!/bin/sh
# Written by the deployment. systemd runs this before each start of rucket.service.
seconds={wait_s}
# Arguments: the role of a directory, the directory, and the mount point of its disk.
check() {{
    until findmnt --task 1 --mountpoint "$3" > /dev/null; do
        if [ "$seconds" -le 0 ]; then
            printf 'No disk is mounted at %s, which should hold %s.\\n' "$3" "$2" >&2
            # The server can run without a further disk, unless it could write below its mount.
            [ "$1" = data ] || [ "$(stat -L -c %U "$2" 2>/dev/null)" = {user} ] || return 0
            echo 'Rucket would write to the root disk. It starts once the disk is mounted.' >&2
            exit 1
        fi
        seconds=$((seconds - 1))
        sleep 1
    done
}}
"""


@dataclass(slots=True)
class MountReport:
    """The state of a node's disks.

    Attributes:
        problems: Reasons why the node must not be started.
        warnings: Directories that may be on the wrong disk.
        mount_points: The mount point that later checks will expect for each directory.
        unavailable: Backup directories that must not be created because their disk is missing.
    """

    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    mount_points: dict[str, str] = field(default_factory=dict)
    unavailable: set[str] = field(default_factory=set)


def check_mounts(requested: list[Directory]) -> MountReport:
    """Check that each directory is on its intended disk. Changes nothing."""
    result = MountReport()
    recorded = json.loads(system.read(layout.SETTINGS / RECORD_NAME) or "{}")
    for directory in requested:
        name = directory["path"]
        path = Path(os.path.realpath(name))
        actual = _mount_point(path)
        result.mount_points[name] = str(actual)
        if directory["allow_root_disk"]:
            continue
        missing = _missing_mount(path, actual, recorded.get(name))
        if missing is not None and directory["role"] == "backup":
            result.mount_points[name] = str(missing)
            result.unavailable.add(name)
            result.warnings.append(
                f"no disk is mounted at {missing}, so backups to {name} will fail. Mount the disk "
                f"and restart rucket.service"
            )
        elif missing is not None:
            result.problems.append(
                f"no disk is mounted at {missing}, so {name} would fill the root disk. Mount the "
                f"disk, or {_OPT_IN}"
            )
        elif name not in recorded:
            _check_unrecorded(directory, actual, result)
    return result


def record(requested: list[Directory], result: MountReport) -> None:
    """Save the mount points, and write the script that checks them before each start."""
    system.write(layout.SETTINGS / RECORD_NAME, json.dumps(result.mount_points) + "\n", 0o644)
    checks = [
        shlex.join(["check", directory["role"], directory["path"], mount_point]) + "\n"
        for directory in requested
        if (mount_point := result.mount_points[directory["path"]]) != str(_ROOT)
    ]
    script = _CHECK.format(wait_s=MOUNT_WAIT_S, user=layout.USER) + "".join(checks)
    system.write(layout.SETTINGS / layout.MOUNT_CHECK_NAME, script, 0o755)


def _check_unrecorded(directory: Directory, actual: Path, result: MountReport) -> None:
    name = directory["path"]
    is_in_mount_area = any(
        Path(name).is_relative_to(area) and not actual.is_relative_to(os.path.realpath(area))
        for area in MOUNT_AREAS
    )
    state_directory = layout.STATES / layout.USER
    is_default = directory["role"] != "blobs" and Path(name).is_relative_to(state_directory)
    if not is_in_mount_area and (actual != _ROOT or is_default):
        return
    finding = f"{name} is on the root disk, because no disk is mounted there"
    if directory["role"] == "backup":
        result.warnings.append(f"the backup target {finding}")
        return
    # A node without a record was deployed by an earlier release. It keeps running where its data
    # is. If its data is gone, the most likely cause is a disk that is no longer mounted.
    was_used = server.read_settings().get("storage", {}).get("data_dir") == name
    if (is_in_mount_area or was_used) and not data_directories.has_content(Path(name)):
        result.problems.append(f"{finding}. Mount the disk, or {_OPT_IN}")
    else:
        result.warnings.append(f"{finding}. If that is intended, {_OPT_IN}")


def _missing_mount(path: Path, actual: Path, recorded: str | None) -> Path | None:
    """Return the mount point where a disk for `path` should be mounted but is not, or None.

    The expected mount points come from the saved record and from /etc/fstab.
    """
    expected = [mount for mount in _declared_mounts() if path.is_relative_to(mount)]
    # A symbolic link that now leads to another disk is a deliberate move.
    if recorded is not None and (path.is_relative_to(recorded) or actual == _ROOT):
        expected.insert(0, Path(recorded))
    return next((mount for mount in expected if not actual.is_relative_to(mount)), None)


def _mount_point(path: Path) -> Path:
    os.path.exists(f"{path}/.")  # noqa: PTH110 -- triggers an automount; pathlib drops the dot
    lines = (system.read(MOUNT_TABLE) or "").split("\n")
    mounted = {_unescape(line.split(" ")[4]) for line in lines if line}
    return next((parent for parent in (path, *path.parents) if parent in mounted), _ROOT)


def _declared_mounts() -> list[Path]:
    entries = [line.split() for line in (system.read(FSTAB) or "").splitlines()]
    return [
        Path(os.path.realpath(_unescape(entry[1])))
        for entry in entries
        if len(entry) > 1
        and not entry[0].startswith("#")
        and entry[1].startswith("/")
        and "noauto" not in "".join(entry[3:4]).split(",")
    ]


def _unescape(text: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda result: chr(int(result[1], 8)), text))
