"""The checks behind the health routes.

The routes do not require credentials and are exempt from load shedding, so they must be cheap to
serve. If a check contacts a device or another node, concurrent requests share a single run of it.
"""

from __future__ import annotations

import math
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError, S3Error
from rucket.ports.index import Table
from rucket.service.admin.node_safety import Check, check_nodes, has_replica_quorum
from rucket.service.geo.requests.peer_barriers import PeerBarriers
from rucket.service.geo.serving.gate import gate_of
from rucket.service.health.minority_reads import await_readable
from rucket.service.health.object_reads import Readability
from rucket.service.health.region_condition import Degradation, RegionCondition
from rucket.service.health.upgrade_gate import UpgradeGate
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.service.shared_work import SharedWork
from rucket.state.keys.master_keys import keys_only_on_peers

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.clock import Clock
    from rucket.ports.cluster import Cluster
    from rucket.ports.devices import Devices, DeviceView
    from rucket.ports.tasks import Tasks
    from rucket.service.context import GatewayContext

_TIMEOUT_S: Final = 5.0
_MAINTENANCE_TIMEOUT_S: Final = 60.0
_PAUSE_FACTOR: Final = 4
"""The pause between full blob surveys, as a multiple of the last survey's duration.

The pause prevents anonymous requests from keeping the cluster busy.
"""

CHECK_INTERVAL_S: Final = 2.0

WAIT_S_MAX: Final = 5.0
"""How long to wait for a quorum. This allows enough time for a leader election."""

CAUGHT_UP_S: Final = 1.0
"""A node has caught up once a read barrier completes within this time."""

_PROBE_WAIT_S: Final = 0.5

_CONNECTING_S: Final = 5.0
"""How long a new gateway may need to connect to its node process."""


class _SharedCheck:
    """A health check shared by concurrent requests. Errors and timeouts count as failures."""

    def __init__(
        self, context: GatewayContext, name: str, check: Callable[[], Awaitable[bool]]
    ) -> None:
        self._check = check
        self._has_passed = False
        self._work = SharedWork(context.tasks, name, self._run)

    async def passes(self, timeout_s: float = _TIMEOUT_S) -> bool:
        return await self._work.wait(timeout_s) and self._has_passed

    async def _run(self) -> None:
        has_passed = False
        try:
            with suppress(OperatingError, S3Error):
                has_passed = await self._check()
        finally:
            self._has_passed = has_passed


class HealthChecks:
    """Reports whether this node and its cluster can serve requests."""

    def __init__(self, context: GatewayContext) -> None:
        self._context = context
        cluster, is_full_alone = context.cluster, context.is_full_unlike_peers
        self._quorum = (
            None if cluster is None else QuorumHealth(cluster, context.tasks, context.clock)
        )
        self._capacity = (
            None if is_full_alone is None else CapacityHealth(is_full_alone, context.tasks)
        )
        self._barrier = _SharedCheck(context, "read-health", self._passes_barrier)
        self._reading = _SharedCheck(context, "reading-health", self._is_readable)
        self._lookup = _SharedCheck(context, "database-health", self._reads_database)
        self._storage = _SharedCheck(context, "write-health", self._has_storage)
        self._survey = _SharedCheck(context, "maintenance-health", self._is_ok_to_stop)
        self._next_survey_s = 0.0
        self._condition = RegionCondition(context, self._storage.passes)
        self._connected_s = context.clock.monotonic_s() + _CONNECTING_S
        self.peer_barriers = PeerBarriers(context)

    async def is_ready(self) -> bool:
        """Returns whether a load balancer should send requests to this node."""
        return await self.degradations() is not None

    async def degradations(self) -> list[Degradation] | None:
        """Returns what a ready node cannot do for its clients, or None if it is not ready."""
        if not (await self._has_metadata() and self._serves_clients()):
            return None
        can_commit = not await self._is_database_read_only()
        if can_commit and not await self._accepts_commands():
            context = self._context
            # Unlike a cluster node, a single server has every acknowledged write in its index.
            if context.cluster is not None or context.clock.monotonic_s() < self._connected_s:
                return None
            can_commit = False
        elif can_commit:
            self._connected_s = -math.inf
        condition = await self._condition.current()
        if condition.reads is Readability.FAILED:
            return None
        applies = {
            Degradation.READS: condition.reads is Readability.PARTIAL,
            Degradation.WRITES: not (can_commit and condition.has_storage),
            Degradation.COMMITS: not can_commit,
        }
        return [each for each in Degradation if applies[each]]

    async def is_node_ready(self) -> bool:
        """Returns whether this node can be administered.

        The result ignores a catch-up and unreadable objects, because their remedies need the node.
        """
        if not await self._has_metadata():
            return False
        return await self._is_database_read_only() or await self._accepts_commands()

    async def _has_metadata(self) -> bool:
        if self._quorum is not None and not await self._quorum.has_quorum():
            return False
        if self._capacity is not None and not self._capacity.is_healthy():
            return False
        return self._is_configured() and await self._can_look_up()

    async def has_caught_up(self) -> bool:
        """Returns whether this node has applied all acknowledged writes."""
        return await self._barrier.passes()

    async def can_read(self) -> bool:
        """Returns whether this node can serve consistent reads."""
        return (
            self._is_configured()
            and await self._reading.passes()
            and await self._can_look_up()
            and self._serves_clients()
            # A machine that has lost too many disks keeps serving the objects that remain.
            and (
                self._context.machine is not None
                or (await self._condition.current()).reads is not Readability.FAILED
            )
        )

    async def can_write(self) -> bool:
        """Returns whether the metadata and the data of a write would both reach a quorum."""
        return (
            self._is_configured()
            and await self._accepts_commands()
            and await self._barrier.passes()
            and await self._can_look_up()
            and await self._storage.passes()
            and self._serves_clients()
        )

    async def can_stop(self) -> bool:
        """Returns whether the cluster would serve all reads and writes without this node."""
        if self._context.cluster is None:
            return False
        return await self._survey.passes(_MAINTENANCE_TIMEOUT_S)

    def _serves_clients(self) -> bool:
        try:
            return not gate_of(self._context).is_closed()
        except OperatingError:
            return False

    def _is_configured(self) -> bool:
        """Returns whether the node is upgraded, has applied its declarations and has its keys."""
        context = self._context
        if context.singleton(UpgradeGate).is_closed:
            return False
        try:
            lacking = context.index.read(
                lambda snapshot: keys_only_on_peers(snapshot, context.encryption.key_ids)
            )
            if not guard_of(context).allows_restart_of_next_node():
                return False
        except OperatingError:
            return False
        return context.has_declared_state() and not lacking

    async def _accepts_commands(self) -> bool:
        try:
            return await self._context.tasks.within(_TIMEOUT_S, self._context.commits.ready())
        except TimeoutError:
            return False

    async def _can_look_up(self) -> bool:
        """Returns whether this gateway can read from the metadata database, if there is one."""
        return not self._context.index.has_current_lookups() or await self._lookup.passes()

    async def _reads_database(self) -> bool:
        await self._context.index.look_up(lambda snapshot: snapshot.get(Table.GARBAGE, b""))
        return True

    async def _is_database_read_only(self) -> bool:
        """Returns whether the commits of all nodes fail. Clients must still be able to read."""
        context = self._context
        if context.cluster is None or not context.index.has_current_lookups():
            return False
        try:
            view = await context.tasks.within(_TIMEOUT_S, context.cluster.view())
        except OperatingError, TimeoutError:
            return False
        return view.database is not None and bool(view.database.commit_error)

    async def _passes_barrier(self) -> bool:
        if self._context.cluster is not None:
            await self._context.cluster.read_barrier()
        return True

    async def _is_readable(self) -> bool:
        await await_readable(self._context)
        return True

    async def _has_storage(self) -> bool:
        context = self._context
        has_free_space = context.has_free_space
        if has_free_space is not None and not await context.tasks.run_blocking(has_free_space):
            return False
        if context.repair_backlog is not None:
            return await has_replica_quorum(context)
        if context.devices is not None:
            return await context.tasks.run_blocking(
                _has_working_device, context.devices, context.is_device_full
            )
        return True

    async def _is_ok_to_stop(self) -> bool:
        context = self._context
        assert context.cluster is not None, "only the nodes of clusters are checked"
        await context.tasks.sleep(max(0.0, self._next_survey_s - context.clock.monotonic_s()))
        names = {(await context.cluster.view()).node}
        if context.machine is not None:  # The nodes of a machine stop together.
            names.update(each.node for each in context.machine.view().members)
        started_s = context.clock.monotonic_s()
        verdict = await check_nodes(context, names, Check.STOP)
        if verdict.checked_blobs:
            ended_s = context.clock.monotonic_s()
            self._next_survey_s = ended_s + (ended_s - started_s) * _PAUSE_FACTOR
        return verdict.is_safe


def _has_working_device(devices: Devices, is_full: Callable[[DeviceView], bool]) -> bool:
    views = map(devices.check, devices.paths())
    return any(view.state == "ok" and not is_full(view) for view in views)


class CapacityHealth:
    """Checks the capacity periodically, starting with the first readiness probe.

    A readiness probe does not wait for the capacity check, because devices and other nodes may be
    slow. The check runs on its own schedule instead. Each probe reaches only one of many gateways,
    so if probes triggered the check, the other gateways would be left with stale results.

    Args:
        is_full_unlike_peers: Returns whether this node is full while most other nodes are not.
            The call is blocking.
    """

    def __init__(self, is_full_unlike_peers: Callable[[], bool], tasks: Tasks) -> None:
        self._is_full_unlike_peers = is_full_unlike_peers
        self._tasks = tasks
        self._is_checking = False
        self._was_full_unlike_peers = False

    def is_healthy(self) -> bool:
        """Returns False if, at the last check, this node was full and most other nodes were not."""
        if not self._is_checking:
            self._is_checking = True
            self._tasks.spawn(self._check_periodically(), "room-health")
        return not self._was_full_unlike_peers

    async def _check_periodically(self) -> NoReturn:
        try:
            while True:
                try:
                    self._was_full_unlike_peers = await self._tasks.run_blocking(
                        self._is_full_unlike_peers
                    )
                except OperatingError:
                    self._was_full_unlike_peers = (
                        False  # The next write will hit the error and report it.
                    )
                await self._tasks.sleep(CHECK_INTERVAL_S)
        finally:
            self._is_checking = False


class QuorumHealth:
    """Runs read barriers in the background for readiness probes.

    A node may receive the leader's messages while its own are dropped, or may be cut off from the
    leader even though its data is intact. Such a node would appear ready while its clients time
    out. Each readiness probe therefore starts a read barrier.

    A node that has just started or lost its quorum may have much to catch up on, and its reads
    would wait for that. It is ready only after a barrier has completed quickly. From then on, a
    barrier may take longer, because a leader election is no reason to send clients elsewhere.
    """

    def __init__(self, cluster: Cluster, tasks: Tasks, clock: Clock) -> None:
        self._cluster = cluster
        self._clock = clock
        self._barrier = SharedWork(tasks, "region-pulse", self._run_barrier)
        self._requested_s = 0.0
        self._has_caught_up = False

    async def has_quorum(self) -> bool:
        """Returns whether reads are served promptly, and starts a barrier if none is running."""
        if not self._barrier.is_running:
            self._requested_s = self._clock.monotonic_s()
            self._barrier.start()
        if not self._has_caught_up:
            return await self._barrier.wait(_PROBE_WAIT_S) and self._has_caught_up
        return self._clock.monotonic_s() - self._requested_s < WAIT_S_MAX

    async def _run_barrier(self) -> None:
        try:
            await self._cluster.read_barrier()
        except OperatingError:
            self._has_caught_up = False
        else:
            limit_s = WAIT_S_MAX if self._has_caught_up else CAUGHT_UP_S
            self._has_caught_up = self._clock.monotonic_s() - self._requested_s < limit_s
