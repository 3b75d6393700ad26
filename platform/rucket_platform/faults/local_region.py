"""Kills and partitions a deployed region whose nodes are local processes.

A partition needs neither root nor a firewall. The nodes restart with environment variables that
route their replication traffic through relays. Their settings files never change, and `up` detects
and repairs a node that still has the variables.
"""

from __future__ import annotations

import fcntl
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cached_property
from typing import TYPE_CHECKING

from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import FaultError
from rucket_platform.faults.processes import kill_group
from rucket_platform.faults.relay import relay
from rucket_platform.settings_file.geo_section import GEO, local_geo_address
from rucket_platform.settings_file.server_config import client_url, join_address
from rucket_platform.substrates.detached_process import DetachedProcess
from rucket_platform.substrates.node_files import NodeFiles, digest
from rucket_platform.substrates.ports import find_free
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

_READY_TIMEOUT_S = 180.0
_STOP_GRACE_S = 10.0
_BIND_VARIABLE = "RUCKET__GEO__BIND"


class _Node:
    """A running node, and the command that it was deployed with."""

    def __init__(self, directory: Path) -> None:
        self._files = files = NodeFiles(directory)
        self._process = DetachedProcess(
            f"node {directory.name}", files, ("serve", "-c", str(files.config))
        )
        record, running = files.read_record(), self._process.running()
        if (
            record is None
            or running is None
            or record.config_digest != digest(files.read_config() or "")
            or any(word.startswith(_BIND_VARIABLE) for word in record.command)
        ):
            raise FaultError(
                f"node {directory.name} is not running as deployed, so no fault was injected. Run "
                "`up` first."
            )
        self._record = record
        self.environment = running.environ()
        self.settings = files.read_settings()
        self.command_prefix: tuple[str, ...] = ()
        self.relay = ExitStack()

    def kill(self) -> None:
        running = self._process.running()
        if running is None:
            raise FaultError(f"{self._process.title} exited before the fault")
        kill_group(running.pid)

    def restart(self, *command_prefix: str) -> None:
        self._process.stop(timeout_s=self._files.drain_timeout_s() + _STOP_GRACE_S)
        self.relay.close()
        self.command_prefix = command_prefix
        self.start()

    def start(self) -> None:
        """Start the node unless it is running, and wait until it is ready."""
        if self._process.running() is None:
            self._process.start(
                (*self.command_prefix, *self._record.command),
                self._record.config_digest,
                is_ready=lambda: True,  # A node that is slow to start must keep running.
                timeout_s=0,
                stop_timeout_s=0,
                release=self._record.release,
            )
        url = client_url(self.settings["server"]["bind"], self.settings["server"])
        if not poll(lambda: probe(url, timeout_s=2) is Health.READY, timeout_s=_READY_TIMEOUT_S):
            raise FaultError(
                f"{self._process.title} was not ready within {_READY_TIMEOUT_S:g} s "
                f"(log: {self._files.log})"
            )


class LocalRegion:
    """The `BreakableRegion` for local processes. Use it only in a guard process."""

    def __init__(self, directories: Sequence[Path]) -> None:
        self._directories = directories
        self._nodes: dict[str, _Node] = {}
        self._resources = ExitStack()

    @cached_property
    def _is_connected(self) -> threading.Event:
        return threading.Event()

    def prepare(self) -> None:
        """Lock the nodes against `up`, `down` and other runs, and record how they were started."""
        for directory in self._directories:
            lock = self._resources.enter_context((directory / "node.lock").open("a"))
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise FaultError(
                    f"another command is changing node {directory.name}. Wait until it finishes."
                ) from None
        self._nodes = {directory.name: _Node(directory) for directory in self._directories}
        # Restarted nodes must get the variables of the deployment, not those of the harness.
        os.environ.clear()
        os.environ.update(next(iter(self._nodes.values())).environment)

    def prepare_partition(self) -> None:
        """Restart the nodes one at a time, with relays for incoming and outgoing replication."""
        self.heal()
        for node in self._nodes.values():
            address = local_geo_address(node.settings)
            assert address is not None, "the region replicates"
            own = node.settings["server"]["region"]
            regions = [self._relayed(entry, own) for entry in node.settings[GEO]["regions"]]
            hidden = address[0], find_free(address[0], 1)[0]
            node.restart(
                "env",
                f"{_BIND_VARIABLE}={join_address(*hidden)}",
                f"RUCKET__GEO__REGIONS={json.dumps(regions)}",
            )
            node.relay.enter_context(relay(address, hidden, self._is_connected))

    def _relayed(self, entry: str, own_region: str) -> str:
        """Return an entry of `geo.regions` that reaches the same node through a new relay."""
        region, _, address = entry.partition("=")
        if region == own_region:
            return entry
        host, _, port = address.rpartition(":")
        outgoing = relay(("127.0.0.1", 0), (host.strip("[]"), int(port)), self._is_connected)
        return f"{region}=127.0.0.1:{self._resources.enter_context(outgoing)}"

    def partition(self) -> None:
        """Hold back all replication traffic."""
        self._is_connected.clear()

    def heal(self) -> None:
        """Release the replication traffic."""
        self._is_connected.set()

    def kill(self, *names: str) -> None:
        """Kill all processes of the named nodes."""
        with ThreadPoolExecutor(len(names)) as threads:
            list(threads.map(_Node.kill, [self._nodes[name] for name in names]))

    def start(self) -> None:
        """Start the killed nodes together, because none is ready without a majority."""
        with ThreadPoolExecutor(len(self._directories)) as threads:
            list(threads.map(_Node.start, self._nodes.values()))

    def restore(self) -> None:
        """Run every node as it was deployed. One node's failure does not stop the others."""
        self.heal()
        with ExitStack() as steps:
            for node in self._nodes.values():
                if node.command_prefix:
                    steps.callback(node.restart)
            self.start()
        self._nodes = {}
        self._resources.close()
