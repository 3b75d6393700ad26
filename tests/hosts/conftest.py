"""Three machines, and a project whose region runs on them."""

import json
import os
import platform
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.errors import WaitTimeout
from rucket_platform.hosts.release import build_archive, release_name
from tests.deploy.project import REPOSITORY, STACK, Project, s3_client
from tests.hosts.machines import Machines, missing_programs, python_of_system
from tests.terminal import Answer

# Three machines start their servers on the cores of this one.
COMMAND_TIMEOUT_S = 400.0
NAMES = ("eu-1", "eu-2", "eu-3")


class Deployment:
    """A region of three nodes on as many machines, and what a colleague needs to work on it."""

    def __init__(self, directory: Path, machines: Machines) -> None:
        self.machines = machines
        self.host = dict(zip(NAMES, machines.addresses, strict=True))
        self._directory = directory
        passphrase = directory / "passphrase"
        passphrase.write_text("shared among colleagues\n")
        backend = directory / "state"
        backend.mkdir()
        self._shared = {
            "RUCKET_SSH": machines.ssh,
            "RUCKET_BACKEND_URL": f"file://{backend}",
            "RUCKET_PASSPHRASE_FILE": str(passphrase),
        }
        self.project = self.colleague("first")

    def colleague(self, name: str) -> Project:
        """A checkout of the same stack on a machine that has nothing else of it."""
        project = Project(self._directory / name)
        project.declare(self.topology())
        return project

    def topology(self, **changes: Any) -> dict[str, Any]:
        hosts = [{"name": f"host-{name}", "address": self.host[name]} for name in NAMES]
        nodes = [{"name": name, "host": f"host-{name}"} for name in NAMES]
        region = {"name": "eu", "nodes": nodes, "settings": {"server": {"workers": 1}}}
        stack = {"substrate": "hosts", "data": "delete", "start_timeout_s": 180}
        return {**stack, "hosts": hosts, "regions": [region], **changes}

    def run(
        self, name: str, *, expect: int = 0, project: Project | None = None, **extra: str
    ) -> Answer:
        """Run what stands behind `make NAME`, as one of the colleagues."""
        shared = {**self._shared, **extra}
        return (project or self.project).run(
            name, expect=expect, extra=shared, timeout_s=COMMAND_TIMEOUT_S
        )

    def break_hosts(self, *scenarios: str) -> Answer:
        """Run scenarios of `python -m chaos` against the stack."""
        report = str(self._directory / "chaos")
        command = ["-m", "chaos", "run", *scenarios, "--stack", STACK, "--report", report]
        done = subprocess.run(
            [sys.executable, *command],
            cwd=REPOSITORY,
            env=self.project.environment(self._shared),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        return Answer(done.returncode, done.stdout, done.stderr)

    def clients(self) -> list[S3Client]:
        """An S3 client for each node."""
        region = json.loads(self.run("outputs", SHOW_SECRETS="1").out)["regions"]["eu"]
        return [s3_client({**region, "endpoints": [one]}) for one in region["endpoints"]]


def machines_or_skip(directory: Path, count: int) -> Machines:
    """Machines where this one can run others; elsewhere the test is skipped."""
    missing = missing_programs()
    if os.getuid() != 0 or missing:
        pytest.skip(f"takes root, and {', '.join(missing) or 'nothing else'}")
    try:
        return Machines(directory, count)
    except (AssertionError, OSError, WaitTimeout) as error:
        pytest.skip(f"no other machines can run on this one: {error}")


@pytest.fixture(scope="session")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """The region, brought up."""
    directory = tmp_path_factory.mktemp("hosts")
    machines = machines_or_skip(directory / "machines", len(NAMES))
    try:
        # Once, and not within the time that a command may take.
        build_archive(release_name(), platform.machine(), python_of_system())
        made = Deployment(directory, machines)
        made.run("up")
        yield made
    finally:
        machines.close()
