"""Implements the `Monitoring` port using files written by each node's maintenance process."""

from __future__ import annotations

import posixpath
import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.datadir.run_files import RunFile, repair_work_file
from rucket.disk.os_disk import OsDisk
from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import DeviceError
from rucket.model.records import UNDECODABLE
from rucket.model.stack_names import NO_STACK, StackNames
from rucket.observe.metrics.metric_directory import DIRECTORY
from rucket.observe.metrics.metric_memory import process_metrics
from rucket.ports.monitoring import RANGES, BucketSize, Monitoring, NodeStatus, Sample
from rucket.store.time_series.bucket_size_files import BucketSizeFiles
from rucket.store.time_series.sample_files import SampleFiles

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.cluster.members import Members
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.clock import Clock


STATUS_INTERVAL_S: Final = 10.0


class MonitoringFiles:
    """The monitoring data of this node.

    Attributes:
        run_directory: holds temporary files. They are deleted at startup.
    """

    def __init__(self, directory: DataDirectory, clock: Clock) -> None:
        history = posixpath.join(directory.root, "state", "history")
        self._clock = clock
        self._directory = directory
        self._report = repair_work_file(directory)
        self.run_directory = posixpath.join(directory.root, DIRECTORY)
        self.status = RunFile(f"{self.run_directory}/status.json", NodeStatus, NodeStatus())
        self.samples = SampleFiles(OsDisk(), history)
        self.bucket_sizes = BucketSizeFiles(OsDisk(), posixpath.join(history, "buckets"))

    def failed_kms_keys(self) -> tuple[str, ...]:
        """Returns the KMS keys that have failed on an object since the start. This call blocks."""
        return self._kms_failures().read()

    def note_kms_failure(self, key_name: str) -> None:
        """Adds a key to `failed_kms_keys`. This call blocks.

        If two processes write at once, the next failure restores the name that was lost.
        """
        if key_name not in (names := self.failed_kms_keys()):
            with suppress(FileExistsError):
                self._kms_failures().write((*names, key_name))

    def _kms_failures(self) -> RunFile[tuple[str, ...]]:
        # A reused instance would skip a write that another process has overwritten since.
        return RunFile(f"{self.run_directory}/kms-failures.json", tuple[str, ...], ())

    def respond(self, query: str) -> bytes:
        """Returns the JSON response to a `ClusterMonitoring` query. This call blocks.

        Raises:
            FileNotFoundError: this release does not know the query.
            DeviceError: a file cannot be read.
        """
        if query != "latencies":  # The monitor updates the history before the status.
            self.status.await_refresh(STATUS_INTERVAL_S)
        match query.split("/"):
            case ["status"]:
                status = self.status.read()
                if status.sampled_ms:
                    age_ms = max(0, self._clock.wall_ms() - status.sampled_ms)
                    status = msgspec.structs.replace(status, age_ms=age_ms)
                if status.secret_ids[1:] and self._directory.needs_other_sealing_keys():
                    status = msgspec.structs.replace(status, needs_other_secrets=True)
                report = self._report.read()
                status = msgspec.structs.replace(status, gaps=report.gaps)
                if report.work.missing_blobs or report.progress.remaining_bytes:
                    status = msgspec.structs.replace(status, repair=report.known_progress)
                elif report.awaits_first_count:
                    status = msgspec.structs.replace(status, awaits_first_count=True)
                return msgspec.json.encode(status)
            case ["latencies"]:
                return msgspec.json.encode(process_metrics().latencies())
            case ["samples", range_name] if range_name in RANGES:
                return msgspec.json.encode(self.samples.read(range_name))
            case ["buckets", digits] if re.fullmatch(r"[0-9]{1,20}", digits):
                return msgspec.json.encode(self.bucket_sizes.read(int(digits)))
            case _:
                raise FileNotFoundError(query)


class ClusterMonitoring(Monitoring):
    """Reads this node's files, and requests the same data from its peers.

    Args:
        members: the peer nodes, or None on a standalone server.
    """

    def __init__(
        self,
        node: str,
        files: MonitoringFiles,
        members: Members | None,
        names: StackNames = NO_STACK,
    ) -> None:
        self._names = names
        self._node = node
        self._files = files
        self._members = members

    @property
    @override
    def names(self) -> StackNames:
        return self._names

    @override
    def nodes(self) -> Sequence[str]:
        peers = () if self._members is None else self._members.peers
        return [self._node, *(each.name for each in peers)]

    @override
    def status(self, node: str) -> NodeStatus:
        return self._query(node, "status", NodeStatus)

    @override
    def samples(self, node: str, range_name: str) -> Sequence[Sample]:
        return self._query(node, f"samples/{range_name}", list[Sample])

    @override
    def bucket_sizes(self, node: str, bucket_id: int) -> Sequence[BucketSize]:
        return self._query(node, f"buckets/{bucket_id}", list[BucketSize])

    def latencies(self, node: str) -> Sequence[int]:
        """See `rucket.jobs.pacing.governor.ClientLatencies.latencies`."""
        return self._query(node, "latencies", list[int])

    def _query[T](self, node: str, query: str, kind: type[T]) -> T:
        response: bytes | None
        if node == self._node:
            response = self._files.respond(query)
        elif self._members is not None and (peers := self._members.peers_named([node])):
            response = peers[0].monitoring(query)
        else:
            raise DeviceError(f"node {node} is not in the cluster")
        if response is None:
            raise DeviceError(f"node {node} does not support the monitoring query {query}")
        try:
            return json_decoder(kind).decode(response)
        except UNDECODABLE as error:
            raise DeviceError(f"node {node} sent invalid monitoring data: {error}") from error
