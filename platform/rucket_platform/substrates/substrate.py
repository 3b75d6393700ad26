"""The interface of a substrate, which is the environment that nodes run in.

A substrate manages processes, containers or hosts, along with their files and ports. Substrates do
not depend on Pulumi, and use the S3 port only for health checks.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.settings_file.server_config import ServerSettings
    from rucket_platform.substrates.certificate_files import Certificate


class NodeStatus(StrEnum):
    """The run state of a node."""

    RUNNING = "running"
    NOT_READY = "not ready"
    DEAD = "dead"
    UNREACHABLE = "unreachable"
    ABSENT = "absent"


class ConfigStatus(StrEnum):
    """Whether a node's settings match the declared settings."""

    AS_DECLARED = "as declared"
    CHANGED_BY_HAND = "changed by hand"
    NOT_LOADED = "not loaded"
    MISSING = "missing"


@dataclass(frozen=True, slots=True)
class NodePlan:
    """The desired state of a node.

    Attributes:
        directory: The node's directory, which also identifies it.
        command: The server's executable and leading arguments.
        settings: The contents of the node's `rucket.toml`.
        start_timeout_s: The maximum time for the node to become ready.
        image: The container image, or None for a local process.
        certificate: The TLS certificate, or None for plain HTTP.
        may_start_empty: Whether the node may abandon data that no other node can restore.
        former_directories: The node's data directories at the last successful deployment.
        deletes_data: Whether directories that the node no longer uses are erased.
        release: The fingerprint of the code that a local process must run, or None for any code.
        stack_names: The result of `encode_names`. The node gets it at its next start.
    """

    region: str
    name: str
    directory: Path
    command: tuple[str, ...]
    settings: ServerSettings
    start_timeout_s: float
    image: str | None = None
    certificate: Certificate | None = None
    may_start_empty: bool = False
    former_directories: tuple[str, ...] = ()
    deletes_data: bool = False
    release: str | None = None
    stack_names: str | None = None


@dataclass(frozen=True, slots=True)
class Observation:
    """The observed state of a node.

    Attributes:
        pid: The ID of the supervisor process, or None if it is not running.
    """

    status: NodeStatus
    config: ConfigStatus
    pid: int | None


class Substrate(Protocol):
    """Runs nodes. All methods are idempotent and can be retried after an interruption."""

    def ensure(self, plan: NodePlan) -> Observation:
        """Ensure that the node is running as planned, restarting only if necessary.

        Raises:
            PortInUse: Another process uses a port that the node needs.
            NodeStartFailed: The node exited or was not ready in time.
        """

    def observe(self, plan: NodePlan) -> Observation:
        """Return the node's current state."""

    def status(self, directory: Path, endpoint: str) -> tuple[NodeStatus, int | None]:
        """Return the node's status and process ID, without needing its plan."""

    def remove(
        self, directory: Path, data_dir: Path, *, delete_data: bool, in_container: bool = False
    ) -> None:
        """Stop and remove the node.

        Its data and credentials are kept unless `delete_data` is set. `in_container` states that
        the node was deployed in a container, in case its directory no longer records that.
        """
