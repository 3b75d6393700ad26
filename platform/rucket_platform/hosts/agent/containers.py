"""Support for hosts on which podman or Docker provides Python.

The agent leaves its container's mount namespace and works on the host's files. The server stays in
a container that holds only its release, settings and writable directories.
"""

from __future__ import annotations

import importlib
import os
import re
import sys
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import layout, system

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

LOW_PORTS_VARIABLE = "RUCKET_LOW_PORTS"
VOLUMES_VARIABLE = "RUCKET_VOLUMES_FILE"

_LAUNCHER = """\
#!/bin/sh
# Runs Python for the programs of this release in a container that sees only their files.
# RUCKET_ENGINE_OPTIONS adds options for the engine, such as --volume=/backup:/backup
[ "$(id -u)" = 0 ] || {{ echo "$1 runs in {engine}, which requires root. Use sudo." >&2; exit 1; }}
uid=$(id -u {user}) gid=$(id -g {user})
if [ -n "${low_ports}" ]; then
    set -- {low_port_start} -IB "$@"
else
    set -- --entrypoint=python3 {image} -IB "$@"
fi
set -- $RUCKET_ENGINE_OPTIONS "$@"
for name in $(env | grep -o '^RUCKET__[A-Z0-9_]*'); do set -- --env="$name" "$@"; done
[ -z "$RUCKET_STACK_NAMES" ] || set -- --env=RUCKET_STACK_NAMES "$@"
volumes=${{{volumes}:-{settings}/volumes}}
[ -e "$volumes" ] || volumes={settings}/data_dir
[ ! -e "$volumes" ] || while IFS= read -r path; do
    # The engine would create a missing directory, or refuse to start without it.
    case " $RUCKET_ENGINE_OPTIONS " in *":$path "*|*":$path:"*) continue ;; esac
    [ ! -d "$path" ] || set -- --volume="$path:$path" "$@"
done < "$volumes"
exec {engine} run --rm --interactive --pull=never --log-driver=none --network=host --userns=host \\
    --read-only --tmpfs=/tmp --cap-drop=ALL --security-opt=no-new-privileges \\
    --security-opt=label=disable --workdir=/ --user="$uid:$gid" \\
    --volume={programs}:{programs}:ro --volume={settings}:{settings}:ro "$@"
"""
# Docker grants capabilities only to root, so setpriv passes this one on to the server's user.
_LOW_PORT_OPTIONS = {
    "podman": "--cap-add=NET_BIND_SERVICE --entrypoint=python3 {image}",
    "docker": (
        "--user=0 --cap-add=NET_BIND_SERVICE --cap-add=SETUID --cap-add=SETGID "
        '--entrypoint=setpriv {image} --reuid="$uid" --regid="$gid" --clear-groups '
        "--inh-caps=+net_bind_service --ambient-caps=+net_bind_service python3"
    ),
}


def write_launcher(release: Path) -> None:
    """Write the launcher script that runs a release with Python from a container.

    Does nothing if the host has its own Python.
    """
    if layout.ENGINE is None:
        return
    text = _LAUNCHER.format(
        engine=layout.ENGINE,
        image=layout.PYTHON_IMAGE,
        programs=layout.PROGRAMS,
        settings=layout.SETTINGS,
        user=layout.USER,
        low_ports=LOW_PORTS_VARIABLE,
        low_port_start=_LOW_PORT_OPTIONS[layout.ENGINE].format(image=layout.PYTHON_IMAGE),
        volumes=VOLUMES_VARIABLE,
    )
    system.write(release / "python", text, 0o755)


def write_volumes(file: Path, paths: Iterable[str]) -> None:
    """List the directories that the launcher mounts into the container."""
    system.write(file, "".join(f"{path}\n" for path in paths), 0o644)


def engine_options() -> str:
    """Return the container engine options from the server's systemd unit, without `--name`."""
    unit = system.run("systemctl", "cat", layout.SERVICE, may_fail=True)
    *_, last = re.findall(r'RUCKET_ENGINE_OPTIONS=([^"\n]*)', unit) or [""]
    return " ".join(option for option in last.split() if not option.startswith("--name="))


def container_lines(engine: str, name: str, options: str = "") -> str:
    """Return the unit lines for a service whose program runs in a container."""
    remove = f"-/bin/sh -c '{engine} rm --force {name} >/dev/null 2>&1'"
    return (
        f'Environment="RUCKET_ENGINE_OPTIONS=--name={name}{options}"\n'
        f"ExecStartPre={remove}\n"
        f"ExecStopPost={remove}\n"
    )


def enter_host() -> None:
    """Switch from the container's mount namespace to the host's."""
    import ctypes  # noqa: PLC0415 -- some hosts have a Python without it

    # Import these modules now, because their paths exist only in the container. Other modules are
    # found through a descriptor of the container's root.
    for name in ("encodings.idna", "zlib"):
        importlib.import_module(name)
    container_root = os.open("/", os.O_PATH)
    sys.path = [f"/proc/self/fd/{container_root}{path}" for path in sys.path]
    host = os.open("/proc/1/ns/mnt", os.O_RDONLY)
    if ctypes.CDLL(None, use_errno=True).setns(host, 0) != 0:
        code = ctypes.get_errno()
        raise OSError(
            code,
            f"cannot enter the host's mount namespace from the {layout.ENGINE} container: "
            f"{os.strerror(code)}",
        )
    os.environ.clear()
    os.environ["PATH"] = layout.SEARCH_PATH
