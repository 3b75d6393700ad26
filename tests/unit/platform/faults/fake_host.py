"""A deployed host whose SSH commands are recorded instead of run."""

from __future__ import annotations

import shlex
import sys
from typing import TYPE_CHECKING, Any

from rucket_platform.targets.stack import hosts_of

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

    from rucket_platform.faults.hosts import BreakableHost

OWNER = {"stack": "test", "region": "eu", "node": "eu-1"}
# Notes what it is asked for, and answers as a host would that has rebooted since the first time.
SSH = """\
#!{python}
import json, sys
stdin = sys.stdin.buffer
stdin.read(int(stdin.readline()))
request = json.loads(stdin.readline())
with open("{journal}", "a") as journal:
    journal.write(json.dumps(request) + "\\n")
node = {{"pid": 1, "is_ready": True, "is_enabled": True, "has_data": True, "used_bytes": 0}}
digests = dict.fromkeys(("config_digest", "unit_digest", "release", "applied", "tls_digests"))
boot = {{"boot_id": "first" if request["operation"] == "inject_fault" else "second"}}
print(json.dumps({refused} or {{**node, **digests, **boot}}))
"""


def ssh(monkeypatch: pytest.MonkeyPatch, directory: Path, refused: str = "") -> Path:
    """Has a program stand for OpenSSH; returns where it notes what a host is asked for."""
    journal, program = directory / "journal", directory / "ssh"
    answer = {"refused": refused} if refused else {}
    program.write_text(SSH.format(python=sys.executable, journal=journal, refused=answer))
    program.chmod(0o755)
    monkeypatch.setenv("RUCKET_SSH", shlex.quote(str(program)))
    return journal


def resources(data: str = "keep") -> list[dict[str, Any]]:
    """A stack of one node on a host, as the engine exports it."""
    node = {
        **OWNER,
        "hosts": {"eu-1": {"name": "a", "address": "10.0.0.1"}},
        "release": "1",
        "bind": "0.0.0.0",
        "port": 9000,
        "metrics_port": 9001,
        "s3_region": "eu",
        "data_dir": "/var/lib/rucket/data",
        "access_key_id": "root",
        "secret_access_key": {"4dabf18193072939515e22adb298388d": "1b", "plaintext": '"hush"'},
        "data": data,
        "start_timeout_s": 60,
    }
    checked = {**OWNER, "ports": [9000, 9001, 9002], "reaches": [["10.0.0.2", 9002.0]]}
    return [
        {"type": "rucket:platform:HostCheck", "outputs": {"nodes": [checked]}},
        {"type": "rucket:platform:HostNode", "outputs": node},
    ]


def host(data: str = "keep") -> BreakableHost:
    (found,) = hosts_of(resources(data), "eu")
    return found
