"""The catalogue of chaos scenarios. Times are in seconds from the start of each scenario."""

from __future__ import annotations

from dataclasses import replace

from chaos.cluster_changes import Grow, SwitchPlacement
from chaos.faults import (
    ClockJump,
    DamageLog,
    DiskFull,
    DiskReadOnly,
    DiskSlow,
    KillAll,
    KillOne,
    LoseDisk,
    Network,
    Pause,
    RestoreSnapshot,
    Unreachable,
)
from chaos.group import Members, NodeRole
from chaos.group_faults import CutOff, Direction, NodeFault, PeerLatency, Remove, Split
from chaos.host_faults import BreakHost
from chaos.pod_faults import BreakPod
from chaos.random_plan import draw_plan
from chaos.scenario import Hypothesis, Load, Need, Planned, Rebalance, Scenario
from rucket_platform.faults.hosts import HostFault
from rucket_platform.faults.pods import PodFault
from rucket_platform.faults.processes import Role
from rucket_platform.faults.toxiproxy import Toxic

_SERVED_ALL_THE_WHILE = Hypothesis(fault_success_share_min=0.99)
_OWN = frozenset({Need.OWN_SERVER})
_SMALL_BODIES = Load(sizes_bytes=(100, 9_000, 60_000))
_VERSIONED = Load(sizes_bytes=(100, 9_000, 60_000), keeps_versions=True)
_MET = Hypothesis(fault_failure_count_min=20)
_READERS = 3
_READS_GO_ON = 0.95
_START_S_MAX = 30.0
"""The recovery timeout, which allows for a disk repair and a server start on a busy machine."""
_MEMBERS = frozenset({Need.CLUSTER})
_KEEPS_SERVING = Hypothesis(fault_success_share_min=0.7, recovery_s_max=_START_S_MAX)
"""Thresholds that allow for failed requests to a dead node before clients switch nodes."""
_REGIONS = frozenset({Need.DEPLOYMENT})
_DESCRIBED = Load(client_count=4, key_count=4, sizes_bytes=(100, 9_000, 60_000), is_described=True)
_SMALL_STORE = {
    "storage.wal": {"segment_size_bytes": 4 * 1024 * 1024},
}


def _again_and_again(fault: Network) -> tuple[Planned, ...]:
    """Schedule a fault every half second from 4 s to 12 s.

    A Toxiproxy fault affects only some connections. The other connections stay unaffected for as
    long as the fault lasts, and clients reuse them. Repeating the fault gives each connection many
    chances to be hit.
    """
    return tuple(Planned(fault, 4 + 0.5 * number, 0.25) for number in range(16))


_NETWORK = (
    Scenario(
        "latency",
        "Network latency slows requests down but causes no errors.",
        (Planned(Network("150 ms", (Toxic("latency", attributes={"latency": 150}),)), 4, 8),),
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "jitter",
        "Network jitter slows requests down but causes no errors.",
        (
            Planned(
                Network(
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
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "bandwidth",
        "With bandwidth limited to 400 KB/s, no request is rejected and no data is truncated.",
        (
            Planned(
                Network(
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
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "slicer",
        "Requests and responses that arrive in 64-byte chunks are handled correctly.",
        (
            Planned(
                Network(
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
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "reset",
        "A connection reset during a request leaves no partial object.",
        _again_and_again(
            Network("resets", (Toxic("reset_peer", toxicity=0.5, attributes={"timeout": 20}),))
        ),
        hypothesis=_MET,
    ),
    Scenario(
        "reset-upload",
        "A connection reset during an upload leaves no partial object.",
        _again_and_again(
            Network(
                "connection resets during uploads",
                (Toxic("reset_peer", "upstream", 0.5, {"timeout": 20}),),
            )
        ),
        hypothesis=_MET,
    ),
    Scenario(
        "cut-answers",
        "Responses that are cut off after 50 KB are detected as truncated.",
        (Planned(Network("50 KB", (Toxic("limit_data", attributes={"bytes": 50_000}),)), 4, 8),),
    ),
    Scenario(
        "black-hole",
        "Traffic is dropped in both directions. Requests time out, so clients do not know "
        "whether they succeeded.",
        (
            Planned(
                Network(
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
        "Requests arrive but responses are dropped. Completed writes persist, although no client "
        "receives an acknowledgement.",
        (
            Planned(
                Network("responses dropped", (Toxic("timeout", attributes={"timeout": 0}),)), 5, 5
            ),
        ),
        duration_s=22,
    ),
    Scenario(
        "flapping",
        "The network link goes down and up repeatedly. Requests succeed whenever the link is up.",
        tuple(Planned(Unreachable(), start_s, 1) for start_s in (4.0, 6.5, 9.0, 11.5)),
        duration_s=20,
    ),
)

_PROCESSES = (
    Scenario(
        "kill-all",
        "The whole server is killed with kill -9. No acknowledged write is lost.",
        (Planned(KillAll(), 5, 1), Planned(KillAll(), 11, 1)),
        duration_s=22,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
        needs=frozenset({Need.COMMAND}),
    ),
    Scenario(
        "restart-storm",
        "The server is killed right after every start and still recovers all data.",
        tuple(Planned(KillAll(), 4 + 2.5 * number, 0.2) for number in range(5)),
        duration_s=26,
        needs=frozenset({Need.COMMAND}),
        hypothesis=Hypothesis(calm_success_share_min=0.9, recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "kill-node",
        "The node process is killed. It restarts automatically, and interrupted writes either "
        "complete or fail cleanly.",
        (
            Planned(KillOne(Role.NODE), 4, 0),
            Planned(KillOne(Role.NODE), 9, 0),
        ),
        needs=_OWN,
    ),
    Scenario(
        "kill-gateway",
        "One gateway process is killed. The remaining gateways keep serving requests.",
        tuple(Planned(KillOne(Role.GATEWAY), start_s, 0) for start_s in (4.0, 7.0, 10.0)),
        needs=_OWN,
    ),
    Scenario(
        "kill-maintenance",
        "The maintenance process is killed. Clients are not affected.",
        tuple(Planned(KillOne(Role.MAINTENANCE), start_s, 0) for start_s in (4.0, 7.0, 10.0)),
        needs=_OWN,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "pause-node",
        "The node process is paused for five seconds. Writes wait and reads continue.",
        (Planned(Pause(Role.NODE), 5, 5),),
        duration_s=22,
        needs=_OWN,
        load=Load(reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READS_GO_ON),
    ),
    Scenario(
        "pause-all",
        "All processes are paused and then resumed, as on a suspended machine.",
        (Planned(Pause(Role.GROUP), 5, 4),),
        duration_s=20,
        needs=_OWN,
    ),
)

_MACHINE = (
    Scenario(
        "disk-full",
        "While the disk is full, writes are rejected and reads continue. Writes resume when "
        "space is freed.",
        (Planned(DiskFull(), 5, 6),),
        duration_s=24,
        needs=frozenset({Need.OWN_SERVER, Need.SMALL_DISK}),
        load=replace(_SMALL_BODIES, reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READS_GO_ON),
        settings=_SMALL_STORE,
    ),
    Scenario(
        "disk-slow",
        "The disk is limited to 30 writes per second. Requests slow down but do not fail.",
        (Planned(DiskSlow(30), 5, 8),),
        duration_s=24,
        needs=frozenset({Need.OWN_SERVER, Need.SLOW_DISK}),
        load=_SMALL_BODIES,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "disk-read-only",
        "The kernel remounts the disk read-only. Writes are rejected and reads continue. After "
        "the repair, every acknowledged write is present.",
        (Planned(DiskReadOnly(), 5, 6),),
        duration_s=26,
        needs=frozenset({Need.OWN_SERVER, Need.LOOP_DISK}),
        load=Load(reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READS_GO_ON, recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "clock-ahead",
        "The server's clock jumps five minutes ahead and back. Timestamps never decrease.",
        (Planned(ClockJump(300), 5, 5),),
        needs=frozenset({Need.OWN_SERVER, Need.FAKE_CLOCK}),
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "clock-behind",
        "The server's clock falls five minutes behind. Newer versions still have newer timestamps.",
        (Planned(ClockJump(-300), 5, 5),),
        needs=frozenset({Need.OWN_SERVER, Need.FAKE_CLOCK}),
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
)

_VERSIONS = (
    Scenario(
        "versions-reset",
        "Broken connections do not lose, change or reorder any version.",
        _again_and_again(
            Network(
                "resets both ways",
                (
                    Toxic("reset_peer", toxicity=0.3, attributes={"timeout": 20}),
                    Toxic("reset_peer", "upstream", 0.3, {"timeout": 20}),
                ),
            )
        ),
        load=_VERSIONED,
        hypothesis=_MET,
        needs=frozenset({Need.VERSIONS}),
    ),
    Scenario(
        "versions-kill",
        "The whole server is killed with kill -9. No acknowledged version is lost, changed or "
        "reordered.",
        (Planned(KillAll(), 5, 1), Planned(KillAll(), 11, 1)),
        duration_s=22,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
        load=_VERSIONED,
        needs=frozenset({Need.COMMAND, Need.VERSIONS}),
    ),
)

_CLUSTER = (
    Scenario(
        "region-leader-kill",
        "After kill -9 of the leader, the remaining nodes elect a new leader and lose no data.",
        (
            Planned(NodeFault(NodeRole.LEADER, KillAll()), 5, 6),
            Planned(NodeFault(NodeRole.LEADER, KillAll()), 17, 3),
        ),
        duration_s=30,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-follower-kill",
        "A follower is killed with kill -9. Clients of the other nodes are not affected.",
        (Planned(NodeFault(NodeRole.FOLLOWER, KillAll()), 5, 6),),
        duration_s=24,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-kill-all",
        "All nodes are killed at once with kill -9. No acknowledged write is lost.",
        (Planned(NodeFault(NodeRole.ALL, KillAll()), 5, 1),),
        duration_s=24,
        needs=_MEMBERS,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "region-leader-pause",
        "The leader is paused. When it resumes, it detects that it has lost leadership.",
        (Planned(NodeFault(NodeRole.LEADER, Pause(Role.GROUP)), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-leader-cut-off",
        "The leader is partitioned from the other nodes and serves no stale data.",
        (Planned(CutOff(NodeRole.LEADER), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-leader-not-heard",
        "The leader can receive from its peers but cannot send to them. The peers elect a new "
        "leader.",
        (Planned(CutOff(NodeRole.LEADER, Direction.OUT), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-follower-not-hearing",
        "One node can send to its peers but cannot receive from them. The cluster is not "
        "disrupted.",
        (Planned(CutOff(NodeRole.FOLLOWER, Direction.IN), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-slow-member",
        "A node with 200 ms of network latency does not slow down the majority.",
        (Planned(PeerLatency(NodeRole.FOLLOWER, 200), 5, 8),),
        duration_s=20,
        needs=_MEMBERS,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "region-split",
        "The cluster is partitioned with no majority, and no node serves stale data. All nodes "
        "resume when the partition heals.",
        (Planned(Split(), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
    ),
    Scenario(
        "region-disk-lost",
        "A node restarts with an empty disk. Its data is rebuilt while its peers keep serving.",
        (Planned(NodeFault(NodeRole.FOLLOWER, LoseDisk()), 5, 3),),
        duration_s=26,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-old-copy",
        "A node restarts from an old copy of its disk. The node catches up, and no data is lost.",
        (Planned(NodeFault(NodeRole.FOLLOWER, RestoreSnapshot()), 4, 8),),
        duration_s=30,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-log-damaged",
        "A node with a corrupt log recovers from its peers automatically.",
        (Planned(NodeFault(NodeRole.FOLLOWER, DamageLog()), 5, 3),),
        duration_s=26,
        needs=_MEMBERS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-node-removed",
        "A healthy node is removed while another node is down, and then the leader is killed. "
        "The cluster continues without data loss, and the removed node rejoins as a new node.",
        (
            Planned(NodeFault(Members((4,)), KillAll()), 4, 12),
            Planned(Remove(Members((3,))), 7, 20),
            Planned(NodeFault(NodeRole.LEADER, KillAll()), 20, 4),
        ),
        duration_s=60,
        needs=_MEMBERS,
        member_count_min=5,
        hypothesis=Hypothesis(fault_success_share_min=0.5, recovery_s_max=4 * _START_S_MAX),
    ),
    Scenario(
        "region-member-stays-away",
        "One of five nodes stays down, and another node loses its disk. The remaining nodes "
        "rebuild the missing replicas, and no data is lost.",
        (
            Planned(NodeFault(Members((4,)), KillAll()), 4, 20),
            Planned(NodeFault(Members((1,)), LoseDisk()), 16, 3),
        ),
        duration_s=40,
        needs=_MEMBERS,
        settings={"cluster": {"out_after_s": 3, "repair_fill_max": 1}},
        hypothesis=_KEEPS_SERVING,
        member_count_min=5,
    ),
    Scenario(
        "region-clock-ahead",
        "The leader's clock is set five minutes ahead, and then the leader is killed. Timestamps "
        "do not go backwards after the failover.",
        (
            Planned(NodeFault(NodeRole.LEADER, ClockJump(300)), 4, 14),
            Planned(NodeFault(NodeRole.LEADER, KillAll()), 8, 4),
        ),
        duration_s=30,
        needs=_MEMBERS | {Need.FAKE_CLOCK},
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-disk-full",
        "The leader's disk is full. The cluster either keeps accepting writes or rejects them, "
        "and loses no acknowledged write.",
        (Planned(NodeFault(NodeRole.LEADER, DiskFull()), 5, 8),),
        duration_s=28,
        needs=_MEMBERS | {Need.SMALL_DISK},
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
        needs=_MEMBERS,
        settings=_SMALL_STORE,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
        draw=draw_plan,
    ),
)

_LARGE_BODIES = Load(sizes_bytes=(9_000, 100_000, 1024 * 1024, 1_500_000))
_SIX_ON_ONE_MACHINE = {"server": {"workers": 1}, "cluster": {"repair_fill_max": 1}}
_REBALANCES = replace(_KEEPS_SERVING, calm_success_share_min=0.95)
"""Thresholds for the rebalancing scenarios, with a lower success rate outside of faults.

The fault-free periods last only a few seconds, so a single request can be more than 1% of their
requests.
"""

_REBALANCING = (
    Scenario(
        "cluster-placement-change",
        "Six nodes in three zones switch to zone-aware placement by a rolling restart. No object "
        "loses a fragment or replica at any time.",
        (Planned(SwitchPlacement("zone-aware"), 3, 0),),
        duration_s=8,
        needs=_MEMBERS,
        load=_LARGE_BODIES,
        settings=_SIX_ON_ONE_MACHINE,
        hypothesis=_REBALANCES,
        rebalance=Rebalance(node_count=6, zones=("a", "b", "c")),
    ),
    Scenario(
        "cluster-growth",
        "A cluster grows from four nodes to six at once. No object loses a fragment or replica at "
        "any time.",
        (Planned(Grow(), 3, 0),),
        duration_s=8,
        needs=_MEMBERS,
        load=_LARGE_BODIES,
        settings=_SIX_ON_ONE_MACHINE,
        hypothesis=replace(_REBALANCES, fault_success_share_min=0.9),
        rebalance=Rebalance(node_count=4, joining_count=2),
    ),
)

_DEPLOYMENT = (
    Scenario(
        "regions-far",
        "The link between the regions has 80 ms of latency in each direction. Requests are as "
        "fast as in a single region, and the regions end up with the same data.",
        (Planned(PeerLatency(NodeRole.NEAREST, 80), 4, 10),),
        duration_s=20,
        needs=_REGIONS,
        load=_DESCRIBED,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "regions-cut",
        "The regions are partitioned, and clients modify the same keys in each region. When the "
        "partition heals, every region has the same complete set of versions.",
        (Planned(CutOff(NodeRole.NEAREST), 4, 10),),
        duration_s=20,
        needs=_REGIONS,
        load=replace(_DESCRIBED, keeps_versions=True),
        hypothesis=replace(_SERVED_ALL_THE_WHILE, apart_count_min=100),
    ),
    Scenario(
        "regions-one-way",
        "Replication works in only one direction. No deleted object reappears, and no data is "
        "lost.",
        (Planned(CutOff(NodeRole.NEAREST, Direction.OUT), 4, 10),),
        duration_s=20,
        needs=_REGIONS,
        load=_DESCRIBED,
        hypothesis=replace(_SERVED_ALL_THE_WHILE, apart_count_min=4),
    ),
    Scenario(
        "region-lost",
        "After kill -9 of a whole region, clients of the shared endpoint fail over to another "
        "region. The report shows how many writes had not been replicated.",
        (Planned(NodeFault(NodeRole.NEAREST, KillAll()), 6, 8),),
        duration_s=26,
        needs=_REGIONS | {Need.FRONT},
        load=replace(_DESCRIBED, keeps_versions=True),
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "region-lost-alone",
        "A region is isolated for a second and then killed with kill -9. Its unreplicated writes "
        "reach the other regions when it returns.",
        (
            Planned(CutOff(NodeRole.NEAREST), 5, 10),
            Planned(NodeFault(NodeRole.NEAREST, KillAll()), 6, 8),
        ),
        duration_s=26,
        needs=_REGIONS | {Need.FRONT},
        load=replace(_DESCRIBED, keeps_versions=True),
        hypothesis=replace(_KEEPS_SERVING, apart_count_min=10),
    ),
)

_ON_HOSTS = frozenset({Need.HOSTS})

_HOSTS = (
    Scenario(
        "host-kill",
        "After kill -9 of the leader on its host, systemd restarts the node while its peers keep "
        "serving.",
        (Planned(BreakHost(HostFault.KILL), 4, 1),),
        needs=_ON_HOSTS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "host-freeze",
        "The leader is frozen. Its peers elect a new leader, and the old leader catches up "
        "afterwards.",
        (Planned(BreakHost(HostFault.FREEZE), 4, 15),),
        duration_s=28,
        needs=_ON_HOSTS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "host-cut-off",
        "The leader's host is cut off from clients and peers. The remaining nodes keep serving.",
        (Planned(BreakHost(HostFault.CUT_OFF), 4, 20),),
        duration_s=34,
        needs=_ON_HOSTS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "host-disk-full",
        "The disk of the leader's host is full. The cluster either keeps accepting writes or "
        "rejects them, and loses no acknowledged write.",
        (Planned(BreakHost(HostFault.FILL), 4, 10),),
        duration_s=24,
        needs=_ON_HOSTS,
        load=_SMALL_BODIES,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "host-reboot",
        "The leader's host is rebooted. The node restarts automatically while its peers keep "
        "serving.",
        (Planned(BreakHost(HostFault.REBOOT), 4, 1),),
        needs=_ON_HOSTS,
        hypothesis=replace(_KEEPS_SERVING, recovery_s_max=300),
    ),
)

_IN_PODS = frozenset({Need.PODS})
_POD_COMES_BACK = replace(_KEEPS_SERVING, recovery_s_max=300)

_PODS = (
    Scenario(
        "pod-kill",
        "After kill -9 of the leader in its pod, Kubernetes restarts the node while its peers "
        "keep serving.",
        (Planned(BreakPod(PodFault.KILL), 4, 1),),
        needs=_IN_PODS,
        hypothesis=_POD_COMES_BACK,
    ),
    Scenario(
        "pod-freeze",
        "The leader's pod is frozen. Its peers elect a new leader, and the old leader catches up "
        "afterwards.",
        (Planned(BreakPod(PodFault.FREEZE), 4, 25),),
        duration_s=38,
        needs=_IN_PODS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "pod-cut-off",
        "All outgoing packets of the leader's pod are dropped. The remaining nodes keep serving.",
        (Planned(BreakPod(PodFault.CUT_OFF), 4, 30),),
        duration_s=44,
        needs=_IN_PODS,
        hypothesis=_KEEPS_SERVING,
    ),
    Scenario(
        "pod-disk-full",
        "The volume of the leader's pod is full. The cluster either keeps accepting writes or "
        "rejects them, and loses no acknowledged write.",
        (Planned(BreakPod(PodFault.FILL), 4, 10),),
        duration_s=24,
        needs=_IN_PODS,
        load=_SMALL_BODIES,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "pod-delete",
        "The leader's pod is deleted, as it would be during a node drain. The pod restarts at a "
        "new address while its peers keep serving.",
        (Planned(BreakPod(PodFault.DELETE), 4, 1),),
        needs=_IN_PODS,
        hypothesis=_POD_COMES_BACK,
    ),
)

SCENARIOS: tuple[Scenario, ...] = (
    *_NETWORK,
    *_PROCESSES,
    *_MACHINE,
    *_VERSIONS,
    *_CLUSTER,
    *_REBALANCING,
    *_DEPLOYMENT,
    *_HOSTS,
    *_PODS,
)

CLUSTER_NAMES: dict[str, str] = {
    scenario.name: scenario.name.replace("region-", "cluster-", 1).replace("member", "node")
    for scenario in _CLUSTER
}
"""Maps the released name of each cluster scenario to its preferred name. Both are accepted."""
