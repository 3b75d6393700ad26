"""Two regions that replicate, on machines of their own, and what an operator does to them."""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError
from rich.console import Console

from chaos.clients.workload import connect
from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import FaultError
from rucket_platform.faults.hosts import HostFault
from rucket_platform.hosts.release import RELEASE, release_name
from rucket_platform.targets.stack import stack_hosts, stack_target
from rucket_platform.tools.progress import Progress
from rucket_platform.wait import wait_until
from tests.deploy.project import STACK, Project

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

    from rucket_platform.faults.hosts import BreakableHost
    from rucket_platform.targets.target import Target
    from tests.hosts.machines import Machines

PROGRESS = Progress(Console(stderr=True))
REGIONS = ("eu", "us")
NODES_AT_FIRST, NODES_AT_LAST = 3, 5
MACHINE_COUNT = len(REGIONS) * NODES_AT_LAST
_COMMAND_TIMEOUT_S = 1800.0
_RECOVERY_TIMEOUT_S = 900.0
_PORT = 9000
_FRONT_PORT = 9100
_MARKS = "marks"


class Marks:
    """Objects by which two regions show that they replicate, written by a client of each."""

    def __init__(self, clients: list[S3Client]) -> None:
        self._clients = clients
        self._count = 0
        clients[0].create_bucket(Bucket=_MARKS)

    def await_replication(self) -> None:
        """Return once each region has a new one of the other.

        Raises:
            WaitTimeout: That takes too long.
        """
        self._count += 1
        for here, there in (self._clients, self._clients[::-1]):
            key = f"{self._count}/{here.meta.endpoint_url}"
            for client, call in ((here, "put_object"), (there, "head_object")):
                wait_until(
                    partial(_succeeds, client, call, key),
                    timeout_s=_RECOVERY_TIMEOUT_S,
                    description=f"{call} of {key} at {client.meta.endpoint_url}",
                )


class Fleet:
    """The stack.

    Args:
        directory: For its project and its state.
        machines: As many as `MACHINE_COUNT`.
        log: A file for what its commands say.
    """

    def __init__(self, directory: Path, machines: Machines, log: Path) -> None:
        self._machines = machines
        self._node_count = NODES_AT_FIRST
        self._log = log
        self._project = Project(directory / "project")
        # Where connections to these machines are kept: earlier ones had the same addresses.
        self._environment = self._project.environment(
            {"RUCKET_SSH": machines.ssh, "XDG_RUNTIME_DIR": str(directory)}
        )
        self._marks: Marks | None = None
        os.environ.update(self._environment)  # for what looks the stack up in this process

    @contextmanager
    def entrances(self) -> Iterator[Target]:
        """Bring the stack up; give the one endpoint of each region, for as long as this lasts."""
        self.up()
        target = stack_target(STACK, None, PROGRESS)
        with ExitStack() as stack:
            endpoints = [stack.enter_context(self._front(region)) for region in REGIONS]
            joint = replace(target, endpoints=tuple(endpoints))
            self._marks = Marks([connect(joint.connection(), one) for one in endpoints])
            self.await_recovery()
            yield joint

    def up(self, **extra: str) -> None:
        """Deploy what is declared now."""
        self._project.declare(self._topology())
        self._run("up", **extra)

    def grow(self) -> None:
        """Give each region the rest of its nodes."""
        self._node_count = NODES_AT_LAST
        self.up()

    def upgrade(self) -> None:
        """Have all nodes run another release: this one, under another name."""
        other = f"{release_name()}-next"
        copy = f"cd /opt/rucket; test -e {other} || cp -a {release_name()} {other}"
        for region in REGIONS:
            for address in self._addresses(region)[: self._node_count]:
                self._machines.run(address, copy)
        self._environment[RELEASE] = other
        self.up()

    def roll_back(self) -> None:
        """Have all nodes run the release before."""
        self._environment.pop(RELEASE, None)
        self._run("rollback")

    def reboot(self) -> None:
        """One host of each region after another, all of them."""

        def reboot_region(hosts: Iterable[BreakableHost]) -> None:
            for host in hosts:
                host.clear_fault(HostFault.REBOOT, host.inject_fault(HostFault.REBOOT))

        regions = [stack_hosts(STACK, region, PROGRESS) for region in REGIONS]
        with ThreadPoolExecutor(len(REGIONS)) as threads:
            list(threads.map(reboot_region, regions))

    def lose(self) -> None:
        """Cut the power of a host for good."""
        self._machines.cut_power(self._lost)

    def replace(self) -> None:
        """Have a new machine take the address of the lost one."""
        self._machines.replace(self._lost)
        self.up()

    def cut(self) -> None:
        """Let nothing pass between the regions."""
        self._filter("-I")

    def join(self) -> None:
        """Let it pass again."""
        self._filter("-D")

    def await_recovery(self) -> None:
        """Return once all nodes are ready, and what one region is given can be read in the other.

        Raises:
            WaitTimeout: That takes too long.
        """
        endpoints = [
            f"http://{address}:{_PORT}"
            for region in REGIONS
            for address in self._addresses(region)[: self._node_count]
        ]
        wait_until(
            lambda: all(probe(one, timeout_s=2.0) is Health.READY for one in endpoints),
            timeout_s=_RECOVERY_TIMEOUT_S,
            description="all nodes to be ready",
        )
        assert self._marks is not None, "the stack is up"
        self._marks.await_replication()

    @property
    def _lost(self) -> str:
        return self._addresses(REGIONS[0])[0]

    def _addresses(self, region: str) -> list[str]:
        first = REGIONS.index(region) * NODES_AT_LAST
        return self._machines.addresses[first : first + NODES_AT_LAST]

    def _topology(self) -> dict[str, Any]:
        hosts, regions = [], []
        for region in REGIONS:
            nodes = []
            for number, address in enumerate(self._addresses(region)[: self._node_count], 1):
                hosts.append({"name": f"host-{region}-{number}", "address": address})
                nodes.append({"name": f"{region}-{number}", "host": f"host-{region}-{number}"})
            regions.append({"name": region, "nodes": nodes})
        return {
            "substrate": "hosts",
            "allow_plain_http": True,
            "data": "delete",
            "replicate": True,
            "start_timeout_s": 300,
            "settings": {"server": {"workers": 1}},
            "hosts": hosts,
            "regions": regions,
        }

    def _run(self, name: str, **extra: str) -> None:
        with self._log.open("a+") as log:
            log.write(f"\n=== {name} {extra or ''}\n")
            log.flush()
            begins_at = log.tell()
            done = subprocess.run(
                self._project.command(name),
                cwd=self._project.directory,
                env={**self._environment, **extra},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                timeout=_COMMAND_TIMEOUT_S,
                check=False,
            )
            log.seek(begins_at)
            if done.returncode != 0:
                raise FaultError(f"{name} failed: {log.read().strip()[-2000:]}")

    def _filter(self, action: str) -> None:
        for region, other in (REGIONS, REGIONS[::-1]):
            sources = ",".join(self._addresses(other))
            for address in self._addresses(region)[: self._node_count]:
                self._machines.run(address, f"iptables -w {action} INPUT -s {sources} -j DROP")

    @contextmanager
    def _front(self, region: str) -> Iterator[str]:
        port = _FRONT_PORT + REGIONS.index(region)
        nodes = ",".join(f"http://{address}:{_PORT}" for address in self._addresses(region))
        command = [sys.executable, "-m", "rucket_platform.front", "--bind", f"127.0.0.1:{port}"]
        with self._log.open("a") as log:
            process = subprocess.Popen(
                [*command, "--region", f"{region}={nodes}"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        endpoint = f"http://127.0.0.1:{port}"
        try:
            wait_until(
                lambda: probe(endpoint, timeout_s=2.0) is Health.READY,
                timeout_s=_RECOVERY_TIMEOUT_S,
                description=f"the endpoint of {region} to lead somewhere",
            )
            yield endpoint
        finally:
            process.kill()
            process.wait()


def _succeeds(client: S3Client, call: str, key: str) -> bool:
    try:
        getattr(client, call)(Bucket=_MARKS, Key=key)
    except BotoCoreError, ClientError:
        return False
    return True
