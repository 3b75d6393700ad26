"""Builds the replicated log of a cluster node from its settings."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, override

from msgspec.structs import replace

from rucket.daemon.membership.identity import identity_of
from rucket.model.encoding.bind_address import parse_bind_address
from rucket.model.rotating_key import rotating_key
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.store.sync_strategy import SyncMode, SyncStrategy
from rucket.store.wal.wal import Wal

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.cluster.log.replicated_log import ReplicatedLog
    from rucket.cluster.log.snapshot_install import SnapshotPaths
    from rucket.config.tables.cluster import ClusterSettings
    from rucket.daemon.membership.cluster_nodes import KnownCluster
    from rucket.datadir.data_directory import DataDirectory
    from rucket.net.cluster.member_sockets import Address, MemberSockets
    from rucket.ports.clock import Clock
    from rucket.ports.cluster import ClusterView, Membership
    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.store.read_lease import ReadLease

SYNC_ON_REQUEST = SyncStrategy(SyncMode.NEVER)
"""A cluster node syncs its WAL only on request, because the Raft log already holds the commands."""


def addresses_of(cluster: ClusterSettings) -> dict[str, Address]:
    """Returns the addresses of the configured nodes."""
    return {name: _address(str(address)) for name, address in cluster.members.items()}


def connect_members(
    cluster: ClusterSettings, addresses: dict[str, Address], clock: Clock, directory: DataDirectory
) -> MemberSockets:
    """Builds the transport that connects this node to the nodes at `addresses`.

    `directory` must already be initialized, because it determines the cluster version that this
    node announces.
    """
    from rucket.net.cluster.member_sockets import MemberSockets
    from rucket.net.cluster.refused_connections import Refusal
    from rucket.observe.metrics.cluster_metrics import RefusedConnectionMetrics

    bind = cluster.bind_address
    return MemberSockets(
        identity_of(cluster, clock),
        addresses,
        (bind.host, bind.port),
        RefusedConnectionMetrics(Refusal),
        feature_level=directory.read_identity().announced_version,
    )


def shared_sealing_key(cluster: ClusterSettings) -> bytes | None:
    """Returns the cluster-wide key that encrypts secrets at rest, or None on a standalone
    server.
    """
    if cluster.secret is None:
        return None
    return rotating_key(cluster.derive_keys("sealing"))


@dataclass(frozen=True, slots=True)
class MemberParts:
    """What a node process knows about its peers.

    Attributes:
        versions: the cluster version that each peer announced in its last handshake.
        newest_versions: the newest cluster version that each peer supports.
        addresses: the addresses of all nodes that this node communicates with.
    """

    versions: Mapping[str, int]
    newest_versions: Mapping[str, int]
    log: Membership
    addresses: dict[str, Address]

    def update(self, cluster: KnownCluster) -> None:
        """Updates the node list of the running log."""
        known = {node.name: _address(node.address) for node in cluster.nodes}
        if known != self.addresses:
            self.addresses.clear()
            self.addresses.update(known)
        self.log.set_nodes(cluster.nodes)

    def view(self) -> ClusterView:
        """Returns this node's cluster view, including the newest version that each node
        supports.
        """
        view = self.log.view()
        known = {**self.newest_versions, view.node: NEWEST_CLUSTER_VERSION}
        members = [
            replace(member, newest_version=known.get(member.name, 0)) for member in view.members
        ]
        return replace(view, members=tuple(members))


@dataclass(frozen=True, slots=True)
class ReplicatedLogParts(MemberParts):
    """The replicated log and the state needed to open it."""

    log: ReplicatedLog
    paths: SnapshotPaths

    @override
    def update(self, cluster: KnownCluster) -> None:
        MemberParts.update(self, cluster)  # A dataclass with slots cannot use a bare `super()`.
        self.log.set_unsuitable_leaders(cluster.with_wrong_keys)


def build_member_log(
    cluster: ClusterSettings,
    directory: DataDirectory,
    commands: Wal,
    disk: Disk,
    tasks: Tasks,
    clock: Clock,
    random: Random,
    lease: ReadLease,
    first_undelivered: Callable[[], int | None],
    release_reserve: Callable[[], bool],
    report_shortage: Callable[[], None],
    timestamp_clock: Clock | None = None,
    before_apply: Callable[[int], None] = lambda _: None,
) -> ReplicatedLogParts:
    """Builds the replicated log without opening it. `commands` must use the `SYNC_ON_REQUEST`
    strategy.
    """
    from rucket.cluster.consensus.engine import patch_engine
    from rucket.cluster.log.replicated_log import ReplicatedLog, ReplicatedLogPorts
    from rucket.cluster.log.snapshot_install import SnapshotPaths

    patch_engine(clock.monotonic_s, lambda: random.uniform(0, 1))
    addresses = addresses_of(cluster)
    sockets = connect_members(cluster, addresses, clock, directory)
    paths = SnapshotPaths(directory.incoming_snapshot, directory.checkpoints, directory.log)

    def create_raft_log() -> Wal:
        return Wal(
            disk,
            directory.raft_log,
            tasks,
            clock,
            random,
            free_space=release_reserve,
            report_shortage=report_shortage,
        )

    ports = ReplicatedLogPorts(
        disk,
        paths,
        commands,
        directory.raft_log,
        create_raft_log,
        sockets,
        tasks,
        clock,
        random,
        first_undelivered,
        timestamp_clock,
        before_apply,
    )
    log = ReplicatedLog(cluster.node_id, cluster.members, ports, lease=lease)
    levels, newest = sockets.feature_levels, sockets.newest_versions
    return ReplicatedLogParts(levels, newest, log, addresses, paths)


def _address(text: str) -> Address:
    address = parse_bind_address(text)
    return address.host, address.port
