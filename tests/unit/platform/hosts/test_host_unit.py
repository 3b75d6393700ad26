"""The systemd unit of a node on a host follows its settings."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from rucket_platform.hosts.agent.unit_syntax import quote_command
from rucket_platform.hosts.node_requirements import has_low_ports
from rucket_platform.hosts.unit import render_unit
from rucket_platform.settings_file.server_config import ServerSettings


def test_only_the_data_disk_is_required_for_a_start() -> None:
    devices = [{"path": "/mnt/a/blobs"}, {"path": "/mnt/x/../b/"}]
    sections = {"storage": {"devices": devices}, "backup": {"target": "/mnt/backup"}}

    lines = render_unit("/mnt/a", None, sections).splitlines()

    assert [line for line in lines if "=/mnt" in line or "=-/mnt" in line if line[0] != "#"] == [
        "RequiresMountsFor=/mnt/a",
        "ReadWritePaths=/mnt/a",
        "ReadWritePaths=-/mnt/b",
        "ReadWritePaths=-/mnt/backup",
    ]
    assert {"ProtectHome=yes", "CapabilityBoundingSet="} <= set(lines)


def test_a_line_break_never_becomes_a_directive() -> None:
    with pytest.raises(ValueError, match="control character"):
        render_unit("/mnt/a\nUser=root")
    assert quote_command(["a", "b\n$c %d", ";"]) == 'a "b\\x0a$$c %%d" ";"'


@pytest.mark.parametrize(
    ("port", "sections", "is_low"),
    [
        (9000, {}, False),
        (443, {}, True),
        (9000, {"geo": {"bind": "[::]:900"}}, True),
        (9000, {"cluster": {"bind": "0.0.0.0:900"}}, True),
        (9000, {"cluster": {"node_id": "a", "peers": ["a=h:900", "b=h:9002"]}}, True),
        (9000, {"cluster": {"node_id": "b", "peers": ["a=h:900", "b=h:9002"]}}, False),
    ],
)
def test_only_a_node_with_a_low_port_may_bind_one(
    port: int, sections: dict[str, Any], *, is_low: bool
) -> None:
    settings = ServerSettings("0.0.0.0", port, 9001, "eu", "/data", "root", "secret", sections)

    assert has_low_ports(settings) == is_low


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd isn't installed")
@pytest.mark.parametrize("parent", ["/mnt", "/home"])
def test_systemd_reads_an_awkward_path_as_one_path(tmp_path: Path, parent: str) -> None:
    path = f"""{parent}/My %n $HOME "a" 'b' c:d ü \\n\\"""
    unit = tmp_path / "rucket.service"
    text = render_unit(path, has_low_ports=True)
    unit.write_text(text.replace("/opt/rucket/current/bin/rucket", sys.executable))

    def verify(level: str) -> subprocess.CompletedProcess[str]:
        command = ["env", f"SYSTEMD_LOG_LEVEL={level}", "systemd-analyze", "verify", str(unit)]
        return subprocess.run(command, check=False, capture_output=True, text=True)

    assert verify("info").stderr == ""
    parsed = verify("debug").stdout
    assert f"RequiresMountsFor: {path} " in parsed
    assert (f"ReadWritePaths: {path}\n" if parent == "/mnt" else f"BindPaths: -{path}:") in parsed
