"""Nodes on fake hosts whose agents run locally."""

import json
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.unit.platform.fake_region import write_settings
from tests.unit.platform.hosts.fake_hosts import ssh


def secrets(section: str, *nodes: str) -> dict[str, Any]:
    """Of nodes that are called REGION-NUMBER."""
    described = [
        {"region": node.partition("-")[0], "node": node, "host": {"name": node, "address": "h"}}
        for node in nodes
    ]
    return {"stack": "test", "section": section, "nodes": described}


HOST = """
import sys
from pathlib import Path
from rucket_platform.hosts.agent import layout, main, system

place = Path(__file__).parent / sys.argv[1]
layout.SETTINGS, layout.LOOPBACK_DROP_IN, layout.LOCK = place, place / "hidden.conf", place / "lock"
system.run = lambda *command, may_fail=False: ""
sys.stdin.buffer.read(int(sys.stdin.buffer.readline()))
main.main()
"""
KNOWN = {"access_key_id": "root", "secret_access_key": "hush", "secret": "0"}


def bring_up(monkeypatch: pytest.MonkeyPatch, directory: Path, **endpoints: str) -> dict[str, Any]:
    """Hosts whose agents run here, each with a node that a fake region stands for; and what the
    deployment knows of them.
    """
    (directory / "host.py").write_text(HOST)
    ssh(monkeypatch, directory, f'exec {sys.executable} {directory}/host.py "${{@: -3:1}}"')
    both = secrets("geo", *(f"{region}-1" for region in endpoints))
    for node, (region, endpoint) in zip(both["nodes"], endpoints.items(), strict=True):
        host = node["host"]["address"] = f"host-{region}"
        write_settings(directory / region, endpoint, geo={"secret": "0"})
        (directory / region / "eu-1").rename(directory / host)
        settings = directory / host / "rucket.toml"
        settings.write_text(settings.read_text().replace("eu-central-1", f"{region}-central-1"))
        owner = {"stack": "test", "region": region, "node": node["node"]}
        (directory / host / "node.json").write_text(json.dumps(owner))
    return {**both, **KNOWN}


def node(host: str, **changes: Any) -> dict[str, Any]:
    """A node as it is declared on a host."""
    return {
        "stack": "test",
        "region": "eu",
        "node": "eu-1",
        "hosts": {"eu-1": {"name": host, "address": "10.0.0.1"}},
        "release": "1",
        "port": 9000,
        "metrics_port": 9001,
        "status": "running",
        "config": "as declared",
        **changes,
    }
