"""The unit by which systemd runs a node: that of the repository, for a release and its data."""

from __future__ import annotations

from pathlib import Path

from rucket_platform.hosts.agent import SERVICE, container_lines
from rucket_platform.resources import resource

_UNIT = resource("systemd/rucket.service")
_PROGRAM = "/opt/rucket/bin/rucket"
_STATE_DIRECTORY = "/var/lib/rucket"
_AFTER = "After=network-online.target"
_OF_USER = ("User=", "StateDirectory", "UMask=")


def render_unit(data_dir: str, engine: str | None = None) -> str:
    """Write the unit for a node whose data lies in `data_dir`.

    Args:
        data_dir: Where its data lies.
        engine: What runs it in a container: `podman` or `docker`; None for none.
    """
    text = _UNIT.read_text(encoding="utf-8").replace(_PROGRAM, "/opt/rucket/current/bin/rucket")
    if engine is not None:
        text = _in_container(text, engine)
    if Path(data_dir).is_relative_to(_STATE_DIRECTORY):
        return text
    text = text.replace("[Service]\n", f"RequiresMountsFor={data_dir}\n\n[Service]\n", 1)
    return text.replace(
        "ProtectSystem=strict\n", f"ProtectSystem=strict\nReadWritePaths={data_dir}\n", 1
    )


def _in_container(text: str, engine: str) -> str:
    """The engine, which runs as root, denies the server what systemd does elsewhere."""
    service, _, hardening = text.partition("\nNoNewPrivileges=")
    kept = [line for line in service.splitlines() if not line.startswith(_OF_USER)]
    install = hardening[hardening.index("[Install]") :]
    text = "\n".join([*kept, container_lines(engine, SERVICE), install])
    return text.replace(_AFTER, f"{_AFTER} docker.service", 1) if engine == "docker" else text
