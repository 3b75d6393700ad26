"""Builds the command lines that run `rucket` on a stack's nodes, or that print their logs.

The command runs where the node runs, with the node's release and settings. It therefore needs no
route to the node's ports, and no key appears in a command line.
"""

from __future__ import annotations

import shlex
import shutil
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, override

from rucket_platform.errors import StackError, SubstrateError
from rucket_platform.hosts.agent import layout
from rucket_platform.hosts.connection import remote_command
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.hosts.host_node import HostNodeKind, host_plan
from rucket_platform.provider.regions.helm_release import HelmReleaseKind, release_plan
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.substrates.container_files import ContainerFiles
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.pods import CONTAINER

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from rucket_platform.substrates.pods import Pods
    from rucket_platform.topology import Host

_AS_ROOT: Final = (
    f'PATH={layout.SEARCH_PATH}; cd /; [ "$(id -u)" = 0 ] && sudo= || sudo="sudo -n"; '
)
_CURRENT: Final = layout.PROGRAMS / "current"
# Files that root creates would be unreadable for the server. A container changes the user itself.
_AS_SERVER: Final = f'[ -e {_CURRENT}/python ] && user= || user="runuser -u {layout.USER} --"; '


@dataclass(frozen=True, slots=True)
class NodeAccess(ABC):
    """A node of a stack. Its methods raise `SubstrateError` if a needed program is missing."""

    region: str
    name: str

    @property
    def directory(self) -> Path | None:
        """The working directory for `rucket`, if it runs on this machine."""
        return None

    @abstractmethod
    def rucket(self, arguments: Sequence[str]) -> list[str]:
        """Return the command line that runs `rucket` with the node's settings."""

    @abstractmethod
    def log(self, line_count: int, *, follows: bool) -> list[str]:
        """Return the command line that prints the end of the node's log."""


@dataclass(frozen=True, slots=True)
class _Process(NodeAccess):
    files: NodeFiles
    command: tuple[str, ...]

    @property
    @override
    def directory(self) -> Path:
        return self.files.directory

    @override
    def rucket(self, arguments: Sequence[str]) -> list[str]:
        return [*self.command, *arguments]

    @override
    def log(self, line_count: int, *, follows: bool) -> list[str]:
        return ["tail", "-n", str(line_count), *["-F"] * follows, str(self.files.log)]


@dataclass(frozen=True, slots=True)
class _Container(NodeAccess):
    container: str

    @override
    def rucket(self, arguments: Sequence[str]) -> list[str]:
        return [_engine_program(), "exec", "--interactive", self.container, "rucket", *arguments]

    @override
    def log(self, line_count: int, *, follows: bool) -> list[str]:
        options = f"--tail={line_count}", *["--follow"] * follows
        return [_engine_program(), "logs", *options, self.container]


@dataclass(frozen=True, slots=True)
class _OnHost(NodeAccess):
    host: Host

    @override
    def rucket(self, arguments: Sequence[str]) -> list[str]:
        line = shlex.join([f"{_CURRENT}/bin/rucket", *arguments])
        return remote_command(self.host, f"{_AS_ROOT}{_AS_SERVER}exec $sudo $user {line}")

    @override
    def log(self, line_count: int, *, follows: bool) -> list[str]:
        options = f"--unit={layout.SERVICE} --lines={line_count} --output=cat --no-pager"
        script = f"{_AS_ROOT}exec $sudo journalctl {options}{' --follow' * follows}"
        return remote_command(self.host, script)


@dataclass(frozen=True, slots=True)
class _Pod(NodeAccess):
    pods: Pods

    @override
    def rucket(self, arguments: Sequence[str]) -> list[str]:
        target = f"pod/{self.name}", f"--container={CONTAINER}"
        return self.pods.command("exec", "--stdin", *target, "--", "rucket", *arguments)

    @override
    def log(self, line_count: int, *, follows: bool) -> list[str]:
        options = f"--container={CONTAINER}", f"--tail={line_count}", *["--follow"] * follows
        return self.pods.command("logs", f"pod/{self.name}", *options)


def select_nodes(
    resources: Iterable[Mapping[str, Any]], region: str | None = None, node: str | None = None
) -> list[NodeAccess]:
    """Return the nodes in the stack's state that have the given region and name.

    Raises:
        StackError: No node matches.
    """
    current = (one for one in resources if not one.get("delete"))
    nodes = sorted(
        (node for one in current for node in _nodes_of(one)), key=lambda it: (it.region, it.name)
    )
    if not nodes:
        raise StackError("the stack has no nodes")
    for noun, wanted, field in (("region", region, "region"), ("node", node, "name")):
        known = dict.fromkeys(getattr(one, field) for one in nodes)
        if wanted is not None and wanted not in known:
            raise StackError(f"there is no {noun} {wanted}. Choose from: {', '.join(known)}")
        nodes = [one for one in nodes if wanted in (None, getattr(one, field))]
    return nodes


def _nodes_of(resource: Mapping[str, Any]) -> Iterator[NodeAccess]:
    state = resource.get("outputs") or {}
    if resource["type"] == NodeKind.token:
        names, directory = (state["region"], state["node"]), Path(state["directory"])
        if state.get("image") is None:
            yield _Process(*names, NodeFiles(directory), tuple(state["command"]))
        else:
            yield _Container(*names, ContainerFiles(directory).container_name)
    elif resource["type"] == HostNodeKind.token:
        yield _OnHost(state["region"], state["node"], host_plan(state).host)
    elif resource["type"] == HelmReleaseKind.token:
        plan = release_plan(plaintext(state))
        for number in range(int(plan.values["replicaCount"])):
            yield _Pod(plan.name, f"{plan.name}-{number}", plan.pods)


def _engine_program() -> str:
    if (program := shutil.which("docker") or shutil.which("podman")) is None:
        raise SubstrateError(
            "this node runs in a container, but neither `docker` nor `podman` is on PATH. Install "
            "the client of your container engine."
        )
    return program
