"""Renders a node's systemd unit from the packaged `rucket.service`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.agent.containers import LOW_PORTS_VARIABLE, container_lines
from rucket_platform.hosts.agent.layout import MOUNT_CHECK_NAME, SERVICE, SETTINGS
from rucket_platform.hosts.agent.unit_syntax import quote_path
from rucket_platform.hosts.node_requirements import HOMES, directories_of, is_below
from rucket_platform.resources import resource
from rucket_platform.substrates.stack_names import names_environment

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.hosts.agent.messages import Directory

_UNIT = resource("systemd/rucket.service")
_PROGRAM = "/opt/rucket/bin/rucket"
_STATE_DIRECTORY = "/var/lib/rucket"
_AFTER = "After=network-online.target"
_USER_DIRECTIVES = ("User=", "StateDirectory", "UMask=")
# The plus sign runs the check as root and outside the sandbox.
_MOUNT_CHECK = f"ExecStartPre=+/bin/sh {SETTINGS / MOUNT_CHECK_NAME}"


def render_unit(
    data_dir: str,
    engine: str | None = None,
    sections: Mapping[str, Mapping[str, Any]] | None = None,
    *,
    has_low_ports: bool = False,
    stack_names: str | None = None,
) -> str:
    """Return the text of the unit.

    Args:
        data_dir: The node's data directory.
        engine: `podman` or `docker` if the node runs in a container.
        sections: The node's additional settings, which may name devices and a backup directory.
        has_low_ports: Whether the node listens on a port below 1024.
        stack_names: The result of `encode_names`, whose names contain no character to escape.
    """
    directories = directories_of(data_dir, sections or {})
    text = _UNIT.read_text(encoding="utf-8").replace(_PROGRAM, "/opt/rucket/current/bin/rucket")
    text = _replace_line(text, "ExecStart=", f"{_MOUNT_CHECK}\nExecStart=")
    for name, value in names_environment(stack_names).items():
        text = _replace_line(text, "ExecStart=", f"Environment='{name}={value}'\nExecStart=")
    if engine is None:
        text = _with_access(text, directories, has_low_ports=has_low_ports)
    else:
        text = _in_container(text, engine, has_low_ports=has_low_ports)
    # Only the data directory is required. The server runs without a disk that has failed.
    path = directories[0]["path"]
    if directories[0]["role"] != "data" or is_below(path, [_STATE_DIRECTORY]):
        return text
    return _replace_line(text, "[Service]", f"RequiresMountsFor={quote_path(path)}\n\n[Service]")


def _with_access(text: str, directories: list[Directory], *, has_low_ports: bool) -> str:
    """Relax the systemd sandbox so that the node can use its directories and ports."""
    if has_low_ports:
        granted = "CAP_NET_BIND_SERVICE"
        lines = f"AmbientCapabilities={granted}\nCapabilityBoundingSet={granted}"
        text = _replace_line(text, "CapabilityBoundingSet=", lines)
    if any(is_below(directory["path"], HOMES) for directory in directories):
        # `ProtectHome=yes` would prevent bind mounts below the home directories.
        text = _replace_line(text, "ProtectHome=yes", "ProtectHome=tmpfs")
    access = "".join(
        f"\n{_access_line(directory)}"
        for directory in directories
        if not is_below(directory["path"], [_STATE_DIRECTORY])
    )
    return _replace_line(text, "ProtectSystem=strict", f"ProtectSystem=strict{access}")


def _access_line(directory: Directory) -> str:
    # The minus sign lets the service start if the directory is missing.
    if directory["is_bind_mounted"]:
        return f"BindPaths={quote_path('-' + directory['path'])}"
    optional = "" if directory["role"] == "data" else "-"
    return f"ReadWritePaths={quote_path(optional + directory['path'])}"


def _in_container(text: str, engine: str, *, has_low_ports: bool) -> str:
    """Remove systemd's sandbox, as the container engine runs as root and provides its own."""
    service, _, hardening = text.partition("\nNoNewPrivileges=")
    lines = [line for line in service.splitlines() if not line.startswith(_USER_DIRECTIVES)]
    if has_low_ports:
        lines.append(f"Environment={LOW_PORTS_VARIABLE}=1")
    install = hardening[hardening.index("[Install]") :]
    text = "\n".join([*lines, container_lines(engine, SERVICE), install])
    return text.replace(_AFTER, f"{_AFTER} docker.service", 1) if engine == "docker" else text


def _replace_line(text: str, start: str, replacement: str) -> str:
    """Replace the prefix `start` in the first line that has this prefix."""
    assert f"\n{start}" in text, start
    return text.replace(f"\n{start}", f"\n{replacement}", 1)
