"""Runs a local benchmark cluster whose nodes can be killed, frozen and removed."""

import re
import signal
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import httpx
from psutil import NoSuchProcess

from loadtests.bench.endpoints import Endpoint
from loadtests.bench.http_load import LoadError
from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import AdminApiError, ServerUnreachable, TargetError, WaitTimeout
from rucket_platform.faults.processes import Role, kill_group
from rucket_platform.faults.processes import processes_with_role as processes_of
from rucket_platform.targets.local_cluster import (
    NodeLocation,
    combined_target,
    fetch_members,
    local_cluster,
)
from rucket_platform.targets.local_server import LocalServers
from rucket_platform.topology import SettingValue
from rucket_platform.wait import poll

LEADER = "leader"
FOLLOWER = "follower"
UNREACHABLE = "unreachable"
FAILED = "failed"
CAUGHT_UP_TIMEOUT_S = 600.0
FAILED_TIMEOUT_S = 120.0
METRICS_TIMEOUT_S = 5.0
SLOW_METRICS_TIMEOUT_S = 60.0  # Allows for a node with a small share of a core.
BATCH_ENTRIES = "rucket_wal_batch_entries"
FETCHED = "rucket_repair_fetched_bytes_total"
MISSING = "rucket_repair_missing_blobs"


class RepairTotals(NamedTuple):
    """Repair metrics, summed over a set of nodes.

    Attributes:
        fetched_bytes: The bytes fetched from other nodes so far.
        missing_count: The number of replicas and fragments that are known to be missing.
    """

    fetched_bytes: int
    missing_count: int


class WalTotals(NamedTuple):
    """The total numbers of commands and batches written to a node's write-ahead log."""

    command_count: float
    batch_count: float

    def batch_size_since(self, earlier: "WalTotals") -> float:
        """Return the mean batch size since an earlier measurement, or 1 if nothing was written."""
        batch_count = self.batch_count - earlier.batch_count
        return (self.command_count - earlier.command_count) / batch_count if batch_count else 1.0


class BenchCluster:
    """Controls the nodes of a running cluster."""

    def __init__(self, cluster: LocalServers) -> None:
        self._cluster = cluster
        self.targets = list(cluster.start())

    def endpoint(self) -> Endpoint:
        """Return an endpoint that spreads connections over all nodes."""
        joint = combined_target(self.targets)
        account = joint.accounts[0]
        first, *other_ports = [server.plan.settings.port for server in self._cluster.servers]
        host = self._cluster.servers[0].plan.settings.bind
        return Endpoint(
            f"{len(self.targets)} nodes",
            host,
            first,
            account.access_key_id,
            account.secret_access_key,
            joint.s3_region,
            tuple(other_ports),
        )

    def pids(self) -> list[int]:
        """Return the process ID of each node's supervisor."""
        return [pid for target in self.targets for pid in target.pids]

    def peers(self, number: int) -> tuple[int, ...]:
        """Return the numbers of all nodes except `number`."""
        return tuple(other for other in range(len(self.targets)) if other != number)

    def find(self, role: str) -> int:
        """Return the number of the first node with the given role."""
        records = fetch_members(self.targets)
        return next(number for number, record in enumerate(records) if record.role == role)

    def kill(self, number: int) -> None:
        """Kill all processes of a node at once."""
        kill_group(self.targets[number].pids[0])

    def freeze(self, number: int) -> None:
        """Freeze a node so that its connections hang, as if its machine had disappeared."""
        for process in processes_of(self.targets[number].pids[0], Role.GROUP):
            try:
                process.send_signal(signal.SIGSTOP)
            except NoSuchProcess:
                continue

    def lose_data(self, number: int) -> None:
        """Delete all data on a stopped node."""
        self._cluster.servers[number].lose_data()

    def start(self, number: int) -> None:
        """Start a node and wait until it is ready."""
        self.targets[number] = self._cluster.servers[number].start()

    def remove(self, number: int) -> None:
        """Remove a node from the cluster as permanently lost."""
        name = self._cluster.servers[number].plan.name
        queried = self.targets[self.peers(number)[0]]
        AdminClient(queried.connection()).remove_node(name, is_lost=True)

    def await_failed(self, number: int) -> None:
        """Wait until a peer reports the node as failed, as shown by `list-nodes`."""
        name = self._cluster.servers[number].plan.name
        admin = AdminClient(self.targets[self.peers(number)[0]].connection())

        def has_failed() -> bool:
            try:
                return admin.node_health().get(name) == FAILED
            except (AdminApiError, ServerUnreachable):
                return False

        if not poll(has_failed, timeout_s=FAILED_TIMEOUT_S):
            raise WaitTimeout(
                f"the cluster did not detect the failure of {name} within {FAILED_TIMEOUT_S:g} s"
            )

    def await_caught_up(self) -> None:
        """Wait until all nodes are reachable and up to date."""

        def are_caught_up() -> bool:
            try:
                records = fetch_members(self.targets)
            except TargetError:
                return False
            return all(
                record.role != UNREACHABLE and not record.behind_entries for record in records
            )

        if not poll(are_caught_up, timeout_s=CAUGHT_UP_TIMEOUT_S):
            raise WaitTimeout(
                f"some nodes are still unreachable or lagging after {CAUGHT_UP_TIMEOUT_S:g} s"
            )

    def wal_totals(self, number: int) -> WalTotals:
        """Return how many commands and batches a node has written to its write-ahead log.

        Raises:
            LoadError: The node's metrics could not be read.
        """
        url = self.targets[number].metrics[0]
        try:
            return parse_wal_totals(
                httpx.get(url, timeout=SLOW_METRICS_TIMEOUT_S, trust_env=False).text
            )
        except httpx.HTTPError as error:
            raise LoadError(f"cannot read {url}: {error}") from error

    def repair_totals(self, numbers: Sequence[int]) -> RepairTotals | None:
        """Return the sum of the nodes' repair metrics, or None if any node has no metrics yet."""
        found = []
        for number in numbers:
            try:
                url = self.targets[number].metrics[0]
                text = httpx.get(url, timeout=METRICS_TIMEOUT_S, trust_env=False).text
            except httpx.HTTPError:
                return None
            totals = parse_repair_totals(text)
            if totals is None:
                return None
            found.append(totals)
        return RepairTotals(*map(sum, zip(*found, strict=True)))


def parse_wal_totals(metrics: str) -> WalTotals:
    """Parse the write-ahead log counters from a node's metrics."""
    commands, batches = (
        re.findall(rf"^{BATCH_ENTRIES}_{part}(?:{{[^}}]*}})? (\S+)$", metrics, re.MULTILINE)
        for part in ("sum", "count")
    )
    return WalTotals(sum(map(float, commands)), sum(map(float, batches)))


def parse_repair_totals(metrics: str) -> RepairTotals | None:
    """Parse a node's repair metrics. Returns None before the node's first repair scan."""
    found = [
        re.search(rf"^{name}(?:{{[^}}]*}})? (\S+)$", metrics, re.MULTILINE)
        for name in (FETCHED, MISSING)
    ]
    if found[0] is None or found[1] is None:
        return None
    return RepairTotals(int(float(found[0][1])), int(float(found[1][1])))


@contextmanager
def running_cluster(
    member_count: int,
    data_dir: Path | None,
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    command_prefixes: Sequence[tuple[str, ...]] = (),
) -> Iterator[BenchCluster]:
    """Start a new cluster, and delete the cluster and its data on exit.

    Args:
        member_count: The number of nodes.
        data_dir: The parent directory for all nodes. Defaults to the temporary directory.
        settings: Sections for each node's `rucket.toml`.
        command_prefixes: A wrapper command for each node.
    """
    with tempfile.TemporaryDirectory(prefix="rucket-cluster-", dir=data_dir) as name:
        prefixes = command_prefixes or [()] * member_count
        locations = [
            NodeLocation(Path(name) / f"node-{number}", prefix)
            for number, prefix in enumerate(prefixes, 1)
        ]
        with local_cluster(locations, settings) as cluster:
            yield BenchCluster(cluster)
