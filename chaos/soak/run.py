"""Drives a soak test: the load, the restarts, the samples and the final check."""

from __future__ import annotations

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from itertools import cycle
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from chaos.soak import database, growth, limits
from chaos.soak.clients import (
    BUCKETS,
    EXPIRING,
    MEAN_SIZE_BYTES,
    MIB,
    PLAIN,
    Client,
    InlineLoad,
    Name,
)
from chaos.soak.verdict import TURNOVER_MIN, Record
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware.cpu_groups import CpuGroup, cpu_groups
from loadtests.bench.program import log
from loadtests.bench.servers.postgres import RucketOnPostgres
from loadtests.bench.servers.rucket import LEADER, Rucket, Settings
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.listings import keys_of, pages_of
from rucket_platform.clients.s3 import s3_client
from rucket_platform.faults.disks import small_disk
from rucket_platform.reports.content import Band
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

_SETTINGS: Settings = {
    "server": {"workers": 1},
    "storage.lifecycle": {"day_s": 10, "interval_s": 5},
    "logging": {"log_requests": False},
}
_CLIENT_COUNT = 10
_LIVE_SHARE = 0.15
"""The share of the disks that the clients' keys would fill with three copies of each."""
_INLINE_SHARE = 0.03
"""The share of each node's disk that the inline objects take in the index."""
_INLINE_MEAN_BYTES = 4096
_BYTES_PER_OPERATION_MIN = 520_000
"""An operation of the clients writes about 580,000 bytes on average."""
_CAPACITY_S = 30.0
_SAMPLE_INTERVAL_S = 5.0
_PACED_SAMPLE_INTERVAL_S = 20.0
_MEMORY_INTERVAL_S = 2.0
_DOWN_S = 5.0
_STOP_TIMEOUT_S = 120.0
_DRAIN_TIMEOUT_S = 300.0
_QUIET_S = 10.0


def lengthened_s(duration_s: float, capacity_per_s: float, disks_bytes: int) -> float:
    """Give a slow machine up to three times as long, so that it can write enough bytes."""
    bytes_per_s = capacity_per_s / 2 * _BYTES_PER_OPERATION_MIN
    return min(max(duration_s, TURNOVER_MIN * disks_bytes / bytes_per_s), 3 * duration_s)


class Soak:
    """One soak test on a running cluster.

    Args:
        cores: The CPU limit of each node. A starting node has no limit.
        samples_path: A file that receives each sample at once, as a line of JSON.
    """

    def __init__(
        self,
        cluster: Rucket,
        nodes: Sequence[S3Client],
        disks: Sequence[Path],
        groups: Sequence[CpuGroup],
        cores: float | None,
        samples_path: Path | None = None,
    ) -> None:
        self._samples_path = samples_path
        self._cluster, self._nodes, self._disks = cluster, nodes, disks
        self._groups, self._cores = groups, cores
        # A restart would hide a leak, so one node runs from the start to the end.
        self._steady = (cluster.find(LEADER) + 1) % len(nodes)
        self._restarting: int | None = None
        self._lock = threading.Lock()
        self._stopped = threading.Event()

    def run(
        self,
        record: Record,
        duration_s: float,
        restart_count: int,
        seed: int,
        inline_writes: int,
        rate_per_s: float | None = None,
    ) -> None:
        """Apply a load for `duration_s`, and check every object.

        Args:
            rate_per_s: The operations per second. The default is half of the measured capacity.
        """
        self._create_buckets()
        live_bytes = record.disks_bytes * _LIVE_SHARE / 3
        key_count = max(2, round(live_bytes / MEAN_SIZE_BYTES / _CLIENT_COUNT / 2))
        inline_bytes = record.disks_bytes / len(self._nodes) * _INLINE_SHARE
        inline = InlineLoad(round(inline_bytes / _INLINE_MEAN_BYTES / _CLIENT_COUNT), inline_writes)
        clients = [Client(self._nodes, n, key_count, seed, inline) for n in range(_CLIENT_COUNT)]
        with ThreadPoolExecutor(_CLIENT_COUNT + 3) as threads, ExitStack() as stack:
            stack.callback(self._stopped.set)
            list(threads.map(Client.fill, clients))
            for group in self._groups:
                group.limit(self._cores)
            pause_s = _PACED_SAMPLE_INTERVAL_S if rate_per_s else _SAMPLE_INTERVAL_S
            if rate_per_s is None:
                record.capacity_per_s = self._measure_capacity(threads, clients)
                duration_s = lengthened_s(duration_s, record.capacity_per_s, record.disks_bytes)
                rate_per_s = record.capacity_per_s / 2
                log(f"The cluster serves {record.capacity_per_s:.1f} operations per second.")
            record.planned_count = round(rate_per_s * duration_s)
            log(f"The load will run for {duration_s / 60:.0f} minutes.")
            for client in clients:
                client.reset_totals()
            interval_s, began_s = _CLIENT_COUNT / rate_per_s, time.monotonic()
            work = [threads.submit(self._send, each, duration_s, interval_s) for each in clients]
            work.append(threads.submit(self._restart, record, began_s, duration_s, restart_count))
            work.append(threads.submit(self._watch_memory, record, began_s, duration_s))
            if isinstance(self._cluster, RucketOnPostgres):
                schedule = began_s, database.crash_times_s(duration_s, restart_count), self._stopped
                work.append(threads.submit(database.crash, self._cluster, record, *schedule))
            while not all(each.done() for each in work):
                self._sample(record, began_s)
                for each in filter(lambda each: each.done(), work):
                    each.result()
                time.sleep(pause_s)
            for each in work:
                each.result()
            log("The load has ended. Waiting for the background work, and checking all objects.")
            record.unfinished = wait_for_work(self._unfinished_work)
            self._check_listings(record, set().union(*threads.map(Client.read_all, clients)))
        for client in clients:
            record.checked_key_count += len(client.names)
            record.operation_count += client.totals.operation_count
            record.retry_count += client.totals.retry_count
            record.acknowledged_bytes += client.totals.acknowledged_bytes
            record.failures += client.totals.failures
            record.wrong_objects += client.totals.wrong_reads

    def _measure_capacity(self, threads: ThreadPoolExecutor, clients: Sequence[Client]) -> float:
        began_s = time.monotonic()
        list(threads.map(lambda client: self._send(client, _CAPACITY_S, 0), clients))
        count = sum(c.totals.operation_count - len(c.totals.failures) for c in clients)
        return max(count, 1) / (time.monotonic() - began_s)

    def _watch_memory(self, record: Record, began_s: float, duration_s: float) -> None:
        pid = self._cluster.servers[self._steady].pid
        while (at_s := time.monotonic() - began_s) < duration_s:
            size_mib = growth.anonymous_bytes(pid) / MIB
            record.memory.append((at_s, size_mib))
            self._write_sample(at_s, {"Anonymous memory (MiB)": round(size_mib, 2)})
            if self._stopped.wait(_MEMORY_INTERVAL_S):
                return
        if found := growth.levels(record.memory, duration_s):
            log(
                f"The anonymous memory of {self._cluster.names[self._steady]} was "
                f"{found[0]:.1f} MiB after half of the load, and {found[1]:.1f} MiB at its end."
            )

    def _write_sample(self, at_s: float, values: dict[str, float]) -> None:
        if self._samples_path is not None:
            with self._samples_path.open("a") as file:
                file.write(json.dumps({"at_s": round(at_s, 1), **values}) + "\n")

    def _create_buckets(self) -> None:
        s3 = self._nodes[0]
        for bucket in BUCKETS:
            s3.create_bucket(Bucket=bucket)
            if bucket != PLAIN:
                s3.put_bucket_versioning(
                    Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
                )
            s3.put_bucket_lifecycle_configuration(
                Bucket=bucket,
                LifecycleConfiguration={
                    "Rules": [
                        {
                            "Status": "Enabled",
                            "Filter": {"Prefix": EXPIRING},
                            "Expiration": {"Days": 1},
                        },
                        {
                            "Status": "Enabled",
                            "Filter": {"Prefix": "changing/"},
                            "Expiration": {"ExpiredObjectDeleteMarker": True},
                            "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
                            "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 6},
                        },
                    ]
                },
            )

    def _send(self, client: Client, duration_s: float, interval_s: float) -> None:
        """Keep to a fixed schedule, so that a slow cluster does not get less load."""
        due_s = time.monotonic()
        end_s = due_s + duration_s
        while max(due_s, now_s := time.monotonic()) < end_s:
            if self._stopped.wait(max(0, due_s - now_s)):
                return
            client.step()
            due_s += interval_s

    def _restart(self, record: Record, began_s: float, duration_s: float, count: int) -> None:
        """Restart nodes in turn, beginning with the leader. Half of the restarts are crashes."""
        node_count = len(self._nodes)
        numbers = cycle((self._steady - n) % node_count for n in range(1, node_count))
        for turn, number in zip(range(1, count + 1), numbers, strict=False):
            if self._stopped.wait(began_s + duration_s * turn / (count + 1) - time.monotonic()):
                return
            server, is_crash = self._cluster.servers[number], turn % 4 < 2
            with self._lock:
                self._restarting = number
            stopped_s = time.monotonic() - began_s
            if not is_crash and server.process is not None:
                server.process.terminate()
                server.process.wait(_STOP_TIMEOUT_S)
            server.kill()
            time.sleep(_DOWN_S)
            self._groups[number].limit(None)
            self._cluster.start(number)
            self._groups[number].limit(self._cores)
            self._restarting = None
            name = f"{'kill' if is_crash else 'stop'} {self._cluster.names[number]}"
            record.restarts.append(Band(name, stopped_s, time.monotonic() - began_s))
            log(f"Restart {turn} of {count} has finished ({name}).")

    def _sample(self, record: Record, began_s: float) -> None:
        highest: dict[limits.Gauge, float] = {}
        for number in range(len(self._nodes)):
            for gauge, value in self._read_node(number).items():
                highest[gauge] = max(value, highest.get(gauge, 0))
        with suppress(BotoCoreError, ClientError):  # The cluster may be electing a leader.
            now = datetime.now(UTC)
            pages = pages_of(
                self._nodes[self._steady], "list_objects_v2", Bucket=PLAIN, Prefix=EXPIRING
            )
            dates = (entry["LastModified"] for page in pages for entry in page.get("Contents", []))
            highest[limits.EXPIRY_DELAY] = (now - min(dates, default=now)).total_seconds()
        if isinstance(self._cluster, RucketOnPostgres):
            highest |= database.read_gauges(self._cluster)
        at_s = time.monotonic() - began_s
        record.samples.append((at_s, highest))
        self._write_sample(at_s, {gauge.title: round(value, 2) for gauge, value in highest.items()})

    def _read_node(self, number: int) -> dict[limits.Gauge, float]:
        metrics = self._cluster.metrics(number)
        with self._lock:
            if number == self._restarting:
                return {}
            server = self._cluster.servers[number]
            if server.process is None or server.process.poll() is not None:
                raise EndpointError(
                    f"{self._cluster.names[number]} exited by itself. Its log ends with:\n"
                    f"{server.log_tail()}"
                )
            return dict(limits.read_node(server.pid, self._disks[number], metrics))

    def _unfinished_work(self) -> list[str]:
        try:
            return self._find_unfinished_work()
        except (BotoCoreError, ClientError) as error:
            return [f"A listing failed: {error}"]

    def _find_unfinished_work(self) -> list[str]:
        s3, found = self._nodes[self._steady], []
        if next(keys_of(s3, Bucket=PLAIN, Prefix=EXPIRING), None):
            found.append("Expired objects remain.")
        for bucket in BUCKETS:
            uploads = pages_of(s3, "list_multipart_uploads", Bucket=bucket)
            if any(page.get("Uploads") for page in uploads):
                found.append(f"Abandoned uploads remain in {bucket}.")
            if any(
                page.get("DeleteMarkers")
                or not all(v["IsLatest"] for v in page.get("Versions", []))
                for page in pages_of(s3, "list_object_versions", Bucket=bucket)
            ):
                found.append(f"Noncurrent versions or delete markers remain in {bucket}.")
        readings = [self._read_node(number) for number in range(len(self._nodes))]
        if isinstance(self._cluster, RucketOnPostgres):
            readings = database.share_garbage(readings)
        for name, values in zip(self._cluster.names, readings, strict=True):
            found += (
                f"{gauge.title} on {name}: {values.get(gauge, 'unknown')}"
                for gauge in (limits.GARBAGE, limits.MISSING)
                if values.get(gauge) != 0
            )
        return found

    def _check_listings(self, record: Record, existing: set[Name]) -> None:
        for node, s3 in zip(self._cluster.names, self._nodes, strict=True):
            listed = {
                (bucket, key)
                for bucket in BUCKETS
                for key in keys_of(s3, Bucket=bucket)
                if not key.startswith(EXPIRING)
            }
            record.wrong_objects += (
                f"The listing of {node} and a GET disagree about {bucket}/{key}"
                for bucket, key in sorted(listed ^ existing)
            )


@contextmanager
def soak_cluster(
    folder: Path,
    node_count: int,
    disk_bytes: int,
    cores: float | None,
    program: Path | None,
    postgres: Path | None,
    cache_percent: int | None = None,
    samples_path: Path | None = None,
) -> Iterator[Soak]:
    """Start a cluster in which each node has its own small disk and CPU limit. Requires root."""
    with ExitStack() as stack:
        disks = [stack.enter_context(small_disk(disk_bytes)).directory for _ in range(node_count)]
        groups = stack.enter_context(cpu_groups(node_count))
        prefixes = [group.command_prefix for group in groups]
        create = partial(RucketOnPostgres, postgres=postgres) if postgres else Rucket
        caches = {} if cache_percent is None else {"cache_percent": cache_percent}
        settings = {**_SETTINGS, "server": {**_SETTINGS["server"], **caches}}
        cluster = create(folder, node_count, program=program, settings=settings, prefixes=prefixes)
        for server, disk in zip(cluster.servers, disks, strict=True):
            (server.home / "data").symlink_to(disk)
        stack.enter_context(cluster)
        nodes = []
        for node in map(cluster.endpoint.node, range(node_count)):
            connection = Connection(node.url, node.region, node.access_key, node.secret_key)
            nodes.append(stack.enter_context(closing(s3_client(connection, attempt_count_max=0))))
        yield Soak(cluster, nodes, disks, groups, cores, samples_path)


def wait_for_work(
    read: Callable[[], list[str]], timeout_s: float = _DRAIN_TIMEOUT_S, quiet_s: float = _QUIET_S
) -> list[str]:
    """Return the work that remains at the timeout, or nothing once none appears for `quiet_s`.

    Gauges lag behind, so the garbage of the last expiration can follow an empty reading.
    """
    unfinished: list[str] = []

    def has_work() -> bool:
        unfinished[:] = read()
        return bool(unfinished)

    def is_finished() -> bool:
        return not (has_work() or poll(has_work, timeout_s=quiet_s, pause_s_max=2.0))

    poll(is_finished, timeout_s=timeout_s, pause_s_max=2.0)
    return unfinished
