"""Runs nodes as local processes, or as containers if their plan names an image."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.settings_file.server_config import client_url
from rucket_platform.substrates import data_directories
from rucket_platform.substrates.container_files import ContainerFiles
from rucket_platform.substrates.disk_changes import change_disks, finish_disk_change
from rucket_platform.substrates.local_process import LocalProcesses
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.peers import LocalPeers
from rucket_platform.substrates.rolling_restarts import wait_to_restart
lazy from rucket_platform.substrates.containers import Containers

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.substrates.substrate import NodePlan, NodeStatus, Observation


class LocalSubstrate:
    """The local substrate, which can switch a node between a process and a container.

    The files in a node's directory record how it currently runs. A container engine is needed only
    for nodes that run, or will run, in a container.
    """

    def __init__(self) -> None:
        self._failed_nodes: set[Path] = set()
        self._processes = LocalProcesses(self._failed_nodes)
        self._lock = threading.Lock()
        self._created_containers: Containers | None = None

    @property
    def _containers(self) -> Containers:
        """Created on first use, because importing the engine's client is slow."""
        with self._lock:
            if self._created_containers is None:
                self._created_containers = Containers(self._failed_nodes)
            return self._created_containers

    def ensure(self, plan: NodePlan) -> Observation:
        """Start or restart the node as planned. See `Substrate`."""
        peers = LocalPeers(plan.directory, self._failed_nodes)
        disks = _LocalDisks(self, plan, self._run)
        # These changes stop the node before the restart, which normally validates the settings.
        data_dir = peers.settings(plan.name).get("storage", {}).get("data_dir")
        is_switching = _in_container(plan.directory) != (plan.image is not None)
        if data_dir and (is_switching or data_dir != plan.settings.data_dir) and disks.is_running():
            (self._processes if plan.image is None else self._containers).check(plan)
        change_disks(plan, disks, peers)
        observation = self._run(plan)
        finish_disk_change(plan, disks, peers)
        return observation

    def _run(self, plan: NodePlan) -> Observation:
        planned = self._processes if plan.image is None else self._containers
        if _in_container(plan.directory) == (plan.image is not None):
            return planned.ensure(plan)
        # The process or container must release its ports and data before its successor starts.
        disks = _LocalDisks(self, plan, self._run)
        peers = LocalPeers(plan.directory, self._failed_nodes)
        with wait_to_restart(plan, peers) if disks.is_running() else nullcontext():
            disks.stop()
            return planned.ensure(plan)

    def observe(self, plan: NodePlan) -> Observation:
        """Return the node's current state. See `Substrate`."""
        observation = self._current_substrate(plan.directory).observe(plan)
        if observation.pid is None and plan.image is not None and not _in_container(plan.directory):
            return self._containers.observe(plan)  # The container may have outlived its record.
        return observation

    def status(self, directory: Path, endpoint: str) -> tuple[NodeStatus, int | None]:
        """Return the node's status and process ID. See `Substrate`."""
        return self._current_substrate(directory).status(directory, endpoint)

    def remove(
        self, directory: Path, data_dir: Path, *, delete_data: bool, in_container: bool = False
    ) -> None:
        """Stop and remove the node. See `Substrate`."""
        if in_container and not _in_container(directory):
            self._containers.remove(directory, data_dir, delete_data=False)
        self._current_substrate(directory).remove(directory, data_dir, delete_data=delete_data)

    def _current_substrate(self, directory: Path) -> Containers | LocalProcesses:
        return self._containers if _in_container(directory) else self._processes


class _LocalDisks:
    """Implements `NodeDisks` for a process or container on this machine."""

    def __init__(
        self, nodes: LocalSubstrate, plan: NodePlan, run: Callable[[NodePlan], object]
    ) -> None:
        self._nodes, self._plan, self._run = nodes, plan, run

    def is_running(self) -> bool:
        directory = self._plan.directory
        server = NodeFiles(directory).read_settings().get("server", {})
        has_bind = "bind" in server
        endpoint = client_url(server["bind"], server) if has_bind else self._plan.settings.endpoint
        return self._nodes.status(directory, endpoint)[1] is not None

    def stop(self) -> None:
        self._nodes.remove(
            self._plan.directory, Path(self._plan.settings.data_dir), delete_data=False
        )

    def run(self, plan: NodePlan) -> None:
        self._run(plan)

    def contents(self, paths: Sequence[str]) -> dict[str, str]:
        return {path: data_directories.content_of(path) for path in paths}

    def retire(self, paths: Sequence[str]) -> None:
        for path in paths:
            data_directories.retire(path)

    def erase(self, paths: Sequence[str], keep: Sequence[str]) -> None:
        for path in paths:
            data_directories.erase(path, [*keep, str(self._plan.directory), str(Path.home())])


def _in_container(directory: Path) -> bool:
    return ContainerFiles(directory).record.exists()
