"""The previous release, and a workload that runs while a cluster is upgraded from it."""

from __future__ import annotations

import itertools
import os
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.tools.pinned import cache_directory
from tests.support.cluster import NAMES, Cluster
from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until

if TYPE_CHECKING:
    from tests.support.server import RucketProcess

BEFORE = "8492525"
"""The commit of the previous release, which is the only release that runs beside this code."""
VERSION_BEFORE = 9
"""The newest cluster version of that release."""
SIZES = (10, 20_000, 1_200_000)
PAUSE_S = 0.02  # a writer that never pauses takes the CPU time that restarted nodes need


def unpack_release(directory: Path, commit: str = BEFORE) -> None:
    """Links `rucket` in a directory to the source of a release. Tests must not change that source.

    The source is kept in the tool cache, because compiling it takes longer than most tests.
    """
    cached = cache_directory() / "released-sources" / commit
    if not cached.exists():
        cached.parent.mkdir(parents=True, exist_ok=True)
        packed = subprocess.check_output(["git", "archive", commit, "rucket"], cwd=REPOSITORY)
        with tempfile.TemporaryDirectory(dir=cached.parent) as staging:
            (source := Path(staging) / commit).mkdir()
            subprocess.run(["tar", "-x", "-C", source], input=packed, check=True)
            with suppress(OSError):  # Another worker was faster.
                source.rename(cached)
    (directory / "rucket").symlink_to(cached / "rucket")


def run_release(server: RucketProcess, source: Path | None, **environment: str) -> None:
    """Selects the source for a server's next start. None selects the current code."""
    server.command = (sys.executable, "-P", "-m", "rucket") if source else None
    server.environment = dict(environment)
    if source:
        server.environment["PYTHONPATH"] = str(source)


def await_version_before(cluster: Cluster) -> None:
    """Waits until a new cluster of the previous release has raised its cluster version."""
    wait_until(
        lambda: {cluster.view(name)["cluster_version"] for name in NAMES} == {VERSION_BEFORE},
        "the previous release has raised the cluster version",
    )


class Writer:
    """Writes and deletes objects, by another node where one does not answer, as behind a load
    balancer do.

    Attributes:
        kept: the bodies of all that was acknowledged and not deleted.
        deleted: the keys of what was.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._clients = [cluster.client(name, attempts=3) for name in NAMES]
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.kept: dict[str, bytes] = {}
        self.deleted: list[str] = []
        self.failed: list[str] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        for number in itertools.count():
            if self._stopping.wait(PAUSE_S):
                return
            key, body = f"key-{number:05}", os.urandom(SIZES[number % 3])
            if not self._send_request("put_object", Key=key, Body=body):
                self.failed.append(key)
            elif number % 5:
                self.kept[key] = body
            elif self._send_request("delete_object", Key=key):
                self.deleted.append(key)

    def _send_request(self, call: str, **arguments: Any) -> bool:
        for client in self._clients:
            with suppress(BotoCoreError, ClientError):
                getattr(client, call)(Bucket="shared", **arguments)
                return True
        return False


def check_objects(cluster: Cluster, kept: dict[str, bytes]) -> None:
    """Asserts that all nodes show the first of the objects, and no others."""
    for name in NAMES:
        client = cluster.client(name)
        listed = [each["Key"] for each in client.list_objects_v2(Bucket="shared")["Contents"]]
        assert listed == sorted(kept)[:1000]
        for key in listed[:: 1 + len(listed) // 60]:
            assert client.get_object(Bucket="shared", Key=key)["Body"].read() == kept[key]
