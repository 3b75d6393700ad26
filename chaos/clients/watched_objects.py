"""Test objects whose redundancy is monitored while the cluster changes.

The objects are written before the change, sampled during the change and read afterwards.
"""

from __future__ import annotations

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from chaos.clients.bodies import body_of
from chaos.clients.redundancy import (
    TrackedObject,
    describe,
    has_surplus,
    is_complete,
    is_erasure_coded,
)
from chaos.clients.workload import connect
from chaos.errors import ChaosError
from chaos.system.fragment_files import FragmentFiles
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from mypy_boto3_s3.client import S3Client

    from chaos.scenario import Rebalance
    from chaos.system.changing_cluster import ChangingCluster
    from rucket_platform.clients.admin import AdminClient, BlobLocation

LARGE_BYTES = 1024 * 1024
"""Objects of at least this size are erasure-coded in clusters of four or more nodes."""

SAMPLE_COUNT_MIN = 2
"""The minimum number of times that each object must be sampled under load."""

_LARGE_SIZES_BYTES = (LARGE_BYTES, LARGE_BYTES, LARGE_BYTES + 300_001)
_REPLICATED_BYTES = 50_000
_REPLICATED_COUNT = 16
_THREAD_COUNT = 3
_WRITE_ROUNDS = 3
_CONFIRMATIONS = 2
_SAMPLE_PAUSE_S = 0.05
_SCAN_PAUSE_S = 2.0
_MOVE_TIMEOUT_S = 120.0
_REPAIR_TIMEOUT_S = 60.0
_CLEANUP_TIMEOUT_S = 90.0


@dataclass(slots=True)
class Observations:
    """The data collected while monitoring the watched objects.

    Attributes:
        sizes_bytes: The size of each watched object, by key.
        sample_counts: How often each object was sampled under load, by key.
        drops: For each object whose redundancy decreased, the lowest number of spare fragments or
            replicas, and the object's location at that time.
        incomplete: The objects that were not fully redundant at the end, and their locations.
        unreadable: The objects that could not be read back, and why.
    """

    sizes_bytes: dict[str, int]
    objects: dict[str, TrackedObject] = field(default_factory=dict)
    sample_counts: dict[str, int] = field(default_factory=dict)
    drops: dict[str, tuple[int, str]] = field(default_factory=dict)
    incomplete: dict[str, str] = field(default_factory=dict)
    unreadable: dict[str, str] = field(default_factory=dict)


class WatchedObjects:
    """Large and small test objects whose redundancy is monitored.

    The workload never accesses them.
    """

    def __init__(self, cluster: ChangingCluster, bucket: str, rebalance: Rebalance) -> None:
        self._cluster = cluster
        self._bucket = bucket
        self._awaits_cleanup = rebalance.awaits_cleanup
        self._request_counter = itertools.count()
        self._complete_at_s: dict[str, float] = {}
        self._in_use_at_s: dict[str, float] = {}
        large = zip(range(rebalance.object_count), itertools.cycle(_LARGE_SIZES_BYTES))
        self.observations = Observations(
            {f"watched/large-{number}": size_bytes for number, size_bytes in large}
            | {f"watched/small-{number}": _REPLICATED_BYTES for number in range(_REPLICATED_COUNT)}
        )

    def write(self) -> None:
        """Write the objects, and wait until all are fully redundant.

        A busy cluster may store a large object as replicas instead of erasure-coding it. In that
        case, the object is written again.

        Raises:
            ChaosError: A write failed, or the objects did not become fully redundant.
        """
        sizes_bytes, clients = self.observations.sizes_bytes, self._clients()
        keys = list(sizes_bytes)
        for _ in range(_WRITE_ROUNDS):
            with ThreadPoolExecutor(_THREAD_COUNT) as threads:
                list(threads.map(self._put, keys, itertools.cycle(clients)))
            located, incomplete = self._await_complete(keys)
            if incomplete or len(located) < len(keys):
                raise ChaosError(
                    f"The objects were not fully redundant before the scenario began: {incomplete}"
                )
            self.observations.objects |= {key: TrackedObject(blob) for key, blob in located.items()}
            keys = [
                key
                for key in keys
                if sizes_bytes[key] >= LARGE_BYTES and not is_erasure_coded(located[key])
            ]

    @contextmanager
    def sampling(self) -> Iterator[None]:
        """Sample the objects and watch their files for as long as the context is open.

        Replicas are packed into segments, and only samples can show their loss. The replicated
        objects therefore have a sampler of their own.
        """
        stopping, objects = threading.Event(), self.observations.objects
        coded = {key: it.first for key, it in objects.items() if is_erasure_coded(it.first)}
        groups = [list(coded)[first::_THREAD_COUNT] for first in range(_THREAD_COUNT)]
        groups.append([key for key in objects if key not in coded])
        files = FragmentFiles(self._cluster.directories(), {it.blob_id for it in coded.values()})

        def scan() -> None:
            while not stopping.wait(_SCAN_PAUSE_S):
                files.scan()

        def run(keys: list[str]) -> None:
            for key in itertools.cycle(keys):
                if stopping.wait(_SAMPLE_PAUSE_S):
                    return
                self.sample(key)

        with (
            closing(files),
            ThreadPoolExecutor(len(groups) + 1, thread_name_prefix="chaos-sampler") as threads,
        ):
            files.scan()
            samplers = [threads.submit(scan), *(threads.submit(run, keys) for keys in groups)]
            try:
                yield
            finally:
                stopping.set()
            for sampler in samplers:
                sampler.result()
            files.scan()
            for key, blob in coded.items():
                self._check_files(key, blob, files)

    def _check_files(self, key: str, blob: BlobLocation, files: FragmentFiles) -> None:
        """Record a loss of fragments, unless the object may have been re-encoded by then."""
        fragment_count = sum(map(int, blob.layout.split("+")))
        if files.file_count(blob.blob_id) < fragment_count:
            raise ChaosError(f"The fragments of {key} were not found on the nodes' disks.")
        gap = files.first_gap(blob.blob_id, fragment_count)
        if gap is not None and gap.started_s < self._in_use_at_s.get(blob.blob_id, 0):
            spare_count = self.observations.objects[key].target_spare_count - gap.missing_count
            where = f"the disks lacked fragments for {gap.ended_s - gap.started_s:.2f} s"
            self.observations.drops.setdefault(key, (spare_count, where))

    def sample(self, key: str) -> None:
        """Look up where an object is stored, and record any decrease in its redundancy.

        The server queries the nodes one by one, so a response can miss a fragment that moves at
        that moment. A decrease therefore counts only if further responses confirm it.
        """
        tracked, started_s = self.observations.objects[key], time.monotonic()
        down: set[str] = set()
        wall_s = time.time()
        try:
            admin = self._next_admin()
            (blob,) = admin.locate(self._bucket, key)
            for _ in range(_CONFIRMATIONS):
                if tracked.spare_count(blob, down) >= tracked.target_spare_count:
                    break
                admin = self._next_admin()
                # A response omits an unresponsive node that holds a surplus fragment.
                down |= _down_nodes(admin)
                (blob,) = admin.locate(self._bucket, key)
                down |= _down_nodes(admin)
        except AdminApiError, ServerUnreachable:
            return  # The node is restarting. A verdict fails if too few samples succeed.
        spare_count = tracked.spare_count(blob, down)
        lowest, _ = self.observations.drops.get(key, (tracked.target_spare_count, ""))
        if spare_count < lowest:
            self.observations.drops[key] = (spare_count, describe(blob))
        tracked.record(blob, down)
        self._in_use_at_s[blob.blob_id] = wall_s
        self.observations.sample_counts[key] = self.observations.sample_counts.get(key, 0) + 1
        if is_complete(blob) or spare_count < 0:  # Do not wait for a lost object.
            self._complete_at_s[key] = started_s

    def await_moves(self) -> None:
        """Wait until data has moved and every object is fully redundant again.

        Call this method inside the `sampling` context.
        """
        objects = self.observations.objects
        # A timeout is not an error here, because the verdicts report any incomplete objects.
        if not poll(
            lambda: any(tracked.has_moved for tracked in objects.values()),
            timeout_s=_REPAIR_TIMEOUT_S,
        ):
            return
        since_s = time.monotonic()
        are_redundant = poll(
            lambda: all(
                self._complete_at_s.get(key, 0) > since_s
                and self.observations.sample_counts[key] >= SAMPLE_COUNT_MIN
                for key in objects
            ),
            timeout_s=_MOVE_TIMEOUT_S,
        )
        if are_redundant and self._awaits_cleanup and not self.observations.drops:
            poll(
                lambda: not any(has_surplus(tracked.last) for tracked in objects.values()),
                timeout_s=_CLEANUP_TIMEOUT_S,
            )

    def check_at_end(self, load_keys: Iterable[str]) -> None:
        """Check the redundancy of all objects, and read the watched objects back."""
        keys = list(self.observations.objects)
        _, self.observations.incomplete = self._await_complete([*keys, *load_keys])
        with ThreadPoolExecutor(_THREAD_COUNT) as threads:
            problems = list(threads.map(self._read, keys, itertools.cycle(self._clients())))
        self.observations.unreadable = {
            key: reason for key, reason in zip(keys, problems, strict=True) if reason
        }

    def _await_complete(
        self, keys: Iterable[str]
    ) -> tuple[dict[str, BlobLocation], dict[str, str]]:
        """Wait until the objects are fully redundant, or until the timeout expires.

        Returns the locations of the fully redundant objects, and descriptions of the remaining
        objects.
        """
        located: dict[str, BlobLocation] = {}
        incomplete = dict.fromkeys(keys, "not located")

        def are_complete() -> bool:
            for key in list(incomplete):
                try:
                    blobs = self._next_admin().locate(self._bucket, key)
                except (AdminApiError, ServerUnreachable) as error:
                    is_deleted = (
                        isinstance(error, AdminApiError) and error.status == HTTPStatus.NOT_FOUND
                    )
                    incomplete[key] = str(error)
                    if (
                        is_deleted and key not in self.observations.sizes_bytes
                    ):  # The load has deleted it.
                        del incomplete[key]
                    continue
                incomplete[key] = "; ".join(map(describe, blobs))
                if all(map(is_complete, blobs)):
                    del incomplete[key]
                    located.update((key, blob) for blob in blobs)
            return not incomplete

        poll(are_complete, timeout_s=_REPAIR_TIMEOUT_S)
        return located, incomplete

    def _next_admin(self) -> AdminClient:
        admins = self._cluster.admins()
        return admins[next(self._request_counter) % len(admins)]

    def _clients(self) -> list[S3Client]:
        return [
            connect(target.connection(), target.endpoint, has_retries=True)
            for target in self._cluster.targets
        ]

    def _put(self, key: str, client: S3Client) -> None:
        body = body_of(key, self.observations.sizes_bytes[key])
        try:
            client.put_object(Bucket=self._bucket, Key=key, Body=body)
        except (ClientError, BotoCoreError) as error:
            raise ChaosError(f"Writing {key} failed before the scenario began: {error}") from error

    def _read(self, key: str, client: S3Client) -> str:
        """Read and verify an object. Return an error message, or an empty string on success."""
        try:
            body = client.get_object(Bucket=self._bucket, Key=key)["Body"].read()
        except (ClientError, BotoCoreError) as error:
            return str(error)
        return (
            ""
            if body == body_of(key, self.observations.sizes_bytes[key])
            else "the downloaded data differs from the uploaded data"
        )


def _down_nodes(admin: AdminClient) -> set[str]:
    return {name for name, health in admin.node_health().items() if health == "failed"}
