"""Declarations and facts of sample hosts, and a script that replaces OpenSSH."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.checks import HostFacts, HostRequirements
from rucket_platform.topology import Host

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

EU, US = Host("eu-a", "10.0.0.1"), Host("us-a", "10.0.0.2")
GIBIBYTE = 1024**3
NOW_S = 1_800_000_000.0


def declared(hosts: list[dict[str, Any]], *names: str | None, **changes: Any) -> dict[str, Any]:
    """A region of one node on each host that is named."""
    regions = [
        {"name": f"r{number}", "nodes": [{"name": f"n{number}", "host": name}]}
        for number, name in enumerate(names)
    ]
    return {"substrate": "hosts", "hosts": hosts, "regions": regions, **changes}


HOSTS = [{"name": "a", "address": "10.0.0.1"}, {"name": "b", "address": "10.0.0.2"}]


def facts(host: Host, **changes: Any) -> HostFacts:
    """A host that is fit, but for `changes`."""
    fit = {
        "system": "Debian GNU/Linux 12 (bookworm)",
        "has_systemd": True,
        "python": [3, 15],
        "machine": "x86_64",
        "libc": "glibc 2.36",
        "clock_s": NOW_S,
        "boot_id": host.name,
        "free_bytes": {"/opt/rucket": 10 * GIBIBYTE, "/var/lib/rucket": 10 * GIBIBYTE},
        "releases": [],
        "release": None,
        "owner": None,
        "taken_ports": [],
        "disk_problems": [],
        "disk_warnings": [],
    }
    return HostFacts(host, {**fit, **changes}, NOW_S, NOW_S)


def needs(host: Host) -> HostRequirements:
    owner = {"stack": "test", "region": "eu", "node": host.name}
    return HostRequirements(host, owner, "/var/lib/rucket", (9000,), ())


def ssh(monkeypatch: pytest.MonkeyPatch, directory: Path, script: str) -> None:
    """Has a script stand for OpenSSH; its last argument is what a host would run."""
    program = directory / "ssh"
    program.write_text(f"#!/bin/bash\n{script}\n")
    program.chmod(0o755)
    monkeypatch.setenv("RUCKET_SSH", shlex.quote(str(program)))
