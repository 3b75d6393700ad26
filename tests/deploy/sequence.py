"""The sequence of operations that a deployment must survive on every substrate.

A region of five nodes runs with the default worker settings. Five nodes are more than the three
that bootstrap a cluster, so the sequence also covers nodes that join. Each substrate implements
`Substrate`, and has a test that calls `Sequence(substrate, directory).run()`.
"""

import json
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import psutil
import pytest
from botocore.exceptions import ClientError

from rucket_platform.wait import wait_until
from tests.deploy.project import STACK, Project, Topology, regions_in, s3_client
from tests.support.terminal import Terminal

REGION = "eu"
NODES = tuple(f"{REGION}-{number}" for number in range(1, 6))
COMMAND_TIMEOUT_S = 1200.0

_BUCKET, _USER = "photos", "alice"
# These sizes cover inline, replicated and erasure-coded objects.
_OBJECT_SIZES_BYTES = (0, 100, 70_000, 3_000_000)
_SECOND_KEY = {"access_key_id": "SECONDROOTKEY", "secret_access_key": "second-root-secret-0123456"}
_THIRD_KEY = {**_SECOND_KEY, "secret_access_key": "third-root-secret-0123456"}


class Substrate(ABC):
    """The operations that differ between substrates. They must not depend on Pulumi's state."""

    is_local = False
    """Whether the nodes keep their files in the state directory, which checkouts must share."""
    image: str | None = None
    """The image of the nodes, if they run in containers on this machine."""

    @abstractmethod
    def topology(self) -> Topology:
        """Return a topology with the single region `REGION`, five nodes and no worker settings."""

    def environment(self) -> Mapping[str, str]:
        """Return the variables that a checkout needs to reach the substrate."""
        return {}

    @abstractmethod
    def instances(self) -> set[str]:
        """Return an ID for each node that has been started. The ID changes with each restart."""

    @abstractmethod
    def removals(self) -> list[Callable[[], object]]:
        """Return functions that each remove something without Pulumi. `up` runs after each."""

    @contextmanager
    def endpoints(self, region: Mapping[str, Any]) -> Iterator[list[str]]:
        """Yield the S3 URL of each node, given the region's stack outputs."""
        yield list(region["endpoints"])


class Sequence:
    """Runs the steps in order. The caller removes the nodes, unless they are local.

    Args:
        substrate: The adapter for the place where the nodes run.
        directory: Holds the backend, and the checkouts `first` and `second`.
    """

    def __init__(self, substrate: Substrate, directory: Path) -> None:
        self._substrate, self._directory = substrate, directory
        self._backend = directory / "backend"
        self._backend.mkdir(parents=True)
        (directory / "passphrase").write_text("shared by both checkouts\n")
        self._topology = {**substrate.topology(), "data": "keep"}
        (self._region,) = self._topology["regions"]
        self._region |= {"buckets": [{"name": _BUCKET}], "users": [{"name": _USER}]}
        self._project = Project(directory / "first", substrate.image)
        self._project.declare(self._topology)
        self._terminal = self._terminal_of(self._project)
        self._objects = {
            f"{size}/{number}": Random(size + number).randbytes(size)
            for size in _OBJECT_SIZES_BYTES
            for number in range(len(NODES))
        }
        self._retired_keys: list[dict[str, str]] = []

    def run(self) -> None:
        steps = (
            self.kill_the_first_up_and_repeat_it,
            self.write_objects,
            self.repair_what_was_removed,
            self.kill_a_key_rotation_and_repeat_it,
            self.rotate_only_the_secret,
            self.run_down_and_up_with_kept_data,
            self.preview_from_a_second_checkout,
            self.verify_objects,
        )
        try:
            for step in steps:
                print(f"Step: {step.__name__}", flush=True)
                step()
        finally:
            self._project.clean_up()

    def kill_the_first_up_and_repeat_it(self) -> None:
        self._kill_up_when_a_node_starts()
        self._up()
        self._assert_no_changes(self._terminal)

    def write_objects(self) -> None:
        region = self._outputs()
        self._users = region["users"]
        with self._substrate.endpoints(region) as endpoints:
            for number, (key, body) in enumerate(self._objects.items()):
                with closing(_client(region, endpoints[number % len(endpoints)])) as client:
                    client.put_object(Bucket=_BUCKET, Key=key, Body=body)

    def repair_what_was_removed(self) -> None:
        for remove in self._substrate.removals():
            remove()
            assert "would change" in self._type("make preview")
            self._up()

    def kill_a_key_rotation_and_repeat_it(self) -> None:
        """The repeated `up` finds some nodes with the old key and some with the new key."""
        self._declare_root_key(_SECOND_KEY)
        self._kill_up_when_a_node_starts()
        self._up()

    def rotate_only_the_secret(self) -> None:
        self._declare_root_key(_THIRD_KEY)
        self._up()

    def run_down_and_up_with_kept_data(self) -> None:
        assert "Erased" not in self._type("make down")
        wait_until(
            lambda: not self._substrate.instances(),
            timeout_s=COMMAND_TIMEOUT_S,
            description="all nodes to stop",
        )
        self._up()
        assert self._outputs()["users"] == self._users

    def preview_from_a_second_checkout(self) -> None:
        second = Project(self._directory / "second", self._substrate.image)
        second.declare(self._topology)
        terminal = self._terminal_of(second)
        instances = self._substrate.instances()

        self._assert_no_changes(terminal)
        assert f"{STACK} is already up" in terminal.type("make up").out
        self._assert_no_changes(self._terminal)

        assert self._substrate.instances() == instances
        secrets = [key["secret_access_key"] for key in (*self._retired_keys, _THIRD_KEY)]
        secrets += [key["secret_access_key"] for key in self._users[_USER]]
        assert _files_containing(second.state, secrets) == []
        if not self._substrate.is_local:
            checkpoint = self._backend / ".pulumi" / "stacks" / "rucket" / f"{STACK}.json"
            for entry in json.loads(checkpoint.read_text())["checkpoint"]["latest"]["resources"]:
                properties = json.dumps([entry.get("inputs"), entry.get("outputs")])
                assert str(self._project.directory) not in properties, entry["urn"]
        # The declared secrets are in plain text in the stack file, and therefore in the history.
        assert _files_containing(self._backend, [secrets[0], secrets[-1]]) == []

    def verify_objects(self) -> None:
        region = self._outputs()
        with self._substrate.endpoints(region) as endpoints:
            for endpoint in endpoints:
                with closing(_client(region, endpoint)) as client:
                    listed = client.list_objects_v2(Bucket=_BUCKET)["Contents"]
                    assert {entry["Key"] for entry in listed} == self._objects.keys()
                    for key, body in self._objects.items():
                        stored = client.get_object(Bucket=_BUCKET, Key=key)["Body"].read()
                        assert stored == body, f"{key} differs at {endpoint}"

    def _declare_root_key(self, key: dict[str, str]) -> None:
        region = self._outputs()
        self._retired_keys.append({name: region[name] for name in key})
        self._region["credentials"] = key
        self._project.declare(self._topology)

    def _up(self) -> None:
        """Run `up`, and check that every node accepts the current keys and no retired key."""
        self._type("make up")
        assert len(self._substrate.instances()) == len(NODES)
        region = self._outputs()
        assert self._region.get("credentials", {}).items() <= region.items()
        with self._substrate.endpoints(region) as endpoints:
            assert len(endpoints) == len(NODES)
            for endpoint in endpoints:
                with closing(_client(region, endpoint)) as client:
                    client.head_bucket(Bucket=_BUCKET)
                for key in region["users"][_USER]:
                    with closing(_client(region, endpoint, key)) as client:
                        client.list_buckets()
                for key in self._retired_keys:
                    with (
                        closing(_client(region, endpoint, key)) as client,
                        pytest.raises(ClientError, match=r"InvalidAccessKeyId|SignatureDoesNot"),
                    ):
                        client.list_buckets()

    def _kill_up_when_a_node_starts(self) -> None:
        before = self._substrate.instances()
        log = self._directory / "killed-up.log"
        with (
            log.open("w") as output,
            subprocess.Popen(
                ["make", "up"],
                cwd=self._project.directory,
                env=self._terminal.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            ) as process,
        ):
            try:
                wait_until(
                    partial(self._has_started_a_node, before, process, log),
                    timeout_s=COMMAND_TIMEOUT_S,
                    description="`up` to start a node",
                )
            finally:
                self._kill(process)

    def _has_started_a_node(self, before: set[str], up: subprocess.Popen[bytes], log: Path) -> bool:
        assert up.poll() is None, f"`up` ended before it could be killed:\n{log.read_text()}"
        return bool(self._substrate.instances() - before)

    def _kill(self, up: subprocess.Popen[bytes]) -> None:
        """Kill the command and its tools, as a CI system does. Local nodes keep running."""
        nodes = self._substrate.instances() if self._substrate.is_local else set()
        with suppress(psutil.NoSuchProcess):
            for process in _freeze(psutil.Process(up.pid), spared_pids=nodes):
                with suppress(psutil.NoSuchProcess):
                    process.kill()
        up.wait()

    def _assert_no_changes(self, terminal: Terminal) -> None:
        preview = terminal.type("make preview")
        assert f"{STACK} is up to date" in preview.out, preview.all

    def _outputs(self) -> dict[str, Any]:
        return regions_in(self._terminal.type("SHOW_SECRETS=1 make -s outputs").out)[REGION]

    def _type(self, command: str) -> str:
        return self._terminal.type(command, timeout_s=COMMAND_TIMEOUT_S).all

    def _terminal_of(self, project: Project) -> Terminal:
        shared = {
            "RUCKET_BACKEND_URL": f"file://{self._backend}",
            "RUCKET_PASSPHRASE_FILE": str(self._directory / "passphrase"),
        }
        if self._substrate.is_local:
            shared["RUCKET_STATE_DIR"] = str(self._project.state)
        return project.terminal({**shared, **self._substrate.environment()})


def _client(region: Mapping[str, Any], endpoint: str, key: Mapping[str, str] | None = None):
    return s3_client({**region, "endpoints": [endpoint]}, key)


def _freeze(process: psutil.Process, spared_pids: set[str]) -> list[psutil.Process]:
    """Suspend a process tree from the top, so that no parent can react to the death of a child."""
    frozen = [process]
    process.suspend()
    for child in process.children():
        if str(child.pid) not in spared_pids:
            with suppress(psutil.NoSuchProcess):
                frozen += _freeze(child, spared_pids)
    return frozen


def _files_containing(directory: Path, secrets: list[str]) -> list[Path]:
    return [
        path
        for path in directory.rglob("*")
        if path.is_file() and any(secret.encode() in path.read_bytes() for secret in secrets)
    ]
