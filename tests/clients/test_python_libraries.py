"""boto3, s3fs, obstore and delta-rs, each release in the environment that its lock pins."""

import json
import select
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.clients.command_line import TIMEOUT_S, CommandLine
from tests.clients.conftest import ProvideClient
from tests.clients.locked_environments import (
    BOTO3_BEFORE_CHECKSUMS,
    BOTO3_CURRENT,
    DELTA_RS,
    OBSTORE,
    S3FS,
    PythonClient,
)
from tests.clients.scenarios.catalogue import scenario_names
from tests.clients.scenarios.session import Session
from tests.support.target import Target

if TYPE_CHECKING:
    import subprocess

pytestmark = pytest.mark.clients

REPOSITORY = Path(__file__).parents[2]

BOTO3_MODULES = (
    "boto3_objects",
    "boto3_checksums",
    "boto3_multipart",
    "boto3_presigned",
    "boto3_buckets",
    "boto3_versions",
)
CASES = (
    [(BOTO3_CURRENT, module) for module in (*BOTO3_MODULES, "boto3_default_checksums")]
    + [(BOTO3_BEFORE_CHECKSUMS, module) for module in BOTO3_MODULES]
    + [(S3FS, "s3fs_files"), (OBSTORE, "obstore_objects"), (DELTA_RS, "delta_tables")]
)
SCENARIOS = [
    pytest.param(client, module, name, id=f"{client.name}-{name}")
    for client, module in CASES
    for name in scenario_names(module)
]
LIBRARIES = (BOTO3_CURRENT, BOTO3_BEFORE_CHECKSUMS, S3FS, OBSTORE, DELTA_RS)


@pytest.mark.parametrize("library", LIBRARIES, ids=lambda library: library.name)
def test_library_is_the_locked_one(
    library: PythonClient, provide_client: ProvideClient, home: Path
) -> None:
    """What the environment imports has the version that the lock pins."""
    python = CommandLine(provide_client(library), home, {})
    imported = python.run("-c", f"import {library.distribution} as m; print(m.__version__)")

    assert imported.text.strip() == library.version


@pytest.fixture
def session(target: Target, bucket: str, home: Path) -> Session:
    """What a scenario gets to see."""
    return Session(
        endpoint=target.endpoint,
        region=target.region,
        access_key=target.owner.access_key,
        secret_key=target.owner.secret_key,
        stranger_access_key=target.stranger.access_key,
        stranger_secret_key=target.stranger.secret_key,
        bucket=bucket,
        directory=str(home),
    )


class Scenarios:
    """A process with a library that runs the scenarios of one module: loading it takes longer."""

    def __init__(self, provide_client: ProvideClient, home: Path) -> None:
        self._provide_client = provide_client
        self._home = home
        self._process: subprocess.Popen[str] | None = None
        self._loaded: tuple[PythonClient, str] | None = None

    def run(self, library: PythonClient, module: str, name: str, session: Session) -> str | None:
        """The traceback of a scenario that fails."""
        if self._loaded != (library, module):
            self.end()
            python = CommandLine(self._provide_client(library), self._home, {})
            arguments = ("-m", "tests.clients.scenarios", module)
            self._process = python.start(*arguments, cwd=REPOSITORY)
            self._loaded = library, module
        process = self._process
        assert process is not None
        assert process.stdin is not None
        assert process.stdout is not None
        print(json.dumps([name, asdict(session)]), file=process.stdin, flush=True)
        assert select.select([process.stdout], [], [], TIMEOUT_S)[0], "it doesn't end"
        answer = process.stdout.readline()
        assert answer, "its process has ended"
        failure: str | None = json.loads(answer)
        return failure

    def end(self) -> None:
        """End the process, if there is one."""
        if self._process is not None:
            with self._process:
                self._process.kill()


@pytest.fixture(scope="module")
def scenarios(
    provide_client: ProvideClient, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Scenarios]:
    """Where scenarios run."""
    running = Scenarios(provide_client, tmp_path_factory.mktemp("scenarios"))
    yield running
    running.end()


@pytest.mark.parametrize(("library", "module", "scenario"), SCENARIOS)
def test_scenario(
    library: PythonClient, module: str, scenario: str, session: Session, scenarios: Scenarios
) -> None:
    """The scenario of that name ends without a failed assertion."""
    failure = scenarios.run(library, module, scenario, session)

    assert failure is None, failure
