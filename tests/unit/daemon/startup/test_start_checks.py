"""Starts that are refused, each for another reason: they leave nothing that binds a later one."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from typing import TYPE_CHECKING, Any

import pytest

from rucket.config.sources import load_settings
from rucket.daemon.startup.start_checks import check_start
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import OperatingError
from tests.support.forked_rucket import run_rucket
from tests.support.server import free_port_pair, rucket_command
from tests.support.toml_text import to_toml

if TYPE_CHECKING:
    from pathlib import Path

KEY, OTHER = "ab" * 32, "cd" * 32
_CAN_MOUNT = (
    os.geteuid() == 0
    and not subprocess.run(
        ["unshare", "--mount", "true"], capture_output=True, check=False
    ).returncode
)


class Server:
    """A server that isn't to start."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.port = free_port_pair()
        self.settings: dict[str, Any] = {
            "server": {"bind": f"127.0.0.1:{self.port}"},
            "storage": {
                "data_dir": str(root / "data"),
                "devices": [{"path": str(root / "one")}, {"path": str(root / "two")}],
                "encryption": {"enabled": True, "master_key": KEY},
            },
        }

    def run(self, *options: str, before: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
        """What `rucket serve` says."""
        path = self.root / "rucket.toml"
        path.write_text(to_toml(self.settings))
        if not before:
            return run_rucket("serve", "-c", str(path), *options)
        command = [*before, *rucket_command(), "serve", "-c", str(path), *options]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)

    def left(self) -> set[str]:
        """The files that there are."""
        return {
            str(path.relative_to(self.root))
            for path in self.root.rglob("*")
            if path.is_file() and path.name != "rucket.toml"
        }


@pytest.fixture
def server(tmp_path: Path) -> Server:
    return Server(tmp_path)


def _another_has_the_port(_: Server) -> str:
    return "can't listen on"


def _a_device_isnt_empty(server: Server) -> str:
    (server.root / "two/photos").mkdir(parents=True)
    return "isn't empty"


def _a_device_cant_be_made(server: Server) -> str:
    server.settings["storage"]["devices"][1]["path"] = "/proc/nowhere"
    return "/proc/nowhere can't be used"


def _the_data_directory_is_below_a_file(server: Server) -> str:
    server.settings["storage"]["data_dir"] = str(server.root / "rucket.toml" / "data")
    return "Not a directory. Set storage.data_dir (-d)"


def _the_token_is_missing(server: Server) -> str:
    vault = {"url": "http://127.0.0.1:1", "keys": ["a"], "token_file": "/nowhere/token"}
    server.settings["storage"]["encryption"]["vault"] = vault
    return "vault.token_file"


def _members_need_a_port_that_is_taken(server: Server) -> str:
    peers = [f"a=127.0.0.1:{server.port - 1}", "b=127.0.0.1:3", "c=127.0.0.1:5"]
    server.settings["cluster"] = {"node_id": "a", "peers": peers, "secret": "x" * 32}
    return "both need port"


def _certificates_are_missing(server: Server) -> str:
    target = {"name": "a", "url": "https://127.0.0.1:1", "access_key": "key", "secret_key": KEY}
    server.settings["replication"] = {"targets": [{**target, "ca_file": "/nowhere/ca.pem"}]}
    return "/nowhere/ca.pem"


@pytest.mark.parametrize(
    "spoil",
    [
        _another_has_the_port,
        _a_device_isnt_empty,
        _a_device_cant_be_made,
        _the_data_directory_is_below_a_file,
        _the_token_is_missing,
        _members_need_a_port_that_is_taken,
        _certificates_are_missing,
    ],
)
def test_a_start_that_is_refused_leaves_nothing_behind(server: Server, spoil: Any) -> None:
    """No key that later starts would have to know, no device that belongs to a node that never was.
    `--check` says the same.
    """
    reason = spoil(server)
    taken = server.port if spoil is _another_has_the_port else 0  # 0: any free one
    with socket.create_server(("127.0.0.1", taken)):
        refused = server.run()
        with pytest.raises(OperatingError) as checked:
            check_start(load_settings(server.root / "rucket.toml", {}))

    assert reason in refused.stderr.splitlines()[-1]
    assert refused.stderr.splitlines()[-1] == f"rucket: {checked.value}"
    assert refused.returncode > 0
    assert not (server.root / "data").exists()
    assert server.left() == set()


def test_a_start_that_is_refused_leaves_the_format_alone(server: Server) -> None:
    """The version before still opens the data directory."""
    text = {"format_version": 1, "node_id": "0123456789abcdef", "created_ms": 5}
    check = crc32c(json.dumps(text, sort_keys=True).encode())
    identity = server.root / "data/rucket.json"
    identity.parent.mkdir()
    identity.write_text(json.dumps({**text, "check": check}))
    before = identity.read_text()

    with socket.create_server(("127.0.0.1", server.port)):
        assert "can't listen" in server.run().stderr

    assert identity.read_text() == before


def test_settings_that_are_right_are_told_and_nothing_is_made(server: Server) -> None:
    """Not even the data directory."""
    checked = server.run("--check")

    assert (checked.returncode, checked.stderr) == (0, "")
    assert "the settings are valid" in checked.stdout
    assert {path.name for path in server.root.iterdir()} == {"rucket.toml"}


@pytest.mark.skipif(not _CAN_MOUNT, reason="another fstab takes root")
@pytest.mark.parametrize("place", ["data_dir", "device"])
def test_a_disk_that_isnt_mounted_is_not_written_beneath(server: Server, place: str) -> None:
    """At the first start, when nothing tells an empty mount point from a new disk. As systemd does
    for ReadWritePaths=, the mount point of the device is bound onto itself.
    """
    disk = server.root / "disk"
    disk.mkdir()
    if place == "data_dir":
        server.settings["storage"]["data_dir"] = str(disk / "data")
    else:
        server.settings["storage"]["devices"][0]["path"] = str(disk)
    fstab = server.root / "rucket.toml.fstab"
    fstab.write_text(f"UUID=5 {disk} ext4 nofail 0 0\n")
    script = 'mount --bind "$0" /etc/fstab && exec "$@"'
    if place == "device":
        script = f"mount --bind {disk} {disk} && {script}"

    refused = server.run(before=("unshare", "--mount", "sh", "-c", script, str(fstab)))

    assert f"{disk} is declared in /etc/fstab but is not mounted" in refused.stderr
    assert refused.returncode == 1
    assert list(disk.iterdir()) == []
    assert server.left() == {"rucket.toml.fstab"}
