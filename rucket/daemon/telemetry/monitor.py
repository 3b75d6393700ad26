"""Samples a node's metrics to publish its status and problems, and to record its history.

The monitor runs in the maintenance process and reads the metrics that the other processes
already write, so it adds no work to requests. It is not a job and cannot be paused.
"""

from __future__ import annotations

import logging
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

import msgspec

from rucket.cluster.fullness import available_bytes
from rucket.datadir.monitoring_files import STATUS_INTERVAL_S
from rucket.datadir.run_files import RunFile
from rucket.model.errors import OperatingError
from rucket.model.stack_names import NO_STACK, StackNames
from rucket.observe.metrics.device_metrics import DeviceMetrics
from rucket.observe.metrics.replication_metrics import LOCAL
from rucket.observe.problems.problem_watch import MonitorState, ProblemMonitor
from rucket.observe.problems.readings import Readings
from rucket.ports.index import Table
from rucket.ports.monitoring import BucketSize, NodeStatus, Problem, Severity, Traffic
from rucket.service.admin.device_administration import UNRESPONSIVE, list_devices
from rucket.service.admin.settings_problems import settings_problems
from rucket.service.identity.root_key import root_key_checksum
from rucket.state.inspection.recount import all_rows
from rucket.state.rows import STATISTICS, TRANSFERS_ID

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from prometheus_client.registry import Collector

    from rucket.datadir.monitoring_files import MonitoringFiles
    from rucket.ports.devices import DeviceView, DiskView
    from rucket.ports.monitoring import Usage
    from rucket.service.context import ServiceContext

INTERVAL_S: Final = STATUS_INTERVAL_S
BUCKET_INTERVAL_S: Final = 300.0
_STARTUP_S: Final = 20.0
_STARTUP_INTERVAL_S: Final = 2.0
_RECENT_MS: Final = 120_000
_VIEW_WAIT_S_MAX: Final = 2.0
_MS_PER_S: Final = 1000

_logger = logging.getLogger(__name__)


class _MonitorState(msgspec.Struct):
    """The state from which a restarted maintenance process continues.

    Attributes:
        recorded: the request totals that are already in the history.
        recorded_ms: when those totals were read.
    """

    watch: MonitorState
    recorded_ms: int
    recorded: Traffic = Traffic()


class Monitor:
    """Monitors the node named `node`.

    Args:
        context: has its own threads and index connection, so that busy jobs cannot delay it.
        sources: the node's metrics, excluding device metrics.
        is_current: returns whether the index has caught up with the cluster.
        find_disks: groups devices by their disks. This call blocks.
        encrypts_bulk_data, secret_ids: see `NodeStatus`.
    """

    def __init__(
        self,
        node: str,
        context: ServiceContext,
        files: MonitoringFiles,
        sources: Sequence[Collector],
        scrub_cycle_s: float,
        is_current: Callable[[], bool],
        find_disks: Callable[[Sequence[DeviceView]], tuple[DiskView, ...]] = lambda _: (),
        *,
        encrypts_bulk_data: bool = True,
        secret_ids: tuple[str, ...] = (),
        names: StackNames = NO_STACK,
    ) -> None:
        self._secret_ids = secret_ids
        self._encrypts_bulk_data = encrypts_bulk_data
        self._find_disks = find_disks
        self._context = context
        self._files = files
        self._sources = sources
        self._is_current = is_current
        now_ms = context.clock.wall_ms()
        initial_state = _MonitorState(MonitorState(now_ms), now_ms)
        self._state_file = RunFile(
            f"{files.run_directory}/monitor.json", _MonitorState, initial_state
        )
        self._state = self._state_file.read()
        self._watch = ProblemMonitor(node, scrub_cycle_s, self._state.watch, names)
        self._buckets_due_s = 0.0
        self._dormant_usage: Usage | None = None
        self._database_error = ""
        self._has_recent_problem = False
        self._failing: set[str] = set()

    async def run(self) -> NoReturn:
        """Takes a sample immediately, and then at every multiple of `INTERVAL_S`."""
        clock, tasks = self._context.clock, self._context.tasks
        settled_s = clock.monotonic_s() + _STARTUP_S
        is_due = False
        while True:
            was_dormant = tasks.is_dormant()
            with self._log_failures("collect this node's status"):
                devices = await list_devices(self._context)
                self._database_error = await self._read_database_error()
                await tasks.run_blocking(partial(self.sample, devices, is_due=is_due))
            wait_s = INTERVAL_S - clock.wall_ms() / _MS_PER_S % INTERVAL_S
            # The problems of a starting node, such as a missing leader, should disappear promptly.
            is_settling = bool(self._state.watch.since_ms) and clock.monotonic_s() < settled_s
            is_due = not (is_settling or self._has_recent_problem) or wait_s <= _STARTUP_INTERVAL_S
            # No sleep may delay the first sample after a wake-up.
            if was_dormant or tasks.is_dormant():
                await tasks.wait_while_idle()
            else:
                await tasks.sleep(wait_s if is_due else _STARTUP_INTERVAL_S)

    async def _read_database_error(self) -> str:
        cluster, tasks = self._context.cluster, self._context.tasks
        with suppress(OperatingError, TimeoutError):  # The node process is restarting.
            view = None if cluster is None else await tasks.within(_VIEW_WAIT_S_MAX, cluster.view())
            if view is not None and view.database is not None:
                return view.database.read_error or view.database.commit_error
        return ""

    def sample(self, devices: Sequence[DeviceView], *, is_due: bool = True) -> None:
        """Updates the status, and also the history if a sampling interval has just ended.

        A dormant server only evaluates its problems, and completes its history after it has woken.
        This call blocks.
        """
        is_dormant = self._context.tasks.is_dormant()
        readings = Readings.collect(
            [*self._sources, DeviceMetrics(lambda: devices, available_bytes)]
        )
        now_ms, state = self._context.clock.wall_ms(), self._state
        if is_dormant:
            self._dormant_usage = readings.usage()
            self._watch.evaluate(readings, now_ms, self._database_error)
            return
        if self._dormant_usage is not None:
            self._record_dormancy(self._dormant_usage, now_ms)
        totals = readings.traffic()
        traffic = totals.since(state.recorded)
        # A sample that comes early, such as the first, must not turn a few requests into a spike.
        interval_ms = round(INTERVAL_S * _MS_PER_S)
        elapsed_ms = now_ms - state.recorded_ms
        covered_ms = max(elapsed_ms, interval_ms)
        if is_due and abs(elapsed_ms) >= interval_ms // 2:  # A timer can fire early.
            state.recorded, state.recorded_ms = totals, now_ms
            with self._log_failures("record the request history"):
                middle_s = (now_ms - interval_ms // 2) // _MS_PER_S
                self._files.samples.add(middle_s, covered_ms, traffic, readings.usage())
        self._files.status.write(
            self._status(readings, devices, now_ms, traffic.requests * _MS_PER_S / covered_ms)
        )
        self._state_file.write(state)
        now_s = self._context.clock.monotonic_s()
        if now_s >= self._buckets_due_s and self._is_current():
            self._buckets_due_s = now_s + BUCKET_INTERVAL_S
            with self._log_failures("record the bucket sizes"):
                self._files.bucket_sizes.record(self._bucket_sizes(now_ms // _MS_PER_S))

    def _record_dormancy(self, usage: Usage, now_ms: int) -> None:
        """Records the intervals since the last sample as intervals without requests."""
        interval_ms = round(INTERVAL_S * _MS_PER_S)
        start_ms, end_ms = self._state.recorded_ms, now_ms - now_ms % interval_ms
        self._dormant_usage, self._state.recorded_ms = None, end_ms
        with self._log_failures("record the request history"):
            self._files.samples.add_idle(round(start_ms / _MS_PER_S), end_ms // _MS_PER_S, usage)

    def _status(
        self, readings: Readings, devices: Sequence[DeviceView], now_ms: int, rate: float
    ) -> NodeStatus:
        hanging = readings.series("rucket_storage_device_hanging")
        numbers = {int(each.labels["device"]) for each in hanging if each.value}
        lags = readings.series("rucket_bucket_replication_lag_seconds")
        found = self._watch.evaluate(readings, now_ms, self._database_error)
        problems = [each for each in found if each.severity is not Severity.NOTICE]
        # The end of a recent problem should show promptly, as its repair is usually under way.
        self._has_recent_problem = any(
            now_ms - (each.since_ms or 0) < _RECENT_MS and not each.is_confirmed
            for each in problems
        )
        return NodeStatus(
            version=self._context.settings.version,
            root_key_checksum=root_key_checksum(
                self._context.settings, self._context.settings.node_checksum_key
            ),
            started_ms=self._state.watch.started_ms,
            sampled_ms=now_ms,
            devices=tuple(
                replace(each, state=UNRESPONSIVE) if each.number in numbers else each
                for each in devices
            ),
            disks=self._find_disks(devices),
            encrypts_bulk_data=self._encrypts_bulk_data,
            secret_ids=self._secret_ids,
            reached_limits=readings.reached_limits(now_ms),
            problems=(*problems, *self._settings_problems()),
            notices=tuple(each for each in found if each.severity is Severity.NOTICE),
            requests_per_s=round(rate, 2),
            bucket_count=readings.total("rucket_buckets_total"),
            object_count=readings.total("rucket_objects_total"),
            stored_bytes=readings.usage().stored_bytes,
            missing_blobs=readings.total("rucket_repair_missing_blobs"),
            target_lag_s={
                each.labels["target"]: each.value
                for each in lags
                if each.value or each.labels["target"] != LOCAL  # It exists even without a rule.
            },
        )

    def _settings_problems(self) -> tuple[Problem, ...]:
        problems: list[Problem] = []
        with self._log_failures("compare the settings with the store"):
            problems += settings_problems(self._context, self._files.failed_kms_keys())
        return tuple(problems)

    def _bucket_sizes(self, now_s: int) -> dict[int, BucketSize]:
        sizes = {}
        with self._context.index.snapshot() as snapshot:
            for key, value in all_rows(snapshot, Table.BUCKET_STATISTICS):
                counts = STATISTICS.decode(value)
                sizes[int.from_bytes(key, "big")] = BucketSize(
                    now_s, counts.size_bytes, counts.noncurrent_size_bytes, counts.object_count
                )
        sizes.pop(TRANSFERS_ID, None)
        return sizes

    @contextmanager
    def _log_failures(self, action: str) -> Iterator[None]:
        """Suppresses errors, because monitoring must never stop the node's jobs.

        If an action fails repeatedly, only the first failure is logged.
        """
        try:
            yield
        except Exception as error:  # noqa: BLE001 -- the metrics belong to other processes
            if action not in self._failing:
                _logger.warning("cannot %s (will retry): %s", action, error)
            self._failing.add(action)
        else:
            self._failing.discard(action)
