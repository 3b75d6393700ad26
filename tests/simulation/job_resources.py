"""The resources from which `build_jobs` builds the jobs of a simulated maintenance process."""

from __future__ import annotations

from contextlib import nullcontext
from typing import TYPE_CHECKING, Any, override

from rucket.daemon.wiring.job_resources import JobResources
from rucket.model.algorithms.latency_histogram import BUCKET_COUNT
from tests.simulation.event_witness import CollectingSink
from tests.simulation.outside import Sink
from tests.simulator.process import SimulatedTasks

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.delivery.event_delivery import EventSink
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.http_peer import HttpPeer
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from tests.simulation.world import World
    from tests.simulator.index import SimulatedIndex
    from tests.simulator.process import Process


class RandomLatencies:
    """Reports no clients to half of the processes, and erratic latencies to the other half."""

    def __init__(self, process: Process) -> None:
        self._random = process.scheduler.random_stream(f"latencies/{process.name}")
        self._requests_per_poll = self._random.choice([0, 200])
        self._counts = [0] * BUCKET_COUNT

    def nodes(self) -> list[str]:
        return ["any"]

    def latencies(self, _node: str) -> list[int]:
        self._counts[self._random.randrange(8)] += self._requests_per_poll
        return list(self._counts)


class SimulatedResources(JobResources):
    """The counterpart of `SystemResources`.

    Attributes:
        regions: the peer regions, by name.
        new_tasks: creates a thread pool.
    """

    def __init__(self, world: World, process: Process) -> None:
        super().__init__(world.config, world.host(process))
        self._world = world
        self._process = process
        self.regions: dict[str, PeerRegion] = {}
        self.new_tasks: Callable[[Process], Tasks] = SimulatedTasks

    @override
    def open_index(self) -> SimulatedIndex:
        return self._world.machine.index_file.open(self._process)

    @override
    def create_tasks(
        self, thread_count: int, *, is_awaited: bool = True, is_traced: bool = False
    ) -> Tasks:
        return self.new_tasks(self._process)

    @override
    def index_size_bytes(self) -> int:
        return self._world.index_size_bytes()

    @override
    def pace_checkpoints(self, throttle: Throttle) -> Callable[[int], None]:
        """Does not pause, because simulated blocking work is a single step."""
        return lambda _: None

    @override
    def client_latencies(self, members: Any) -> RandomLatencies:
        return RandomLatencies(self._process)

    @override
    def try_lock_for_gc(self) -> nullcontext[bool]:
        """Always succeeds. Only a copy of a node's files takes the lock, which is not simulated."""
        return nullcontext(enter_result=True)

    @override
    def connect_regions(self) -> dict[str, PeerRegion]:
        return self.regions

    @override
    def connect_replication_target(self, target: Any) -> HttpPeer:
        return self._world.outside.stores[target.name]

    @override
    def open_event_sink(self) -> EventSink:
        world, process = self._world, self._process
        random = world.scheduler.random_stream(f"sink/{process.name}")
        sink = CollectingSink(world.witness, process, world.machine.pass_crash_point, random)
        return world.settings.wrap_sink(sink)

    @override
    def open_notification_sink(self, target: Any) -> Sink:
        outside = self._world.outside
        return Sink(outside, outside.notifications[target.target.id], self._pass_crash_point)

    @override
    def open_audit_sinks(self) -> dict[str, Sink]:
        outside = self._world.outside
        sink = Sink(outside, outside.audit_lines, self._pass_crash_point)
        return dict.fromkeys(self.settings.audit.sink_names, sink)

    @override
    def open_backup_target(self, tasks: Tasks) -> BackupTarget:
        return self._world.outside.open_backups(self._process)

    def _pass_crash_point(self, what: str) -> None:
        self._process.check_alive()
        self._world.machine.pass_crash_point(what)
        self._process.check_alive()
