"""Runs a deployment's load balancer as a local process.

The whole configuration is on the command line and contains no secrets. The directory holds the log,
the process record and the files of `rucket_platform.clients.front_control`.
"""

from __future__ import annotations

import shutil
import socket
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket_platform.clients.front_control import read_routing, send_request
from rucket_platform.settings_file.server_config import join_address
from rucket_platform.substrates.detached_process import DetachedProcess
from rucket_platform.substrates.node_files import NodeFiles, digest
from rucket_platform.substrates.ports import require_free
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rucket_platform.clients.front_control import PinRequest, Routing
    from rucket_platform.topology import Host

LOAD_BALANCER_COMMAND = (sys.executable, "-m", "rucket_platform.front")

_STOP_TIMEOUT_S = 15.0
_CONNECT_TIMEOUT_S = 2.0
_OBSERVE_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class LoadBalancerPlan:
    """The desired state of a load balancer.

    Attributes:
        directory: The load balancer's local directory. Ignored on a host.
        regions: A `NAME=URL[,URL...]` entry for each region, in order of preference.
        start_timeout_s: The maximum time until the load balancer listens.
        host: The host to run on, or None for this machine.
        release: The Rucket release that the host's node runs. The load balancer is part of it.
        proxy_protocol: The names of the regions that receive PROXY protocol headers.
    """

    directory: Path
    bind: str
    port: int
    regions: tuple[str, ...]
    start_timeout_s: float
    stack: str = ""
    host: Host | None = None
    release: str | None = None
    proxy_protocol: tuple[str, ...] = ()

    @property
    def arguments(self) -> tuple[str, ...]:
        """The load balancer's command-line arguments."""
        regions = (part for region in self.regions for part in ("--region", region))
        proxy_options = (
            part for name in self.proxy_protocol for part in ("--proxy-protocol", name)
        )
        state = ("--state-dir", str(self.directory.absolute())) if self.host is None else ()
        return (*state, "--bind", join_address(self.bind, self.port), *regions, *proxy_options)


class LoadBalancerProcesses:
    """Runs load balancers. All methods are idempotent and can be retried after an interruption.

    Args:
        command: The load balancer's command, without its arguments.
    """

    def __init__(self, command: Sequence[str] = LOAD_BALANCER_COMMAND) -> None:
        self._command = tuple(command)

    def ensure(self, plan: LoadBalancerPlan) -> tuple[NodeStatus, int | None]:
        """Ensure that the load balancer is running as planned, restarting only if necessary.

        Raises:
            PortInUse: Another process uses the port.
            NodeStartFailed: The load balancer exited or did not listen in time.
        """
        files = _files(plan.directory)
        files.prepare()
        with files.locked():
            observation = self.observe(plan)
            if observation[0] is NodeStatus.RUNNING:
                return observation
            process = _process(plan)
            process.stop(timeout_s=_STOP_TIMEOUT_S)
            require_free(plan.bind, plan.port)
            process.start(
                self._command,
                digest("\n".join(plan.arguments)),
                is_ready=lambda: _is_listening(plan),
                timeout_s=plan.start_timeout_s,
                stop_timeout_s=_STOP_TIMEOUT_S,
            )
            return self.observe(plan)

    def observe(self, plan: LoadBalancerPlan) -> tuple[NodeStatus, int | None]:
        """Return the status and process ID. A process with outdated arguments counts as dead."""
        process, record = _process(plan).running(), _files(plan.directory).read_record()
        if (
            process is None
            or record is None
            or record.config_digest != digest("\n".join(plan.arguments))
        ):
            return NodeStatus.DEAD, None
        if not poll(lambda: _is_listening(plan), timeout_s=_OBSERVE_TIMEOUT_S):
            return NodeStatus.NOT_READY, process.pid
        return NodeStatus.RUNNING, process.pid

    def routing(self, plan: LoadBalancerPlan, pin: PinRequest | None = None) -> Routing | None:
        """Return where the load balancer sends its clients, or None if it reports nothing.

        With `pin`, the result is the load balancer's answer to that request.
        """
        found = read_routing(plan.directory)
        return found if found is None or pin is None else send_request(plan.directory, pin)

    def remove(self, plan: LoadBalancerPlan) -> None:
        """Stop the load balancer and delete its directory."""
        files = _files(plan.directory)
        if not plan.directory.exists():  # The process may have outlived its directory.
            _process(plan).stop(timeout_s=_STOP_TIMEOUT_S)
            return
        with files.locked():
            _process(plan).stop(timeout_s=_STOP_TIMEOUT_S)
            shutil.rmtree(plan.directory, ignore_errors=True)


def _files(directory: Path) -> NodeFiles:
    return NodeFiles(directory, "front")


def _process(plan: LoadBalancerPlan) -> DetachedProcess:
    return DetachedProcess(
        "the shared endpoint of all regions", _files(plan.directory), plan.arguments
    )


def _is_listening(plan: LoadBalancerPlan) -> bool:
    try:
        socket.create_connection((plan.bind, plan.port), timeout=_CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True
