"""The catalogue of chaos scenarios. Times are in seconds from the start of each scenario."""

from __future__ import annotations

from dataclasses import replace

from chaos.faults.cluster_changes import Grow, SwitchPlacement
from chaos.faults.group_faults import Direction, Isolate, NodeFault, PeerLatency, RemoveNode, Split
from chaos.faults.host_faults import BreakHost
from chaos.faults.pod_faults import BreakPod
from chaos.faults.random_plan import generate_plan
from chaos.faults.server_faults import (
    ClockJump,
    CpuLimit,
    DamageLog,
    DiskFull,
    DiskReadOnly,
    DiskSlow,
    KillAll,
    KillOne,
    LoseDisk,
    NetworkFault,
    Pause,
    PullDevice,
    RestoreSnapshot,
    Unreachable,
)
from chaos.scenario import (
    Hypothesis,
    Load,
    Move,
    PlannedFault,
    Rebalance,
    RegionMode,
    Requirement,
    Scenario,
)
from chaos.system.group import MemberSelector, NodeRole
from rucket_platform.faults.hosts import HostFault
from rucket_platform.faults.pods import PodFault
from rucket_platform.faults.processes import Role
from rucket_platform.faults.toxiproxy import Toxic

_ALWAYS_AVAILABLE = Hypothesis(fault_success_share_min=0.99)
_NEEDS_LOCAL_SERVER = frozenset({Requirement.OWN_SERVER})
_SMALL_BODIES = Load(sizes_bytes=(100, 9_000, 60_000))
_VERSIONED = Load(sizes_bytes=(100, 9_000, 60_000), is_versioned=True)
_EXPECTS_FAILURES = Hypothesis(fault_failure_count_min=20)
_READERS = 3
_READ_SUCCESS_SHARE_MIN = 0.95
_RECOVERY_MAX_S = 30.0
"""The recovery timeout, which allows for a disk repair and a server start on a busy machine."""
_NEEDS_CLUSTER = frozenset({Requirement.CLUSTER})
_KEEPS_SERVING = Hypothesis(fault_success_share_min=0.7, recovery_s_max=_RECOVERY_MAX_S)
"""Thresholds that tolerate some failed requests while clients fail over from a dead node."""
_NEEDS_DEVICES = _NEEDS_CLUSTER | {Requirement.DEVICE_DISK}
_KEEPS_REPLICAS = {"cluster": {"fragments_per": "node"}}
"""With replicas, the final check proves that a node has all of its blobs again."""
_OUTLASTS_DEVICE = replace(_KEEPS_SERVING, fault_success_share_min=0.95)
_NEEDS_REGIONS = frozenset({Requirement.DEPLOYMENT})
_METADATA_LOAD = Load(
    client_count=4, key_count=4, sizes_bytes=(100, 9_000, 60_000), has_metadata=True
)
# A conditional write gets 503 while its bucket's home is cut off or down. The scenarios for the
# guarantees check those writes.
_OUTAGE_LOAD = replace(_METADATA_LOAD, conditions=frozenset())
_SMALL_STORE = {
    "storage.wal": {"segment_size_bytes": 4 * 1024 * 1024},
}


def _repeated(fault: NetworkFault) -> tuple[PlannedFault, ...]:
    """Schedule a fault every half second from 4 s to 12 s.

    A Toxiproxy fault affects only some connections. The other connections stay unaffected for as
    long as the fault lasts, and clients reuse them. Repeating the fault gives each connection many
    chances to be hit.
    """
    return tuple(PlannedFault(fault, 4 + 0.5 * number, 0.25) for number in range(16))


_NETWORK = (
    Scenario(
        "latency",
        "Network latency slows requests down but causes no errors.",
        (
            PlannedFault(
                NetworkFault("150 ms", (Toxic("latency", attributes={"latency": 150}),)), 4, 8
            ),
        ),
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "jitter",
        "Network jitter slows requests down but causes no errors.",
        (
            PlannedFault(
                NetworkFault(
                    "10 to 250 ms each way",
                    (
                        Toxic("latency", attributes={"latency": 130, "jitter": 120}),
                        Toxic("latency", "upstream", attributes={"latency": 130, "jitter": 120}),
                    ),
                ),
                4,
                8,
            ),
        ),
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "bandwidth",
        "With bandwidth limited to 400 KB/s, no request is rejected and no data is truncated.",
        (
            PlannedFault(
                NetworkFault(
                    "400 KB/s",
                    (
                        Toxic("bandwidth", attributes={"rate": 400}),
                        Toxic("bandwidth", "upstream", attributes={"rate": 400}),
                    ),
                ),
                4,
                8,
            ),
        ),
        load=_SMALL_BODIES,
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "slicer",
        "Requests and responses that arrive in 64-byte chunks are handled correctly.",
        (
            PlannedFault(
                NetworkFault(
                    "64-byte chunks",
                    (
                        Toxic("slicer", "upstream", attributes={"average_size": 64, "delay": 50}),
                        Toxic("slicer", attributes={"average_size": 64, "delay": 50}),
                    ),
                ),
                4,
                8,
            ),
        ),
        load=Load(sizes_bytes=(100, 2_000, 9_000)),
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "reset",
        "Connections are reset in the middle of requests. No partial object is stored.",
        _repeated(
            NetworkFault("resets", (Toxic("reset_peer", toxicity=0.5, attributes={"timeout": 20}),))
        ),
        hypothesis=_EXPECTS_FAILURES,
    ),
    Scenario(
        "reset-upload",
        "A connection reset during an upload leaves no partial object.",
        _repeated(
            NetworkFault(
                "connection resets during uploads",
                (Toxic("reset_peer", "upstream", 0.5, {"timeout": 20}),),
            )
        ),
        hypothesis=_EXPECTS_FAILURES,
    ),
    Scenario(
        "cut-answers",
        "Responses that are cut off after 50 KB are detected as truncated.",
        (
            PlannedFault(
                NetworkFault("50 KB", (Toxic("limit_data", attributes={"bytes": 50_000}),)), 4, 8
            ),
        ),
    ),
    Scenario(
        "black-hole",
        "Traffic is dropped in both directions. Requests time out, and their outcome is unknown "
        "to the clients.",
        (
            PlannedFault(
                NetworkFault(
                    "all traffic dropped",
                    (
                        Toxic("timeout", attributes={"timeout": 0}),
                        Toxic("timeout", "upstream", attributes={"timeout": 0}),
                    ),
                ),
                5,
                5,
            ),
        ),
        duration_s=22,
    ),
    Scenario(
        "one-way",
        "Requests reach the server, but its responses are dropped. Completed writes are stored "
        "even though clients receive no acknowledgement.",
        (
            PlannedFault(
                NetworkFault("responses dropped", (Toxic("timeout", attributes={"timeout": 0}),)),
                5,
                5,
            ),
        ),
        duration_s=22,
    ),
    Scenario(
        "flapping",
        "The network link goes down and up repeatedly. Requests succeed whenever the link is up.",
        tuple(PlannedFault(Unreachable(), start_s, 1) for start_s in (4.0, 6.5, 9.0, 11.5)),
        duration_s=20,
    ),
)

_PROCESSES = (
    Scenario(
        "kill-all",
        "The whole server is killed with kill -9. No acknowledged write is lost.",
        (PlannedFault(KillAll(), 5, 1), PlannedFault(KillAll(), 11, 1)),
        duration_s=22,
        hypothesis=Hypothesis(recovery_s_max=_RECOVERY_MAX_S),
        needs=frozenset({Requirement.COMMAND}),
    ),
    Scenario(
        "restart-storm",
        "The server is repeatedly killed right after it starts. No data is lost.",
        tuple(PlannedFault(KillAll(), 4 + 2.5 * number, 0.2) for number in range(5)),
        duration_s=26,
        needs=frozenset({Requirement.COMMAND}),
        hypothesis=Hypothesis(baseline_success_share_min=0.9, recovery_s_max=_RECOVERY_MAX_S),
    ),
    Scenario(
        "kill-node",
        "The node process is killed. It restarts automatically, and interrupted writes either "
        "complete or fail cleanly.",
        (
            PlannedFault(KillOne(Role.NODE), 4, 0),
            PlannedFault(KillOne(Role.NODE), 9, 0),
        ),
        needs=_NEEDS_LOCAL_SERVER,
    ),
    Scenario(
        "kill-gateway",
        "One gateway process is killed. The remaining gateways keep serving requests.",
        tuple(PlannedFault(KillOne(Role.GATEWAY), start_s, 0) for start_s in (4.0, 7.0, 10.0)),
        needs=_NEEDS_LOCAL_SERVER,
    ),
    Scenario(
        "kill-maintenance",
        "The maintenance process is killed. Clients are not affected.",
        tuple(PlannedFault(KillOne(Role.MAINTENANCE), start_s, 0) for start_s in (4.0, 7.0, 10.0)),
        needs=_NEEDS_LOCAL_SERVER,
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "pause-node",
        "The node process is paused for five seconds. Writes wait and reads continue.",
        (PlannedFault(Pause(Role.NODE), 5, 5),),
        duration_s=22,
        needs=_NEEDS_LOCAL_SERVER,
        load=Load(reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READ_SUCCESS_SHARE_MIN),
    ),
    Scenario(
        "pause-all",
        "All processes are paused and then resumed, as on a suspended machine.",
        (PlannedFault(Pause(Role.GROUP), 5, 4),),
        duration_s=20,
        needs=_NEEDS_LOCAL_SERVER,
    ),
)

_MACHINE = (
    Scenario(
        "disk-full",
        "While the disk is full, writes are rejected and reads continue. Writes resume when "
        "space is freed.",
        (PlannedFault(DiskFull(), 5, 6),),
        duration_s=24,
        needs=frozenset({Requirement.OWN_SERVER, Requirement.SMALL_DISK}),
        load=replace(_SMALL_BODIES, reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READ_SUCCESS_SHARE_MIN),
        settings=_SMALL_STORE,
    ),
    Scenario(
        "disk-slow",
        "The disk is limited to 30 writes per second. Requests slow down but do not fail.",
        (PlannedFault(DiskSlow(30), 5, 8),),
        duration_s=24,
        needs=frozenset({Requirement.OWN_SERVER, Requirement.SLOW_DISK}),
        load=_SMALL_BODIES,
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "disk-read-only",
        "The kernel remounts the disk read-only. Writes are rejected and reads continue. After "
        "the repair, every acknowledged write is present.",
        (PlannedFault(DiskReadOnly(), 5, 6),),
        duration_s=26,
        needs=frozenset({Requirement.OWN_SERVER, Requirement.LOOP_DISK}),
        load=Load(reader_count=_READERS),
        hypothesis=Hypothesis(
            fault_read_share_min=_READ_SUCCESS_SHARE_MIN, recovery_s_max=_RECOVERY_MAX_S
        ),
    ),
    Scenario(
        "clock-ahead",
        "The server's clock jumps five minutes ahead and is then reset. Timestamps never decrease.",
        (PlannedFault(ClockJump(300), 5, 5),),
        needs=frozenset({Requirement.OWN_SERVER, Requirement.FAKE_CLOCK}),
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "clock-behind",
        "The server's clock falls five minutes behind. Newer versions still have newer timestamps.",
        (PlannedFault(ClockJump(-300), 5, 5),),
        needs=frozenset({Requirement.OWN_SERVER, Requirement.FAKE_CLOCK}),
        hypothesis=_ALWAYS_AVAILABLE,
    ),
)

_VERSIONS = (
    Scenario(
        "versions-reset",
        "Broken connections do not lose, change or reorder any version.",
        _repeated(
            NetworkFault(
                "resets both ways",
                (
                    Toxic("reset_peer", toxicity=0.3, attributes={"timeout": 20}),
                    Toxic("reset_peer", "upstream", 0.3, {"timeout": 20}),
                ),
            )
        ),
        load=_VERSIONED,
        hypothesis=_EXPECTS_FAILURES,
        needs=frozenset({Requirement.VERSIONS}),
    ),
    Scenario(
        "versions-kill",
        "The whole server is killed with kill -9. No acknowledged version is lost, changed or "
        "reordered.",
        (PlannedFault(KillAll(), 5, 1), PlannedFault(KillAll(), 11, 1)),
        duration_s=22,
        hypothesis=Hypothesis(recovery_s_max=_RECOVERY_MAX_S),
        load=_VERSIONED,
        needs=frozenset({Requirement.COMMAND, Requirement.VERSIONS}),
    ),
)

_CLUSTER = (
    Scenario(
        "region-leader-kill",
        "The leader is killed with kill -9. The remaining nodes elect a new leader and lose no "
        "data.",
        (
            PlannedFault(NodeFault(NodeRole.LEADER, KillAll()), 5, 6),
            PlannedFault(NodeFault(NodeRole.LEADER, KillAll()), 17, 3),
        ),
        duration_s=30,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-follower-kill",
        "A follower is killed with kill -9. Clients of the other nodes are not affected.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, KillAll()), 5, 6),),
        duration_s=24,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-kill-all",
        "All nodes are killed at once with kill -9. No acknowledged write is lost.",
        (PlannedFault(NodeFault(NodeRole.ALL, KillAll()), 5, 1),),
        duration_s=24,
        needs=_NEEDS_CLUSTER,
        hypothesis=Hypothesis(recovery_s_max=_RECOVERY_MAX_S),
    ),
    Scenario(
        "region-leader-pause",
        "The leader is paused. When it resumes, it detects that it has lost leadership.",
        (PlannedFault(NodeFault(NodeRole.LEADER, Pause(Role.GROUP)), 5, 8),),
        duration_s=28,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-leader-cut-off",
        "The leader is partitioned from the other nodes and serves no stale data.",
        (PlannedFault(Isolate(NodeRole.LEADER), 5, 8),),
        duration_s=28,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-leader-not-heard",
        "The leader can receive from its peers but cannot send to them. The peers elect a new "
        "leader.",
        (PlannedFault(Isolate(NodeRole.LEADER, Direction.OUT), 5, 8),),
        duration_s=28,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-follower-not-hearing",
        "One node can send to its peers but cannot receive from them. The cluster is not "
        "disrupted.",
        (PlannedFault(Isolate(NodeRole.FOLLOWER, Direction.IN), 5, 8),),
        duration_s=28,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-slow-member",
        "A node with 200 ms of network latency does not slow down the majority.",
        (PlannedFault(PeerLatency(NodeRole.FOLLOWER, 200), 5, 8),),
        duration_s=20,
        needs=_NEEDS_CLUSTER,
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "cluster-cpu-limit",
        "Every node runs for only a quarter of the time. Requests slow down but do not fail.",
        (PlannedFault(NodeFault(NodeRole.ALL, CpuLimit(0.25)), 5, 12),),
        duration_s=26,
        needs=_NEEDS_CLUSTER,
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "region-split",
        "The cluster is split so that no side has a majority. No node serves stale data. All "
        "nodes resume when the partition heals.",
        (PlannedFault(Split(), 5, 8),),
        duration_s=28,
        needs=_NEEDS_CLUSTER,
    ),
    Scenario(
        "region-disk-lost",
        "A node restarts with an empty disk. Its data is rebuilt while its peers keep serving "
        "requests.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, LoseDisk()), 5, 3),),
        duration_s=26,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "cluster-device-lost",
        "A blob disk dies and an empty disk replaces it. The node refills the disk without a "
        "command or a restart.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, PullDevice(returns=False)), 5, 5),),
        duration_s=24,
        needs=_NEEDS_DEVICES,
        settings=_KEEPS_REPLICAS,
        hypothesis=_OUTLASTS_DEVICE,
    ),
    Scenario(
        "cluster-device-returns",
        "A blob disk is unmounted and comes back with its data. Nothing is written below its mount "
        "point, and the node uses the disk again without a restart.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, PullDevice(returns=True)), 5, 5),),
        duration_s=24,
        needs=_NEEDS_DEVICES,
        settings=_KEEPS_REPLICAS,
        hypothesis=_OUTLASTS_DEVICE,
    ),
    Scenario(
        "cluster-device-slow",
        "A blob disk is limited to 10 writes per second. Requests slow down but do not fail.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, DiskSlow(10)), 5, 8),),
        duration_s=24,
        needs=_NEEDS_DEVICES | {Requirement.SLOW_DISK},
        settings=_KEEPS_REPLICAS,
        hypothesis=_OUTLASTS_DEVICE,
    ),
    Scenario(
        "cluster-data-directory-lost",
        "A node loses only its data directory, and rejoins with its devices.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, LoseDisk("data directory lost")), 5, 3),),
        duration_s=26,
        needs=_NEEDS_DEVICES,
        settings=_KEEPS_REPLICAS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-old-copy",
        "A node restarts from an old copy of its disk. The node catches up, and no data is lost.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, RestoreSnapshot()), 4, 8),),
        duration_s=30,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-log-damaged",
        "A node with a corrupt log recovers from its peers automatically.",
        (PlannedFault(NodeFault(NodeRole.FOLLOWER, DamageLog()), 5, 3),),
        duration_s=26,
        needs=_NEEDS_CLUSTER,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-node-removed",
        "A healthy node is removed while another node is down. Then the leader is killed. No "
        "data is lost, and the removed node can rejoin as a new node.",
        (
            PlannedFault(NodeFault(MemberSelector((4,)), KillAll()), 4, 12),
            PlannedFault(RemoveNode(MemberSelector((3,))), 7, 20),
            PlannedFault(NodeFault(NodeRole.LEADER, KillAll()), 20, 4),
        ),
        duration_s=60,
        needs=_NEEDS_CLUSTER,
        member_count_min=5,
        hypothesis=Hypothesis(fault_success_share_min=0.5, recovery_s_max=4 * _RECOVERY_MAX_S),
    ),
    Scenario(
        "region-member-stays-away",
        "One of five nodes stays down, and another node loses its disk. The remaining nodes "
        "rebuild the missing replicas, and no data is lost.",
        (
            PlannedFault(NodeFault(MemberSelector((4,)), KillAll()), 4, 20),
            PlannedFault(NodeFault(MemberSelector((1,)), LoseDisk()), 16, 3),
        ),
        duration_s=40,
        needs=_NEEDS_CLUSTER,
        settings={"cluster": {"out_after_s": 3, "repair_fill_max": 1}},
        hypothesis=_KEEPS_SERVING,
        member_count_min=5,
    ),
    Scenario(
        "region-clock-ahead",
        "The leader's clock is set five minutes ahead, and then the leader is killed. Timestamps "
        "do not go backwards after the failover.",
        (
            PlannedFault(NodeFault(NodeRole.LEADER, ClockJump(300)), 4, 14),
            PlannedFault(NodeFault(NodeRole.LEADER, KillAll()), 8, 4),
        ),
        duration_s=30,
        needs=_NEEDS_CLUSTER | {Requirement.FAKE_CLOCK},
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-disk-full",
        "The leader's disk fills up. New writes may be rejected, but no acknowledged write is "
        "lost.",
        (PlannedFault(NodeFault(NodeRole.LEADER, DiskFull()), 5, 8),),
        duration_s=28,
        needs=_NEEDS_CLUSTER | {Requirement.SMALL_DISK},
        load=_SMALL_BODIES,
        settings=_SMALL_STORE,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-random",
        "Random, overlapping faults cause no data loss and no stale reads, and all nodes recover "
        "afterwards. Each seed generates a different fault plan.",
        (),
        duration_s=25,
        needs=_NEEDS_CLUSTER,
        settings=_SMALL_STORE,
        hypothesis=Hypothesis(recovery_s_max=_RECOVERY_MAX_S),
        generate_faults=generate_plan,
    ),
)

_LARGE_BODIES = Load(sizes_bytes=(9_000, 100_000, 1024 * 1024, 1_500_000))
_SIX_NODE_SETTINGS = {"server": {"workers": 1}, "cluster": {"repair_fill_max": 1}}
_REBALANCE_THRESHOLDS = replace(_KEEPS_SERVING, baseline_success_share_min=0.95)
"""Thresholds for the rebalancing scenarios, which allow more failures while no fault is active.

The fault-free periods last only a few seconds, so a single request can account for more than 1% of
the total.
"""

_REBALANCING = (
    Scenario(
        "cluster-placement-change",
        "Six nodes in three zones switch to zone-aware placement through a rolling restart. No "
        "object loses a fragment or replica at any time.",
        (PlannedFault(SwitchPlacement("zone-aware"), 3, 0),),
        duration_s=8,
        needs=_NEEDS_CLUSTER,
        load=_LARGE_BODIES,
        settings=_SIX_NODE_SETTINGS,
        hypothesis=_REBALANCE_THRESHOLDS,
        rebalance=Rebalance(node_count=6, zones=("a", "b", "c")),
    ),
    Scenario(
        "cluster-growth",
        "A cluster grows from four nodes to six in a single step. No object loses a fragment or "
        "replica at any time.",
        (PlannedFault(Grow(), 3, 0),),
        duration_s=8,
        needs=_NEEDS_CLUSTER,
        load=_LARGE_BODIES,
        settings=_SIX_NODE_SETTINGS,
        hypothesis=replace(_REBALANCE_THRESHOLDS, fault_success_share_min=0.9),
        rebalance=Rebalance(node_count=4, joining_count=2),
    ),
)

_DEPLOYMENT = (
    Scenario(
        "regions-far",
        "The link between the regions has 80 ms of latency in each direction. Requests are as "
        "fast as in a single region, and the regions end up with the same data.",
        (PlannedFault(PeerLatency(NodeRole.NEAREST, 80), 4, 10),),
        duration_s=20,
        needs=_NEEDS_REGIONS,
        load=_METADATA_LOAD,
        hypothesis=_ALWAYS_AVAILABLE,
    ),
    Scenario(
        "regions-cut",
        "The regions are partitioned, and clients modify the same keys in each region. When the "
        "partition heals, every region has the same complete set of versions.",
        (PlannedFault(Isolate(NodeRole.NEAREST), 4, 10),),
        duration_s=20,
        needs=_NEEDS_REGIONS,
        load=replace(_OUTAGE_LOAD, is_versioned=True),
        hypothesis=replace(_ALWAYS_AVAILABLE, divergence_count_min=100),
    ),
    Scenario(
        "regions-one-way",
        "Replication works in only one direction. No deleted object reappears, and no data is "
        "lost.",
        (PlannedFault(Isolate(NodeRole.NEAREST, Direction.OUT), 4, 10),),
        duration_s=20,
        needs=_NEEDS_REGIONS,
        load=_OUTAGE_LOAD,
        hypothesis=replace(_ALWAYS_AVAILABLE, divergence_count_min=4),
    ),
    Scenario(
        "region-lost",
        "A whole region is killed with kill -9. Clients of the shared endpoint fail over to "
        "another region. The report shows how many writes had not been replicated.",
        (PlannedFault(NodeFault(NodeRole.NEAREST, KillAll()), 6, 8),),
        duration_s=26,
        needs=_NEEDS_REGIONS | {Requirement.FRONT},
        load=replace(_OUTAGE_LOAD, is_versioned=True),
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-lost-alone",
        "A region is isolated for a second and then killed with kill -9. Its unreplicated writes "
        "reach the other regions after it restarts.",
        (
            PlannedFault(Isolate(NodeRole.NEAREST), 5, 10),
            PlannedFault(NodeFault(NodeRole.NEAREST, KillAll()), 6, 8),
        ),
        duration_s=26,
        needs=_NEEDS_REGIONS | {Requirement.FRONT},
        # A client's first change of tags waits for the isolated peers until the region is killed.
        load=replace(_OUTAGE_LOAD, is_versioned=True, client_count=12),
        hypothesis=replace(_KEEPS_SERVING, divergence_count_min=10),
    ),
)

_NEEDS_HOSTS = frozenset({Requirement.HOSTS})

_HOSTS = (
    Scenario(
        "host-kill",
        "The leader is killed with kill -9, and systemd restarts it. The other nodes keep "
        "serving requests.",
        (PlannedFault(BreakHost(HostFault.KILL), 4, 1),),
        needs=_NEEDS_HOSTS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "host-freeze",
        "The leader is frozen. Its peers elect a new leader, and the old leader catches up "
        "afterwards.",
        (PlannedFault(BreakHost(HostFault.FREEZE), 4, 15),),
        duration_s=28,
        needs=_NEEDS_HOSTS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "host-cut-off",
        "The leader's host is cut off from clients and peers. The remaining nodes keep serving.",
        (PlannedFault(BreakHost(HostFault.CUT_OFF), 4, 20),),
        duration_s=34,
        needs=_NEEDS_HOSTS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "host-disk-full",
        "The disk on the leader's host fills up. New writes may be rejected, but no acknowledged "
        "write is lost.",
        (PlannedFault(BreakHost(HostFault.FILL), 4, 10),),
        duration_s=24,
        needs=_NEEDS_HOSTS,
        load=_SMALL_BODIES,
        hypothesis=Hypothesis(recovery_s_max=_RECOVERY_MAX_S),
    ),
    Scenario(
        "host-reboot",
        "The leader's host is rebooted. The node restarts automatically while its peers keep "
        "serving.",
        (PlannedFault(BreakHost(HostFault.REBOOT), 4, 1),),
        needs=_NEEDS_HOSTS,
        hypothesis=replace(_KEEPS_SERVING, recovery_s_max=300),
    ),
)

_NEEDS_PODS = frozenset({Requirement.PODS})
_POD_RESTART_THRESHOLDS = replace(_KEEPS_SERVING, recovery_s_max=300)

_PODS = (
    Scenario(
        "pod-kill",
        "The leader is killed with kill -9, and Kubernetes restarts it. The other nodes keep "
        "serving requests.",
        (PlannedFault(BreakPod(PodFault.KILL), 4, 1),),
        needs=_NEEDS_PODS,
        hypothesis=_POD_RESTART_THRESHOLDS,
    ),
    Scenario(
        "pod-freeze",
        "The leader's pod is frozen. Its peers elect a new leader, and the old leader catches up "
        "afterwards.",
        (PlannedFault(BreakPod(PodFault.FREEZE), 4, 25),),
        duration_s=38,
        needs=_NEEDS_PODS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "pod-cut-off",
        "All outgoing packets from the leader's pod are dropped. The remaining nodes keep serving.",
        (PlannedFault(BreakPod(PodFault.CUT_OFF), 4, 30),),
        duration_s=44,
        needs=_NEEDS_PODS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "pod-disk-full",
        "The volume of the leader's pod fills up. New writes may be rejected, but no "
        "acknowledged write is lost.",
        (PlannedFault(BreakPod(PodFault.FILL), 4, 10),),
        duration_s=24,
        needs=_NEEDS_PODS,
        load=_SMALL_BODIES,
        hypothesis=Hypothesis(recovery_s_max=_RECOVERY_MAX_S),
    ),
    Scenario(
        "pod-delete",
        "The leader's pod is deleted, as it would be during a node drain. The pod restarts at a "
        "new address while its peers keep serving.",
        (PlannedFault(BreakPod(PodFault.DELETE), 4, 1),),
        needs=_NEEDS_PODS,
        hypothesis=_POD_RESTART_THRESHOLDS,
    ),
)

_GUARANTEES = tuple(
    Scenario(
        name,
        f"{regions} are 100 ms apart. Clients switch regions between their requests for objects, "
        "buckets and identities, through partitions, slow links, a wrong secret, crashes and "
        "`rucket geo away`. The guarantees between regions hold.",
        (),
        duration_s=600,
        needs=_NEEDS_REGIONS | ({Requirement.POSTGRES} if RegionMode.DATABASE in modes else set()),
        regions=modes,
    )
    for name, regions, modes in (
        ("guarantees-servers", "Three servers", (RegionMode.SERVER,) * 3),
        ("guarantees-cluster", "A cluster and a server", (RegionMode.CLUSTER, RegionMode.SERVER)),
        (
            "guarantees-postgres",
            "A cluster with PostgreSQL and a server",
            (RegionMode.DATABASE, RegionMode.SERVER),
        ),
        (
            "guarantees-clusters",
            "A cluster and a cluster with PostgreSQL",
            (RegionMode.CLUSTER, RegionMode.DATABASE),
        ),
    )
)

_MOVES = tuple(
    Scenario(
        f"guarantees-{name}",
        f"Two regions are 100 ms apart, behind one endpoint. {event} Clients see all of their "
        "writes, and no request fails.",
        (),
        duration_s=duration_s,
        needs=_NEEDS_REGIONS | {Requirement.FRONT},
        regions=(RegionMode.SERVER,) * 2,
        move=move,
    )
    for name, move, duration_s, event in (
        ("restart", Move.RESTART, 30, "The preferred region restarts."),
        ("outage", Move.OUTAGE, 60, "The preferred region returns to a large backlog."),
        ("restore", Move.RESTORE, 40, "The preferred region returns from an old snapshot."),
        ("switch", Move.PLANNED, 20, "An operator moves the clients there and back."),
    )
)

SCENARIOS: tuple[Scenario, ...] = (
    *_NETWORK,
    *_PROCESSES,
    *_MACHINE,
    *_VERSIONS,
    *_CLUSTER,
    *_REBALANCING,
    *_DEPLOYMENT,
    *_GUARANTEES,
    *_MOVES,
    *_HOSTS,
    *_PODS,
)

CLUSTER_NAMES: dict[str, str] = {
    scenario.name: scenario.name.replace("region-", "cluster-", 1).replace("member", "node")
    for scenario in _CLUSTER
}
"""Maps the original name of each cluster scenario to its preferred name. Both are accepted."""
