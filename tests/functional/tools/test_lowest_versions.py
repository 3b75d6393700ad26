"""The lowest versions that `pyproject.toml` allows of what the server depends on."""

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.metadata import files
from pathlib import Path

import pytest

from tests.clients.locked_environments import BUILD_TIMEOUT_S, PythonClient, provide
from tests.support.clients import boto_client
from tests.support.server import ROOT, RucketProcess

ROOT_DIRECTORY = Path(__file__).parents[3]


@dataclass(frozen=True, slots=True)
class LowestVersions(PythonClient):
    """An environment with those and nothing else; Rucket itself is the checkout's."""

    @property
    def lock_paths(self) -> tuple[Path, ...]:
        return (ROOT_DIRECTORY / "platform" / "locks" / "lowest.txt",)


@pytest.fixture
def command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """`rucket` in that environment."""
    python = provide(LowestVersions("lowest_versions", "apsw"), print)
    # Beside the code it has to find the package's metadata, which lie with our own dependencies.
    metadata = tmp_path / "metadata"
    for file in files("rucket") or ():
        if file.parent.suffix == ".dist-info":
            (metadata / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file.locate(), metadata / file)
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(ROOT_DIRECTORY), str(metadata)]))
    return [*python, "-m", "rucket"]


@pytest.fixture
def server(command: list[str], tmp_path: Path) -> Iterator[RucketProcess]:
    configuration = {"storage": {"encryption": {"enabled": True, "master_key": "5e" * 32}}}
    with RucketProcess(tmp_path / "server", configuration, command=command) as started:
        yield started


@pytest.mark.timeout(BUILD_TIMEOUT_S)
@pytest.mark.slow
def test_a_server_with_the_lowest_versions_stores_an_object(
    server: RucketProcess, command: list[str]
) -> None:
    """Encrypted, with a checksum; its metrics and its command line work as well."""
    s3 = boto_client(server, "s3")
    body = bytes(range(256)) * 8192
    s3.create_bucket(Bucket="lowest")
    s3.put_object(Bucket="lowest", Key="object", Body=body, ChecksumAlgorithm="CRC64NVME")
    made = subprocess.run(
        [*command, "admin", "user", "create", "carol", "-e", server.endpoint],
        env={
            **os.environ,
            "AWS_ACCESS_KEY_ID": ROOT.access_key,
            "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
        },
        capture_output=True,
        text=True,
        check=False,
    )

    assert s3.get_object(Bucket="lowest", Key="object")["Body"].read() == body
    deadline_s = time.perf_counter() + 20
    while "rucket_requests_total{" not in server.metrics():  # they are counted now and then
        assert time.perf_counter() < deadline_s, server.metrics()
    assert (made.returncode, made.stderr.count("secret")) == (0, 1), made.stderr
