"""The system under test: servers and the proxies through which clients reach them."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from chaos.system.route import Route
from rucket_platform.targets.local_server import LocalServer

if TYPE_CHECKING:
    from pathlib import Path

    from chaos.system.changing_cluster import ChangingCluster
    from chaos.system.group import Group
    from rucket_platform.faults.disks import FillableDisk, SmallDisk
    from rucket_platform.faults.guard import Guard
    from rucket_platform.faults.hosts import BreakableHost
    from rucket_platform.faults.loop_disks import LoopDisk
    from rucket_platform.faults.pods import BreakablePod
    from rucket_platform.faults.toxiproxy import Proxy
    from rucket_platform.targets.local_cluster import NodeLocation
    from rucket_platform.targets.stack_regions import StackRegion
    from rucket_platform.targets.target import Target


class _Server(Protocol):
    def start(self) -> Target: ...


@dataclass(frozen=True, slots=True)
class Environment:
    """The directory, disk and clock of a server that the harness starts.

    Attributes:
        devices: The blob devices, if any. The last one is on `loop_disk`.
    """

    location: NodeLocation
    disk: SmallDisk | None = None
    loop_disk: LoopDisk | None = None
    clock_file: Path | None = None
    devices: tuple[Path, ...] = ()


@dataclass(frozen=True, slots=True)
class Drill:
    """A deployed region, the guard that injects its faults, and the endpoints for clients."""

    region: StackRegion
    guard: Guard
    clients: Target


@dataclass(slots=True)
class Stage:
    """The system under test in a scenario.

    Attributes:
        target: A single server or a whole cluster.
        proxies: A proxy for each of the target's endpoints. Empty if clients connect directly.
        route: How clients reach an external server through its proxy.
        hosts: The hosts that are available for fault injection.
        broken_host: The host that currently has a fault, and its boot ID at injection time.
        pods: The pods that are available for fault injection.
        broken_pod: Clears the current pod fault when closed.
    """

    target: Target
    proxies: tuple[Proxy, ...]
    _server: _Server | None = None
    _environment: Environment | None = None
    _group: Group[Stage] | None = None
    _load_balancer: str = ""
    hosts: tuple[BreakableHost, ...] = ()
    broken_host: tuple[BreakableHost, str] | None = None
    pods: tuple[BreakablePod, ...] = ()
    broken_pod: ExitStack = field(default_factory=ExitStack)
    _cluster: ChangingCluster | None = None
    _drill: Drill | None = None
    route: Route = field(default_factory=Route)

    @property
    def drill(self) -> Drill:
        """The deployed region that receives the faults."""
        assert self._drill is not None, "the scenario does not declare this requirement"
        return self._drill

    @property
    def client_target(self) -> Target:
        """The credentials and the CA for `client_endpoints`."""
        return self._drill.clients if self._drill else self.target

    @property
    def client_endpoints(self) -> tuple[str, ...]:
        """The endpoints for clients: the load balancer, the proxies or the servers themselves."""
        if self.route.proxy:
            return (self.target.endpoint,)
        if self._load_balancer:
            return (self._load_balancer,)
        return tuple(proxy.endpoint for proxy in self.proxies) or self.client_target.endpoints

    @property
    def proxy(self) -> Proxy:
        """The proxy of a single-server stage."""
        return self.proxies[0]

    @property
    def pid(self) -> int:
        """The ID of the server's root process."""
        return self.target.pids[0]

    @property
    def disk(self) -> FillableDisk:
        """The server's disk, which can be filled."""
        disk = self._required_environment.disk or self._required_environment.loop_disk
        assert disk is not None, "the scenario does not declare this requirement"
        return disk

    @property
    def loop_disk(self) -> LoopDisk:
        """The server's disk, if it is a loop device."""
        disk = self._required_environment.loop_disk
        assert disk is not None, "the scenario does not declare this requirement"
        return disk

    @property
    def group(self) -> Group[Stage]:
        """The nodes or regions that make up the target."""
        assert self._group is not None, "the scenario does not declare this requirement"
        return self._group

    @property
    def cluster(self) -> ChangingCluster:
        """The cluster controller. Available only if the scenario reconfigures or adds nodes."""
        assert self._cluster is not None, "the scenario has no `rebalance`"
        return self._cluster

    @property
    def log(self) -> bytes:
        """The log output of a server that the harness started."""
        assert isinstance(self._server, LocalServer), (
            "the scenario does not declare that it needs a Rucket server started by the harness"
        )
        return self._server.log

    def start_server(self) -> None:
        """Restart the server after it was killed."""
        assert self._server is not None, "the scenario does not declare this requirement"
        self.target = self._server.start()

    def lose_data(self) -> None:
        """Delete the data of the stopped server."""
        assert isinstance(self._server, LocalServer), (
            "the scenario does not declare that it needs a Rucket server started by the harness"
        )
        self._server.lose_data()

    def copy_data(self) -> None:
        """Save a copy of the stopped server's data."""
        assert isinstance(self._server, LocalServer), (
            "the scenario does not declare that it needs a Rucket server started by the harness"
        )
        self._server.copy_data()

    def restore_data(self) -> None:
        """Replace the stopped server's data with the saved copy."""
        assert isinstance(self._server, LocalServer), (
            "the scenario does not declare that it needs a Rucket server started by the harness"
        )
        self._server.restore_data()

    def damage_log(self) -> None:
        """Corrupt the stopped server's write-ahead log."""
        assert isinstance(self._server, LocalServer), (
            "the scenario does not declare that it needs a Rucket server started by the harness"
        )
        self._server.corrupt_wal()

    def set_clock(self, offset_s: int) -> None:
        """Offset the server's clock by `offset_s` seconds."""
        clock_file = self._required_environment.clock_file
        assert clock_file is not None, "the scenario does not declare this requirement"
        clock_file.write_text(f"{offset_s:+}s\n", encoding="ascii")

    def check(self) -> None:
        """Verify that all proxies are still running.

        Raises:
            FaultError: A proxy has died. This is a failure of the harness, not of the server.
        """
        for proxy in self.proxies:
            proxy.check()
        if self._group is not None:
            self._group.links.check()

    @property
    def _required_environment(self) -> Environment:
        assert self._environment is not None, (
            "the scenario does not declare that it needs a Rucket server started by the harness"
        )
        return self._environment
