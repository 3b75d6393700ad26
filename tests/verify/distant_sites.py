"""Two sites on loopback whose replication takes 100 ms in each direction, and their grades."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from chaos.system.distant_links import DistantLinks, LinkRoute
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.verify.guarantees.trials import Permit
from tests.functional.previous_release import unpack_release
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT, free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

ALLOW_ALL = tuple(f"--allow={permit}" for permit in Permit)


class Graded(NamedTuple):
    """A run of `rucketctl verify`."""

    code: int
    output: str
    checks: dict[str, dict[str, Any]]

    def having(self, grade: str) -> set[int]:
        """Returns the numbers of the guarantees with a grade."""
        return {
            n for n in range(1, 11) if self.checks.get(f"Guarantee {n}", {}).get("grade") == grade
        }


class Sites(NamedTuple):
    """The sites of a store, and a directory for reports."""

    connections: Sequence[Connection]
    directory: Path

    def run(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs Python with the store's key."""
        first = self.connections[0]
        environment = {name: it for name, it in os.environ.items() if not name.startswith("AWS_")}
        environment |= {
            "AWS_ACCESS_KEY_ID": first.access_key_id,
            "AWS_SECRET_ACCESS_KEY": first.secret_access_key,
            "AWS_REGION": first.s3_region,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }
        return subprocess.run(
            [sys.executable, *arguments],
            env=environment | variables,
            capture_output=True,
            text=True,
            check=False,
        )

    def grade(self, *arguments: str, only: Sequence[str] = ("Guarantees",)) -> Graded:
        """Runs the checks of the guarantees."""
        first, *others = self.connections
        done = self.run(
            *("-m", "rucket_platform.ctl", "verify", f"--endpoint={first.endpoint}"),
            *(f"--site={it.s3_region}={it.endpoint}" for it in others),
            *(f"--only={name}" for name in only),
            f"--report={self.directory / 'report'}",
            *arguments,
        )
        results = self.directory / "report/results.json"
        assert results.exists(), done.stderr
        checks = {it["name"]: it for it in json.loads(results.read_text())["checks"]}
        return Graded(done.returncode, done.stdout + done.stderr, checks)

    def run_script(self, name: str, catch_up_s: float) -> subprocess.CompletedProcess[str]:
        """Runs a script of the last report."""
        path, urls = self.directory / "report" / name, (it.endpoint for it in self.connections)
        return self.run("-I", str(path), *urls, CATCH_UP_S=str(catch_up_s))

    def bucket_names(self) -> set[str]:
        """Returns the buckets that any site has."""
        names: set[str] = set()
        for connection in self.connections:
            with Buckets(connection) as buckets:
                names.update(buckets.names())
        return names


@contextmanager
def delayed_ports(ports: Sequence[int]) -> Iterator[list[int]]:
    """Yields a port for each given port, which relays to it with a delay."""
    relays = free_ports(len(ports))
    routes = [LinkRoute("", "", *pair) for pair in zip(relays, ports, strict=True)]
    is_serving, has_ended = threading.Event(), threading.Event()

    async def serve() -> None:
        async with DistantLinks(routes).serve():
            is_serving.set()
            await asyncio.to_thread(has_ended.wait)

    thread = threading.Thread(target=lambda: asyncio.run(serve()))
    thread.start()
    try:
        wait_until(is_serving.is_set, "the start of the relays")
        yield relays
    finally:
        has_ended.set()
        thread.join()


@contextmanager
def distant_rucket(directory: Path, commit: str = "") -> Iterator[Sites]:
    """Runs two regions of the current code, or of a commit."""
    ports = free_ports(len(NAMES))
    with delayed_ports(ports) as relays, ExitStack() as stack:
        settings = {}
        for own in NAMES:
            places = [
                f"{name}=127.0.0.1:{port if name == own else relay}"
                for name, port, relay in zip(NAMES, ports, relays, strict=True)
            ]
            settings[own] = {"geo": {"regions": places, "secret": "s" * 32}}
        regions = Regions(directory, settings)
        if commit:
            (source := directory / "released").mkdir()
            unpack_release(source, commit)
            for server in regions.servers.values():
                server.command = (sys.executable, "-P", "-m", "rucket")
                server.environment["PYTHONPATH"] = str(source)
        regions.start(stack)
        for name in () if commit else NAMES:
            wait_until(partial(_are_guarantees_in_force, regions, name), "the guarantees")
        connections = [
            Connection(server.endpoint, name, ROOT.access_key, ROOT.secret_key)
            for name, server in regions.servers.items()
        ]
        yield Sites(connections, directory)


def _are_guarantees_in_force(regions: Regions, name: str) -> bool:
    return bool(regions.geo_command(name, "status")["guarantees"]["in_force"])
