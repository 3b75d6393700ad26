"""A deployment of its own for a test: stack file, state and data in a temporary directory.

The program, the provider and the server are the checkout's; the stack file is the test's.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import psutil
import pytest
import yaml
from botocore.config import Config
from docker.models.containers import Container
from mypy_boto3_s3 import S3Client

from rucket_platform.clients.container_engine import connect_engine
from rucket_platform.provider.erasure import CONSENT
from tests.support.server import free_port_pair, free_ports
from tests.support.terminal import Answer, Terminal

REPOSITORY = Path(__file__).resolve().parents[2]
STACK = "test"
COMMAND_TIMEOUT_S = 400.0
"""Only a command that hangs: the longest takes half a minute, and five times that on busy cores."""
LOOPBACK = "127.0.0.1"

PROCESSES, CONTAINERS = "processes", "containers"
# `make containers-test` sets it; elsewhere there is no engine, and nodes are processes.
IMAGE = os.environ.get("RUCKET_IMAGE")

on_every_substrate = pytest.mark.parametrize(
    "project", [PROCESSES, CONTAINERS] if IMAGE else [PROCESSES], indirect=True
)
"""Runs a test with nodes as processes and, where there is an image, in containers."""

Topology = dict[str, Any]

# Closed with the project that they spoke to.
_opened_clients: list[S3Client] = []


class Project:
    """A Pulumi project in `directory`."""

    def __init__(self, directory: Path, image: str | None = None) -> None:
        self.directory = directory
        self._image = image
        self.infra = directory / "infra"
        self.state = directory / ".rucket"
        self._shell: dict[str, str] | None = None
        shutil.copytree(REPOSITORY / "infra", self.infra, ignore=_stack_files)
        # Pulumi.yaml finds the provider and the interpreter relative to itself.
        (directory / "platform").symlink_to(REPOSITORY / "platform")
        (directory / ".venv").symlink_to(Path(sys.executable).parent.parent)
        (directory / "Makefile").symlink_to(REPOSITORY / "Makefile")

    def declare(self, topology: Topology) -> None:
        """Write the stack file."""
        contained = {"substrate": CONTAINERS, "image": self._image}
        declared = topology if self._image is None else {**contained, **topology}
        body = {"config": {"rucket:topology": declared}}
        (self.infra / f"Pulumi.{STACK}.yaml").write_text(yaml.safe_dump(body), encoding="utf-8")

    def command(self, name: str, *arguments: str) -> list[str]:
        """The command line behind `make NAME`."""
        module = ["-m", "rucket_platform.stacks", name, "--stack", STACK]
        return [sys.executable, *module, *arguments]

    def environment(self, extra: Mapping[str, str] | None = None) -> dict[str, str]:
        """The environment of a user who has set up nothing but the consent to erase data."""
        kept = {key: value for key, value in os.environ.items() if not key.startswith("PULUMI_")}
        server = os.environ.get("RUCKET_SERVER") or str(Path(sys.executable).parent / "rucket")
        return {
            **kept,
            "RUCKET_INFRA_DIR": str(self.infra),
            "RUCKET_SERVER": server,
            CONSENT: "yes",
            **(extra or {}),
        }

    def run(
        self,
        name: str,
        *arguments: str,
        expect: int = 0,
        extra: Mapping[str, str] | None = None,
        timeout_s: float = COMMAND_TIMEOUT_S,
    ) -> Answer:
        """Run what stands behind `make NAME`."""
        command = self.command(name, *arguments)
        answer = _run(command, self.directory, self.environment(extra), timeout_s)
        assert answer.code == expect, answer.all
        return answer

    def terminal(
        self, extra: Mapping[str, str] | None = None, examples: Mapping[str, str] | None = None
    ) -> Terminal:
        """A shell in the project's directory, where `make` means this stack."""
        return Terminal(self.directory, {**self.environment(extra), "STACK": STACK}, examples)

    def pulumi(
        self, *arguments: str, expect: int | None = 0, extra: Mapping[str, str] | None = None
    ) -> Answer:
        """Type `pulumi …` in `infra/`, as the manual says. `expect=None` accepts any exit code."""
        if self._shell is None:
            evaluated = f'eval "$({shlex.join(self.command("env"))})" && env -0'
            answer = _run(["bash", "-c", evaluated], self.directory, self.environment())
            assert answer.code == 0, answer.all
            lines = answer.out.rstrip("\0").split("\0")
            self._shell = dict(line.split("=", 1) for line in lines)
        pulumi = shutil.which("pulumi", path=self._shell["PATH"])
        assert pulumi is not None
        answer = _run([pulumi, *arguments], self.infra, {**self._shell, **(extra or {})})
        assert expect in (None, answer.code), answer.all
        return answer

    def regions(self) -> dict[str, dict[str, Any]]:
        """The regions' outputs with their secrets, as `regions_in` returns them."""
        answer = self.run("outputs", extra={"SHOW_SECRETS": "1"})
        return regions_in(answer.out)

    def s3(self, region: str) -> S3Client:
        """An S3 client of the region's root user."""
        return s3_client(self.regions()[region])

    def node_directory(self, region: str, node: str) -> Path:
        return self.state / STACK / region / node

    def settings(self, region: str, node: str) -> dict[str, Any]:
        """What the node's `rucket.toml` says."""
        return tomllib.loads((self.node_directory(region, node) / "rucket.toml").read_text())

    def pid(self, region: str, node: str) -> int:
        """The pid that the node was started with."""
        body = json.loads(self.record(region, node).read_text())
        if self._image is None:
            return int(body["pid"])
        with closing(connect_engine()) as engine:
            return int(engine.containers.get(body["container_id"]).attrs["State"]["Pid"])

    def record(self, region: str, node: str) -> Path:
        """What says which process or container runs."""
        name = "node.json" if self._image is None else "container.json"
        return self.node_directory(region, node) / name

    def is_started(self, region: str, node: str) -> bool:
        """Whether the node's process or container is there and recorded."""
        record = self.record(region, node)
        return (
            record.exists() and json.loads(record.read_text()).get("container_id", "") is not None
        )

    def kill_node(self, region: str, node: str) -> None:
        """Kill a node's supervisor and wait until all of the node is gone."""
        process = psutil.Process(self.pid(region, node))
        family = [process, *process.children(recursive=True)]
        process.kill()
        _, alive = psutil.wait_procs(family, timeout=15)
        left = [one for one in alive if one.is_running() and one.status() != "zombie"]
        assert not left, left

    def processes(self) -> list[psutil.Process]:
        """Every living process that belongs to this project, containers' supervisors included."""
        found = self._contained()
        for process in psutil.process_iter():
            try:
                # An endpoint's command line doesn't say whose it is.
                places = (*process.cmdline(), process.cwd())
                if str(self.state) in " ".join(places) and process.status() != "zombie":
                    found.append(process)
            except psutil.NoSuchProcess, psutil.AccessDenied:
                continue
        return found

    def _contained(self) -> list[psutil.Process]:
        if self._image is None:
            return []
        with closing(connect_engine()) as engine:
            pids = [
                int(container.attrs["State"]["Pid"])
                for container in engine.containers.list(ignore_removed=True)
                if self._owns(container)
            ]
        return [psutil.Process(pid) for pid in pids if pid]

    def _owns(self, container: Container) -> bool:
        return any(
            mount["Source"].startswith(str(self.state)) for mount in container.attrs["Mounts"]
        )

    def _remove_containers(self) -> None:
        if self._image is None:
            return
        with closing(connect_engine()) as engine:
            for container in engine.containers.list(all=True, ignore_removed=True):
                if self._owns(container):
                    container.remove(force=True, v=True)

    def clean_up(self) -> None:
        """End what is left, whatever the test did."""
        while _opened_clients:
            _opened_clients.pop().close()
        self._remove_containers()
        for process in self.processes():
            try:
                process.kill()
            except psutil.NoSuchProcess:
                continue


def regions_in(printed: str) -> dict[str, dict[str, Any]]:
    """Parse the regions that `outputs` has printed, and reduce each user to its access keys."""
    regions = json.loads(printed)["regions"]
    for outputs in regions.values():
        for name, user in outputs.get("users", {}).items():
            outputs["users"][name] = user["access_keys"]
    return dict(regions)


def s3_client(region: Mapping[str, Any], key: Mapping[str, str] | None = None) -> S3Client:
    """An S3 client for one region of the outputs, as root or with another key."""
    credentials = key or region
    client: S3Client = boto3.client(
        "s3",
        endpoint_url=region["endpoints"][0],
        region_name=region["s3_region"],
        aws_access_key_id=credentials["access_key_id"],
        aws_secret_access_key=credentials["secret_access_key"],
        config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 3}),
    )
    _opened_clients.append(client)
    return client


def create_bucket(client: S3Client, name: str) -> None:
    """Create a bucket where the client's region is."""
    region = client.meta.region_name
    client.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": region})  # type: ignore[typeddict-item]


def region(name: str, **more: Any) -> dict[str, Any]:
    """Declare a region with one node on free ports."""
    port, metrics_port = free_ports(2)
    node = {"name": f"{name}-1", "port": port, "metrics_port": metrics_port}
    return {"name": name, "nodes": [node], "settings": {"server": {"workers": 1}}, **more}


def region_of_three(name: str, **more: Any) -> dict[str, Any]:
    """Declare a region whose three nodes are members of one store."""
    ports = free_ports(6)
    nodes = [
        {
            "name": f"{name}-{number}",
            "port": ports.pop(),
            "metrics_port": ports.pop(),
            "cluster_port": free_port_pair(),
        }
        for number in (1, 2, 3)
    ]
    return region(name, nodes=nodes, **more)


def released_code(directory, commit):
    """Return the environment in which the platform and the server are those of the release."""
    directory.mkdir()
    archive = directory / "release.tar"
    subprocess.run(["git", "-C", REPOSITORY, "archive", "-o", archive, commit], check=True)
    subprocess.run(["tar", "-xf", archive, "-C", directory], check=True)
    return {"PYTHONPATH": f"{directory}:{directory / 'platform'}"}


def _stack_files(_directory: str, names: list[str]) -> list[str]:
    return [
        name for name in names if name.startswith(("Pulumi.", "__py")) and name != "Pulumi.yaml"
    ]


def _run(
    command: list[str],
    directory: Path,
    environment: dict[str, str],
    timeout_s: float = COMMAND_TIMEOUT_S,
) -> Answer:
    try:
        done = subprocess.run(
            command,
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        said = b"".join(filter(None, (error.stdout, error.stderr))).decode(errors="replace")
        raise AssertionError(f"{error}, and had said:\n{said}") from None
    return Answer(done.returncode, done.stdout, done.stderr)
