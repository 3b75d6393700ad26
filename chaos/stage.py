"""What a scenario acts on: servers, and the proxies through which clients reach them."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from rucket_platform.targets.own_server import OwnServer

if TYPE_CHECKING:
    from pathlib import Path

    from chaos.changing_cluster import ChangingCluster
    from chaos.group import Group
    from rucket_platform.faults.disks import FullDisk, SmallDisk
    from rucket_platform.faults.hosts import BreakableHost
    from rucket_platform.faults.loop_disks import LoopDisk
    from rucket_platform.faults.pods import BreakablePod
    from rucket_platform.faults.toxiproxy import Proxy
    from rucket_platform.targets.own_cluster import Place
    from rucket_platform.targets.target import Target


class _Server(Protocol):
    def start(self) -> Target: ...


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What a server of our own lies on and lives in, as far as its scenario needs it."""

    place: Place
    disk: SmallDisk | None = None
    loop_disk: LoopDisk | None = None
    clock_file: Path | None = None


@dataclass(slots=True)
class Stage:
    """What a scenario acts on.

    Attributes:
        target: The server itself, or all of a cluster.
        proxies: Through which clients go, one for each of the target's endpoints; none where they
            go there directly.
        hosts: Those of the target's nodes, where they may be broken.
        broken_host: The one that a fault has met, and in which of its boots.
        pods: Those of the target's nodes, where they may be broken.
        broken_pod: Mends the one that a fault has met, when it is closed.
    """

    target: Target
    proxies: tuple[Proxy, ...]
    _server: _Server | None = None
    _surroundings: Surroundings | None = None
    _group: Group[Stage] | None = None
    _front: str = ""
    hosts: tuple[BreakableHost, ...] = ()
    broken_host: tuple[BreakableHost, str] | None = None
    pods: tuple[BreakablePod, ...] = ()
    broken_pod: ExitStack = field(default_factory=ExitStack)
    _cluster: ChangingCluster | None = None

    @property
    def entrances(self) -> tuple[str, ...]:
        """Where clients go: to the one endpoint of all, or through the proxies."""
        if self._front:
            return (self._front,)
        return tuple(proxy.endpoint for proxy in self.proxies) or self.target.endpoints

    @property
    def proxy(self) -> Proxy:
        """Before the only server."""
        return self.proxies[0]

    @property
    def pid(self) -> int:
        """Of the process that all others of the server descend from."""
        return self.target.pids[0]

    @property
    def disk(self) -> FullDisk:
        """The server's disk, which can be filled."""
        disk = self._own.disk or self._own.loop_disk
        assert disk is not None, "the scenario doesn't say that it needs one"
        return disk

    @property
    def loop_disk(self) -> LoopDisk:
        """The server's disk, where it is one in a file."""
        disk = self._own.loop_disk
        assert disk is not None, "the scenario doesn't say that it needs one"
        return disk

    @property
    def group(self) -> Group[Stage]:
        """The members, or the regions, that the target is made of."""
        assert self._group is not None, "the scenario doesn't say that it needs one"
        return self._group

    @property
    def cluster(self) -> ChangingCluster:
        """The cluster of a scenario that reconfigures or adds nodes."""
        assert self._cluster is not None, "the scenario has no `rebalance`"
        return self._cluster

    @property
    def log(self) -> bytes:
        """What our own server has written."""
        assert isinstance(self._server, OwnServer), "the scenario doesn't say that it needs our own"
        return self._server.log

    def start_server(self) -> None:
        """Run it again after it was killed."""
        assert self._server is not None, "the scenario doesn't say that it needs one"
        self.target = self._server.start()

    def lose_data(self) -> None:
        """Have nothing left of what the server has stored; it doesn't run."""
        assert isinstance(self._server, OwnServer), "the scenario doesn't say that it needs our own"
        self._server.lose_data()

    def copy_data(self) -> None:
        """Keep what the server has stored as it is now; it doesn't run."""
        assert isinstance(self._server, OwnServer), "the scenario doesn't say that it needs our own"
        self._server.copy_data()

    def restore_data(self) -> None:
        """Have the server find what was copied, and nothing newer; it doesn't run."""
        assert isinstance(self._server, OwnServer), "the scenario doesn't say that it needs our own"
        self._server.restore_data()

    def damage_log(self) -> None:
        """Have the server's log be unreadable; it doesn't run."""
        assert isinstance(self._server, OwnServer), "the scenario doesn't say that it needs our own"
        self._server.damage_log()

    def set_clock(self, offset_s: int) -> None:
        """Let the server's clock be off by so much."""
        clock_file = self._own.clock_file
        assert clock_file is not None, "the scenario doesn't say that it needs one"
        clock_file.write_text(f"{offset_s:+}s\n", encoding="ascii")

    def check(self) -> None:
        """Return if the network is as we have made it.

        Raises:
            FaultError: A proxy is gone, which isn't the server's failure.
        """
        for proxy in self.proxies:
            proxy.check()
        if self._group is not None:
            self._group.links.check()

    @property
    def _own(self) -> Surroundings:
        assert self._surroundings is not None, "the scenario doesn't say that it needs our own"
        return self._surroundings
