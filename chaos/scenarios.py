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
from chaos.group import Members, Whom
from chaos.group_faults import At, CutOff, Far, Remove, Split, Way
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
"""Allows for a disk repair followed by a server start on a busy machine."""
_MEMBERS = frozenset({Need.CLUSTER})
_GOES_ON = Hypothesis(fault_success_share_min=0.7, recovery_s_max=_START_S_MAX)
"""A request to a dead node fails, and the client then switches to another node."""
_REGIONS = frozenset({Need.DEPLOYMENT})
_DESCRIBED = Load(client_count=4, key_count=4, sizes_bytes=(100, 9_000, 60_000), is_described=True)
_SMALL_STORE = {
    "storage.wal": {"segment_size_bytes": 4 * 1024 * 1024},
}


def _again_and_again(fault: Network) -> tuple[Planned, ...]:
    """Schedule a fault every half second from 4 s to 12 s.

    A connection that a toxic spares stays unaffected for as long as the toxic lasts, and clients
    reuse such connections. Repeating the fault gives each connection many chances to be hit.
    """
    return tuple(Planned(fault, 4 + 0.5 * number, 0.25) for number in range(16))


_NETWORK = (
    Scenario(
        "latency",
        "A slow line costs time and nothing else.",
        (Planned(Network("150 ms", (Toxic("latency", attributes={"latency": 150}),)), 4, 8),),
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "jitter",
        "A line whose delay changes from packet to packet costs time and nothing else.",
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
        "Bodies that trickle at 400 KB/s are neither cut nor refused.",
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
        "Requests and answers in crumbs of 64 bytes are understood as if whole.",
        (
            Planned(
                Network(
                    "crumbs",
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
        "A connection that is reset in the middle leaves no half object.",
        _again_and_again(
            Network("resets", (Toxic("reset_peer", toxicity=0.5, attributes={"timeout": 20}),))
        ),
        hypothesis=_MET,
    ),
    Scenario(
        "reset-upload",
        "An upload that is reset on its way to the server leaves no half object.",
        _again_and_again(
            Network(
                "resets on the way up", (Toxic("reset_peer", "upstream", 0.5, {"timeout": 20}),)
            )
        ),
        hypothesis=_MET,
    ),
    Scenario(
        "cut-answers",
        "Answers that end after 50 KB are seen to be short, never taken for whole.",
        (Planned(Network("50 KB", (Toxic("limit_data", attributes={"bytes": 50_000}),)), 4, 8),),
    ),
    Scenario(
        "black-hole",
        "Bytes that vanish in both directions end in a time-out; the outcome stays open.",
        (
            Planned(
                Network(
                    "nothing gets through",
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
        "Requests arrive, answers don't: what was done stays done, though no client was told.",
        (Planned(Network("no answers", (Toxic("timeout", attributes={"timeout": 0}),)), 5, 5),),
        duration_s=22,
    ),
    Scenario(
        "flapping",
        "A line that goes down and up again is used whenever it is up.",
        tuple(Planned(Unreachable(), start_s, 1) for start_s in (4.0, 6.5, 9.0, 11.5)),
        duration_s=20,
    ),
)

_PROCESSES = (
    Scenario(
        "kill-all",
        "kill -9 of the whole server loses nothing that was acknowledged.",
        (Planned(KillAll(), 5, 1), Planned(KillAll(), 11, 1)),
        duration_s=22,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
        needs=frozenset({Need.COMMAND}),
    ),
    Scenario(
        "restart-storm",
        "Killed again right after every start, it still comes back with everything.",
        tuple(Planned(KillAll(), 4 + 2.5 * number, 0.2) for number in range(5)),
        duration_s=26,
        needs=frozenset({Need.COMMAND}),
        hypothesis=Hypothesis(calm_success_share_min=0.9, recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "kill-node",
        "The node process is killed; it comes back by itself, commits in doubt included.",
        (
            Planned(KillOne(Role.NODE), 4, 0),
            Planned(KillOne(Role.NODE), 9, 0),
        ),
        needs=_OWN,
    ),
    Scenario(
        "kill-gateway",
        "One gateway process is killed; the others serve on.",
        tuple(Planned(KillOne(Role.GATEWAY), start_s, 0) for start_s in (4.0, 7.0, 10.0)),
        needs=_OWN,
    ),
    Scenario(
        "kill-maintenance",
        "The maintenance process is killed; clients don't notice.",
        tuple(Planned(KillOne(Role.MAINTENANCE), start_s, 0) for start_s in (4.0, 7.0, 10.0)),
        needs=_OWN,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "pause-node",
        "The node process stands still for five seconds: writes wait, reads go on.",
        (Planned(Pause(Role.NODE), 5, 5),),
        duration_s=22,
        needs=_OWN,
        load=Load(reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READS_GO_ON),
    ),
    Scenario(
        "pause-all",
        "All processes stand still, as on a machine that is suspended, and go on.",
        (Planned(Pause(Role.GROUP), 5, 4),),
        duration_s=20,
        needs=_OWN,
    ),
)

_MACHINE = (
    Scenario(
        "disk-full",
        "With no room left writes are refused and reads go on; with room again all is well.",
        (Planned(DiskFull(), 5, 6),),
        duration_s=24,
        needs=frozenset({Need.OWN_SERVER, Need.SMALL_DISK}),
        load=replace(_SMALL_BODIES, reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READS_GO_ON),
        settings=_SMALL_STORE,
    ),
    Scenario(
        "disk-slow",
        "A disk that takes 30 writes a second costs time and nothing else.",
        (Planned(DiskSlow(30), 5, 8),),
        duration_s=24,
        needs=frozenset({Need.OWN_SERVER, Need.SLOW_DISK}),
        load=_SMALL_BODIES,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "disk-read-only",
        "A disk that the kernel takes read-only refuses writes and serves reads; repaired, it has "
        "all that was acknowledged.",
        (Planned(DiskReadOnly(), 5, 6),),
        duration_s=26,
        needs=frozenset({Need.OWN_SERVER, Need.LOOP_DISK}),
        load=Load(reader_count=_READERS),
        hypothesis=Hypothesis(fault_read_share_min=_READS_GO_ON, recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "clock-ahead",
        "The server's clock jumps five minutes ahead and back: nothing goes back in time.",
        (Planned(ClockJump(300), 5, 5),),
        needs=frozenset({Need.OWN_SERVER, Need.FAKE_CLOCK}),
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "clock-behind",
        "The server's clock falls five minutes behind: newer versions still look newer.",
        (Planned(ClockJump(-300), 5, 5),),
        needs=frozenset({Need.OWN_SERVER, Need.FAKE_CLOCK}),
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
)

_VERSIONS = (
    Scenario(
        "versions-reset",
        "Over connections that break no version is lost, changed or out of order.",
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
        "kill -9 of the whole server loses, changes and reorders no acknowledged version.",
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
        "kill -9 of the leader: the other nodes elect another one, and lose nothing.",
        (Planned(At(Whom.LEADER, KillAll()), 5, 6), Planned(At(Whom.LEADER, KillAll()), 17, 3)),
        duration_s=30,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-follower-kill",
        "kill -9 of a follower: clients of other nodes notice nothing.",
        (Planned(At(Whom.FOLLOWER, KillAll()), 5, 6),),
        duration_s=24,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-kill-all",
        "kill -9 of all nodes at once loses nothing that was acknowledged.",
        (Planned(At(Whom.ALL, KillAll()), 5, 1),),
        duration_s=24,
        needs=_MEMBERS,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "region-leader-pause",
        "The leader stands still; when it goes on, it knows that it has lost leadership.",
        (Planned(At(Whom.LEADER, Pause(Role.GROUP)), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-leader-cut-off",
        "The leader is cut off from the other nodes: it answers nothing outdated.",
        (Planned(CutOff(Whom.LEADER), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-leader-not-heard",
        "The leader hears the other nodes, and they don't hear it: they elect another one.",
        (Planned(CutOff(Whom.LEADER, Way.OUT), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-follower-not-hearing",
        "A node that hears no other, and is heard, doesn't disturb the cluster.",
        (Planned(CutOff(Whom.FOLLOWER, Way.IN), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-slow-member",
        "A node that is 200 ms away doesn't slow down the majority.",
        (Planned(Far(Whom.FOLLOWER, 200), 5, 8),),
        duration_s=20,
        needs=_MEMBERS,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "region-split",
        "Split into parts without a majority, no node answers anything outdated; joined, all go "
        "on.",
        (Planned(Split(), 5, 8),),
        duration_s=28,
        needs=_MEMBERS,
    ),
    Scenario(
        "region-disk-lost",
        "A node that comes back with an empty disk is filled again, while the others go on.",
        (Planned(At(Whom.FOLLOWER, LoseDisk()), 5, 3),),
        duration_s=26,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-old-copy",
        "A node that starts from an old copy of its disk is filled again, and nothing is lost.",
        (Planned(At(Whom.FOLLOWER, RestoreSnapshot()), 4, 8),),
        duration_s=30,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-log-damaged",
        "A node with a damaged log is filled by the other nodes, without a command.",
        (Planned(At(Whom.FOLLOWER, DamageLog()), 5, 3),),
        duration_s=26,
        needs=_MEMBERS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-node-removed",
        "A healthy node is removed while another one is away, then the leader dies: nothing is "
        "lost, the cluster goes on, and the removed node comes back as a new one.",
        (
            Planned(At(Members((4,)), KillAll()), 4, 12),
            Planned(Remove(Members((3,))), 7, 20),
            Planned(At(Whom.LEADER, KillAll()), 20, 4),
        ),
        duration_s=60,
        needs=_MEMBERS,
        member_count_min=5,
        hypothesis=Hypothesis(fault_success_share_min=0.5, recovery_s_max=4 * _START_S_MAX),
    ),
    Scenario(
        "region-member-stays-away",
        "One of five nodes stays away, and another one loses its disk: the others make their "
        "replicas, and nothing is lost.",
        (
            Planned(At(Members((4,)), KillAll()), 4, 20),
            Planned(At(Members((1,)), LoseDisk()), 16, 3),
        ),
        duration_s=40,
        needs=_MEMBERS,
        settings={"cluster": {"out_after_s": 3, "repair_fill_max": 1}},
        hypothesis=_GOES_ON,
        member_count_min=5,
    ),
    Scenario(
        "region-clock-ahead",
        "The leader's clock is five minutes ahead, and it is killed: with the next leader nothing "
        "goes back in time.",
        (
            Planned(At(Whom.LEADER, ClockJump(300)), 4, 14),
            Planned(At(Whom.LEADER, KillAll()), 8, 4),
        ),
        duration_s=30,
        needs=_MEMBERS | {Need.FAKE_CLOCK},
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-disk-full",
        "The leader's disk is full: the cluster goes on, or refuses writes and loses none.",
        (Planned(At(Whom.LEADER, DiskFull()), 5, 8),),
        duration_s=28,
        needs=_MEMBERS | {Need.SMALL_DISK},
        load=_SMALL_BODIES,
        settings=_SMALL_STORE,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-random",
        "Random faults, several at a time, lose nothing and show nothing outdated; afterwards, "
        "all go on. Each seed has a plan of its own.",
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
_REBALANCES = replace(_GOES_ON, calm_success_share_min=0.95)
"""The calm periods last a few seconds, so one request can be more than 1 % of them."""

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
        "Regions that are 80 ms apart each way answer as fast as one alone, and end up the same.",
        (Planned(Far(Whom.NEAREST, 80), 4, 10),),
        duration_s=20,
        needs=_REGIONS,
        load=_DESCRIBED,
        hypothesis=_SERVED_ALL_THE_WHILE,
    ),
    Scenario(
        "regions-cut",
        "Regions that can't reach each other change the same keys; joined, they agree on every "
        "version, and lack none.",
        (Planned(CutOff(Whom.NEAREST), 4, 10),),
        duration_s=20,
        needs=_REGIONS,
        load=replace(_DESCRIBED, keeps_versions=True),
        hypothesis=replace(_SERVED_ALL_THE_WHILE, apart_count_min=100),
    ),
    Scenario(
        "regions-one-way",
        "One region hears the other and isn't heard: nothing deleted comes back, nothing is lost.",
        (Planned(CutOff(Whom.NEAREST, Way.OUT), 4, 10),),
        duration_s=20,
        needs=_REGIONS,
        load=_DESCRIBED,
        hypothesis=replace(_SERVED_ALL_THE_WHILE, apart_count_min=4),
    ),
    Scenario(
        "region-lost",
        "kill -9 of a whole region: clients of the one endpoint go on with another one, and what "
        "only the lost one had is counted.",
        (Planned(At(Whom.NEAREST, KillAll()), 6, 8),),
        duration_s=26,
        needs=_REGIONS | {Need.FRONT},
        load=replace(_DESCRIBED, keeps_versions=True),
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "region-lost-alone",
        "kill -9 of a region that the others haven't heard of for a second: what only it had comes "
        "with it when it is back.",
        (Planned(CutOff(Whom.NEAREST), 5, 10), Planned(At(Whom.NEAREST, KillAll()), 6, 8)),
        duration_s=26,
        needs=_REGIONS | {Need.FRONT},
        load=replace(_DESCRIBED, keeps_versions=True),
        hypothesis=replace(_GOES_ON, apart_count_min=10),
    ),
)

_ON_HOSTS = frozenset({Need.HOSTS})

_HOSTS = (
    Scenario(
        "host-kill",
        "kill -9 of the leader on its host: systemd starts it again, and the others go on.",
        (Planned(BreakHost(HostFault.KILL), 4, 1),),
        needs=_ON_HOSTS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "host-freeze",
        "The leader stands still: the others choose another one, and it catches up.",
        (Planned(BreakHost(HostFault.FREEZE), 4, 15),),
        duration_s=28,
        needs=_ON_HOSTS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "host-cut-off",
        "Neither clients nor other nodes reach the leader's host: the others go on.",
        (Planned(BreakHost(HostFault.CUT_OFF), 4, 20),),
        duration_s=34,
        needs=_ON_HOSTS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "host-disk-full",
        "The disk of the leader's host is full: the cluster goes on, or refuses writes and loses "
        "none.",
        (Planned(BreakHost(HostFault.FILL), 4, 10),),
        duration_s=24,
        needs=_ON_HOSTS,
        load=_SMALL_BODIES,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "host-reboot",
        "The leader's host is rebooted: its node comes back by itself, and the others go on.",
        (Planned(BreakHost(HostFault.REBOOT), 4, 1),),
        needs=_ON_HOSTS,
        hypothesis=replace(_GOES_ON, recovery_s_max=300),
    ),
)

_IN_PODS = frozenset({Need.PODS})
_POD_COMES_BACK = replace(_GOES_ON, recovery_s_max=300)

_PODS = (
    Scenario(
        "pod-kill",
        "kill -9 of the leader in its pod: Kubernetes makes it anew, and the others go on.",
        (Planned(BreakPod(PodFault.KILL), 4, 1),),
        needs=_IN_PODS,
        hypothesis=_POD_COMES_BACK,
    ),
    Scenario(
        "pod-freeze",
        "The leader's pod stands still: the others choose another leader, and it catches up.",
        (Planned(BreakPod(PodFault.FREEZE), 4, 25),),
        duration_s=38,
        needs=_IN_PODS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "pod-cut-off",
        "No packet leaves the leader's pod: the others go on.",
        (Planned(BreakPod(PodFault.CUT_OFF), 4, 30),),
        duration_s=44,
        needs=_IN_PODS,
        hypothesis=_GOES_ON,
    ),
    Scenario(
        "pod-disk-full",
        "The volume of the leader's pod is full: the cluster goes on, or refuses writes and loses "
        "none.",
        (Planned(BreakPod(PodFault.FILL), 4, 10),),
        duration_s=24,
        needs=_IN_PODS,
        load=_SMALL_BODIES,
        hypothesis=Hypothesis(recovery_s_max=_START_S_MAX),
    ),
    Scenario(
        "pod-delete",
        "The leader's pod is deleted, as by a drain: it comes back at another address, and the "
        "others go on.",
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
