"""A cluster of real servers on loopback."""

from __future__ import annotations

import json
import os
import shutil
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from typing import TYPE_CHECKING, Any

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.server import ROOT, RucketProcess, free_port_pair, start_together

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path
    from subprocess import CompletedProcess

NAMES = ("one", "two", "three")
QUICK_REBALANCING = {
    "rucket.cluster.blobs.missing_replicas.RECOUNT_S": 1.0,
    "rucket.cluster.blobs.surplus_deletion.SETTLED_S": 6.0,
    "rucket.cluster.blobs.surplus_replicas.RETRY_S": 2.0,
    "rucket.jobs.redundancy.reencoding.RETRY_S": 2.0,
}
"""Timers for clusters whose nodes change: with its own, a node takes 30 s or more to leave."""
_QUERIES = frozenset({"status", "list-nodes", "locate"})


class Cluster:
    """The servers, and clients of them. `first` has data already."""

    def __init__(
        self,
        directory: Path,
        first: RucketProcess | None = None,
        names: Sequence[str] = NAMES,
        timers: Mapping[str, float] | None = None,
    ) -> None:
        self.directory = directory
        self._timers = timers or {}
        self.settings = {
            "peers": [f"{name}=127.0.0.1:{free_port_pair()}" for name in names],
            "secret": os.urandom(16).hex(),
            "local_reads": True,
        }
        self.servers = {name: self.server(name) for name in names}
        if first is not None:
            key = (first.data_dir / "keys" / "sealing.key").read_bytes().hex()
            for server in self.servers.values():
                server.config["auth"] = {**server.config["auth"], "sealing_key": key}
            shutil.move(first.data_dir, self.servers[NAMES[1]].data_dir)

    def server(self, name: str, *new_peers: str) -> RucketProcess:
        """One of the servers, which isn't started yet."""
        cluster = {**self.settings, "node_id": name}
        cluster["peers"] = [*self.settings["peers"], *new_peers]
        storage = {"access_logs": {"interval_s": 0.3}}
        config = {"cluster": cluster, "server": {"workers": 1}, "storage": storage}
        server = RucketProcess(self.directory / name, config)
        server.timers.update(self._timers)
        return server

    def start(self, stack: ExitStack) -> None:
        """Starts all servers, until `stack` is closed."""
        start_together(self.servers.values(), stack)

    def client(self, name: str, attempts: int = 5) -> Any:
        """An S3 client of one server."""
        return client_of(self.servers[name], attempts)

    def view(self, name: str) -> dict[str, Any]:
        """What `rucket cluster status` says there."""
        return self.request(name, "status")

    def leader(self, asked: str) -> str:
        """The leader's name, once a node knows one."""
        return wait_until(lambda: self.view(asked)["leader"], f"{asked} knows a leader")

    def await_stored(self, asked: str, bucket: str, key: str) -> None:
        """Returns once all nodes of an object have their replicas or fragments: a write is answered
        as soon as a write quorum has.
        """

        def is_stored() -> bool:
            blobs = self.request(asked, "locate", bucket, key)["blobs"]
            states = {holder["state"] for blob in blobs for holder in blob["holders"]}
            return states <= {"present", "surplus"}

        wait_until(is_stored, f"all nodes of {key} have it")

    def remove(self, asked: str, name: str) -> None:
        """Has a node leave, once a new cluster knows that all others are there."""
        wait_until(lambda: self._run(asked, "remove-node", name).returncode == 0, "it may leave")

    def request(self, name: str, *words: str) -> dict[str, Any]:
        """What a command of `rucket cluster` answers there. A query is repeated where it is
        refused, as it may be during an election.
        """
        deadline = time.perf_counter() + (WAIT_S_MAX if words[0] in _QUERIES else 0)
        while (ran := self._run(name, *words)).returncode and time.perf_counter() < deadline:
            time.sleep(0.1)
        assert ran.returncode == 0, ran.stderr
        answer: dict[str, Any] = json.loads(ran.stdout)
        return answer

    def _run(self, name: str, *words: str) -> CompletedProcess[str]:
        return run_rucket(
            *("cluster", *words, "-f", "json", "-e", self.servers[name].endpoint),
            environment={
                "RUCKET_ACCESS_KEY": ROOT.access_key,
                "RUCKET_SECRET_KEY": ROOT.secret_key,
            },
        )


def blob_files_of(server: RucketProcess, size_bytes_min: int) -> list[Path]:
    blobs = server.data_dir / "blobs"
    files = (path for path in blobs.rglob("*") if path.is_file())
    return [path for path in files if path.stat().st_size >= size_bytes_min]


def await_health(cluster: Cluster, route: str, status: int, name: str = "one") -> None:
    """Returns once a health route of a node responds with the status."""

    def has_status() -> bool:
        with closing(HTTPConnection(*cluster.servers[name].address, timeout=90)) as connection:
            connection.request("GET", f"/minio/health/{route}")
            return connection.getresponse().status == status

    wait_until(has_status, f"/minio/health/{route} returns {status}")


def destroy_disk(directory: Path) -> None:
    """Deletes a directory of a running server, which may create files in it at the same time."""

    def is_gone() -> bool:
        shutil.rmtree(directory, ignore_errors=True)
        return not directory.exists()

    wait_until(is_gone, f"{directory} is deleted")
