"""The supervisor of a machine, which runs each node for as long as the node's first disk works.

::

    a node's first disk fails ───────────> the node is killed, and clients reach the other nodes
    another disk fails, or a disk
    returns, moves or is replaced ───────> the node is restarted
    a node exits ────────────────────────> it is restarted after a delay
    too many nodes fail during startup ──> all stop, and the error is raised

Each node has an ordinary `Supervisor`, which is forked from this process after all imports.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Final, override

from rucket.daemon.machine.children import Child, Node, serve_machine_metrics
from rucket.daemon.machine.disk_view import DiskViews
from rucket.daemon.machine.node_settings import plan_node, worker_count
from rucket.daemon.machine.rebuilding import Rebuilding
from rucket.daemon.machine.stranded_devices import offer_stranded_devices
from rucket.daemon.sharing.machine_board import MachineBoard
from rucket.daemon.sharing.shared_limits import shared_token_buckets
from rucket.daemon.sharing.siblings import DrainBarrier
from rucket.daemon.supervising.shutdown import KILL_WAIT_S
from rucket.daemon.supervising.supervision import Supervision, track_activity
from rucket.observe.log import get_logger
from rucket.runtime.activity import ACTIVITY

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.daemon.machine.addresses import NodeAddresses
    from rucket.daemon.machine.disk_set import DiskSet
    from rucket.daemon.machine.node_settings import NodePlan
    from rucket.datadir.machine_disks import DiskSurvey
    from rucket.ports.clock import Clock

POLL_INTERVAL_S: Final = 1.0
DORMANT_POLL_INTERVAL_S: Final = 5.0
_POLL_WAIT_S: Final = 0.2

_log = get_logger(__name__)


class MachineSupervisor(Supervision[Child]):
    """Runs the nodes of a machine.

    Args:
        announce: called once, when the nodes that have all of their disks are first ready.
    """

    def __init__(
        self,
        settings: Settings,
        clock: Clock,
        survey: DiskSurvey,
        disks: DiskSet,
        addresses: NodeAddresses,
        announce: Callable[[], None],
    ) -> None:
        self._settings = settings
        self._survey = survey
        self._disks = disks
        self._addresses = addresses
        self._layout = disks.store.layout
        self._rebuilding, self._views = Rebuilding(disks), DiskViews(disks)
        self._barrier = DrainBarrier(settings.server.workers + 2 * len(self._layout.nodes))
        positions = count()
        places = {}
        for name in self._layout.nodes:
            gateways = {
                f"gateway-{number}": (next(positions), settings.server.bind_address)
                for number in range(worker_count(settings, disks.store, name))
            }
            if settings.console.enabled:
                gateways["console"] = next(positions), settings.console_address
            places[name] = gateways
        self._board = MachineBoard(places, [(it, name) for it in places for name in places[it]])
        offer_stranded_devices(disks, self._board)
        self._nodes = [Node(*each, self._barrier, self._board) for each in places.items()]
        self._metrics = [Child("metrics")] if settings.metrics.enabled else []
        super().__init__(clock, [*self._nodes, *self._metrics], announce)
        self._stop_timeout_s = settings.server.shutdown_timeout_s + KILL_WAIT_S
        self._poll_at = 0.0

    @override
    def _prepare(self, stack: ExitStack) -> None:
        names = [name for node in self._nodes for name in node.process_names]
        stack.enter_context(track_activity(self._settings, ["supervisor", *names]))
        shared_token_buckets()  # The limits apply to the whole machine.
        self._wakeups.append(ACTIVITY.descriptors["supervisor"])

    @override
    def _wait_s(self) -> float:
        is_dormant = ACTIVITY.is_dormant() and self._stopping_since is None
        return DORMANT_POLL_INTERVAL_S if is_dormant else POLL_INTERVAL_S

    @override
    def _advance(self) -> bool:
        if self._stopping_since is not None:
            return not any(each.process for each in self._slots)
        self._follow_disks()
        return False

    def _follow_disks(self) -> None:
        """Checks the disks, and starts and stops the processes accordingly."""
        if self._clock.monotonic_s() >= self._poll_at:
            self._poll_at = self._clock.monotonic_s() + POLL_INTERVAL_S
            self._check_disks()
        now, store = self._clock.monotonic_s(), self._disks.store
        for node in self._nodes:
            plan = self._plan(node)
            node.withdraw_frozen_gateways(now)
            node.report_stuck_exits()
            if plan is None or (node.plan is not None and node.plan.data_dir != plan.data_dir):
                node.kill(now)
            elif plan != node.plan:
                node.stop(now, self._stop_timeout_s)
            if plan and node.process is None and (plan != node.plan or now >= node.start_at):
                self._start(node, partial(node.start, self._settings, store, plan, self._addresses))
        for child in self._metrics:
            if child.process is None and now >= child.start_at:
                instances = {
                    f"{name}@{store.store_id[:8]}": address
                    for name, address in self._addresses.metrics.items()
                }
                main = partial(serve_machine_metrics, self._settings.metrics_address, instances)
                self._start(child, partial(child.fork, main))
        is_healthy = self._disks.has_all_disks and all(it.is_healthy(now) for it in self._nodes)
        if self._rebuilding.needs_progress or not is_healthy:
            ACTIVITY.note()
        # A node probes its missing disk at startup, which blocks for as long as that disk hangs.
        complete = [each for each in self._nodes if each.plan and not each.plan.absent]
        expected = [each for each in complete + self._metrics if each.process and not each.failure]
        is_serving = any(each.is_ready for each in self._nodes)
        if is_serving and all(each.is_ready for each in expected):
            self._announce_once()

    def _check_disks(self) -> None:
        self._disks.update(self._survey.poll(_POLL_WAIT_S, may_wake=not ACTIVITY.is_dormant()))
        progress = {
            node.name: self._board.progress[node.name].read()
            for node in self._nodes
            if node.process and node.kill_at is None and node.plan == self._plan(node)
        }
        self._rebuilding.advance(self._clock.monotonic_s(), progress)
        self._disks.report_changes()
        self._board.view.write(self._views.view(needs_progress=self._rebuilding.needs_progress))

    def _plan(self, node: Node) -> NodePlan | None:
        store, paths, rebuilding = self._disks.store, self._usable_disks(node), self._rebuilding
        return plan_node(store, node.name, paths, rebuilding.sources, rebuilding.device_changes)

    def _usable_disks(self, node: Node) -> dict[int, Path]:
        """Returns the working disks, and the hanging disks that `node` should keep.

        A node avoids its other hanging disks itself. If more nodes hang than the machine can
        spare, the cause is probably common to all disks, and killing the nodes would not help.
        """
        working, hanging = self._disks.working, self._disks.hanging
        firsts = {numbers[0] for numbers in self._layout.nodes.values()}
        can_spare = len(firsts - working.keys()) <= self._layout.tolerated_count
        in_use = node.plan.devices if node.plan and node.process else ()
        return working | {
            number: path
            for number, path in hanging.items()
            if self._disks.store.device(number, path) in in_use
            and not (can_spare and number in firsts)
        }

    @override
    def _handle_exit(self, slot: Child, code: int) -> None:
        previous, was_requested = slot.failure, slot.kill_at is not None
        if not self._record_exit(slot, code) or was_requested:
            return
        if slot.failure != previous:
            _log.error("a process ended", place=slot.name, how=slot.failure)
        if self._is_announced:
            return
        down = [each for each in self._nodes if each.failure or each.process is None]
        # Damaged files on a single disk can also look like a configuration error.
        if len(down) > self._layout.tolerated_count:
            self._fail(code, f"{slot.name} cannot start: {slot.failure}")

    @override
    def _reap(self) -> None:
        """Also reaps abandoned children, and those that PID 1 inherits from a killed node."""
        super()._reap()
        known = {each.pid for each in self._slots}
        with suppress(ChildProcessError):
            while found := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                if found.si_pid in known:
                    return
                os.waitpid(found.si_pid, 0)

    @override
    def _kill_processes(self, now: float) -> None:
        for child in self._slots:
            child.kill(now)

    @override
    def _stop_processes(self, now: float) -> None:
        self._barrier.announce_shutdown()
        for child in self._slots:
            child.stop(now, self._stop_timeout_s)
