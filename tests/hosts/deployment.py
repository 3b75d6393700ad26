"""Machines, and a project whose region runs on three of them."""

import json
import os
import platform
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import WaitTimeout
from rucket_platform.hosts.release import build_archive, release_name
from rucket_platform.wait import wait_until
from tests.deploy.project import REPOSITORY, STACK, Project, s3_client
from tests.hosts.machines import Machines, missing_programs
from tests.support.terminal import Answer, Terminal

# Three machines start their servers on the cores of this one.
COMMAND_TIMEOUT_S = 400.0
WAIT_S_MAX = 120.0
NAMES = ("eu-1", "eu-2", "eu-3")
FAILED = 2
"""The exit code of `make`, whatever that of its command was."""


class Deployment:
    """A region of three nodes on as many machines, and what a colleague needs to work on it.

    Args:
        directory: For its projects and its state.
        machines: With fewer than three, the region has as many nodes as there are machines.
        sockets: For OpenSSH's connections, by a short path: earlier machines had these addresses.
    """

    def __init__(self, directory: Path, machines: Machines, sockets: Path) -> None:
        self.machines = machines
        self.host = dict(zip(NAMES, machines.addresses, strict=False))
        self.directory = directory
        self.device: str | None = None
        self._sockets = sockets
        passphrase = directory / "rucket.passphrase"
        passphrase.write_text("shared among colleagues\n")
        backend = directory / "state"
        backend.mkdir()
        self._shared = {
            "RUCKET_SSH": machines.ssh,
            "RUCKET_BACKEND_URL": f"file://{backend}",
            "RUCKET_PASSPHRASE_FILE": str(passphrase),
            "XDG_RUNTIME_DIR": str(sockets),
        }
        self.project = self.colleague("first")
        self.terminal = self.terminal_of(self.project)

    def colleague(self, name: str) -> Project:
        """A checkout of the same stack on a machine that has nothing else of it."""
        project = Project(self.directory / name)
        project.declare(self.topology())
        return project

    def terminal_of(self, project: Project) -> Terminal:
        """A shell there, in which the manual's examples mean these machines."""
        examples = {
            "STACK=hosts": f"STACK={STACK}",
            "=eu-b ": "=host-eu-2 ",
            "-F FILE": f"-F {self.machines.ssh_config}",
            "~/": f"{self.directory}/",
        }
        return project.terminal(self._shared, examples)

    def topology(self, **changes: Any) -> dict[str, Any]:
        hosts = [{"name": f"host-{name}", "address": self.host[name]} for name in self.host]
        devices = {} if self.device is None else {"devices": [{"path": self.device}]}
        nodes = [{"name": name, "host": f"host-{name}", **devices} for name in self.host]
        region = {"name": "eu", "nodes": nodes, "settings": {"server": {"workers": 1}}}
        stack = {"substrate": "hosts", "data": "delete", "start_timeout_s": 180}
        return {**stack, "allow_plain_http": True, "hosts": hosts, "regions": [region], **changes}

    def forget_connections(self) -> None:
        """Have the next command log in anew, as it does after a minute."""
        for socket in self._sockets.glob("*/*"):
            socket.unlink(missing_ok=True)

    def break_hosts(self, *scenarios: str) -> Answer:
        """Run scenarios of `python -m chaos` against the stack."""
        report = str(self.directory / f"chaos-{scenarios[0]}")
        command = ["-m", "chaos", "run", *scenarios, "--stack", STACK, "--report", report]
        done = subprocess.run(
            [sys.executable, *command],
            cwd=REPOSITORY,
            env=self.terminal.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        return Answer(done.returncode, done.stdout, done.stderr)

    def outputs(self) -> dict[str, Any]:
        """Those of the stack, secrets in clear."""
        return dict(json.loads(self.terminal.type("SHOW_SECRETS=1 make outputs").out))

    def clients(self) -> list[S3Client]:
        """An S3 client for each node."""
        region = self.outputs()["regions"]["eu"]
        return [s3_client({**region, "endpoints": [one]}) for one in region["endpoints"]]

    def running_count(self) -> int:
        """How many nodes and services `make status` shows, all of which must be running.

        A region may still report problems, such as a rebuild after the test's last change.
        """
        out = self.terminal.type("make status || true").out
        failed = re.findall(r"^needs attention: (.*)", out, re.MULTILINE)
        assert "health of " in out
        assert all(it.startswith("region ") for line in failed for it in line.split(", ")), out
        return re.split(r"^[A-Z]+ in \S+: ", out, flags=re.MULTILINE)[0].count("running")

    def pids(self) -> list[str]:
        """Those of the nodes, which a restart changes."""
        show = "systemctl show --property MainPID rucket"
        return [self.machines.run(address, show) for address in self.host.values()]

    def edit_unit(self, address: str, line: str) -> None:
        """Add a line to the service of a host, by an editor that needs nobody."""
        editor = "#!/bin/sh\nfor last; do :; done\ncp /var/tmp/edited $last\n"
        files = {"/var/tmp/editor": editor, "/var/tmp/edited": f"[Service]\n{line}"}
        for path, text in files.items():
            self.machines.run(address, f"echo {shlex.quote(text)} > {path}; chmod +x {path}")
        self.terminal.type(
            f"ssh -F FILE -tt {address} EDITOR=/var/tmp/editor systemctl edit rucket"
        )

    def plant_next_release(self) -> str:
        """Lay a release with newer formats on the hosts; return its name."""
        name = f"{release_name()}-next"
        rules = f"/opt/rucket/{name}/app/rucket/state/cluster_version"
        plant = (
            f"cp -a /opt/rucket/{release_name()} /opt/rucket/{name} && "
            f"sed -i 's/^NEWEST_CLUSTER_VERSION: Final = /&1 + /' {rules}.py && "
            f"rm -f {rules.replace('state/', 'state/__pycache__/')}.*"
        )
        for address in self.host.values():
            self.machines.run(address, plant)
        return name


def is_one_store(clients: list[S3Client], bucket: str) -> bool:
    """Whether each gives back what the first one is given now."""
    key = uuid4().hex
    clients[0].put_object(Bucket=bucket, Key=key, Body=key.encode())
    return all(
        client.get_object(Bucket=bucket, Key=key)["Body"].read() == key.encode()
        for client in clients
    )


def wait_for_node(address: str) -> None:
    """Return once the node of a host is ready."""
    wait_until(
        lambda: probe(f"http://{address}:9000", timeout_s=2.0) is Health.READY,
        timeout_s=WAIT_S_MAX,
        description=f"the node of {address} to be ready",
    )


def build_release() -> None:
    """Build what the machines run: once, and not within the time that a command may take."""
    build_archive(release_name(), platform.machine(), sys.version_info[:2])


def machines_or_skip(directory: Path, count: int) -> Machines:
    """Machines where this one can run others; elsewhere the test is skipped."""
    missing = missing_programs()
    if os.getuid() != 0 or missing:
        pytest.skip(f"takes root, and {', '.join(missing) or 'nothing else'}")
    try:
        return Machines(directory, count)
    except (AssertionError, OSError, WaitTimeout) as error:
        pytest.skip(f"no other machines can run on this one: {error}")


@contextmanager
def declared(directory: Path, machine_count: int = len(NAMES)) -> Iterator[Deployment]:
    """The region before its first `up`, on machines that end with the block."""
    with (
        closing(machines_or_skip(directory / "machines", machine_count)) as machines,
        tempfile.TemporaryDirectory(dir="/tmp") as sockets,
    ):
        build_release()
        made = Deployment(directory, machines, Path(sockets))
        try:
            yield made
        finally:
            made.project.clean_up()
