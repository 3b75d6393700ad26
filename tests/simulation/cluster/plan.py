"""The parameters of a run, which a seed decides before anything starts."""

from __future__ import annotations

import random
import string
from dataclasses import dataclass, replace
from typing import Final

from rucket.cluster.blobs.replicated_blobs import DEFAULT_PROFILE
from rucket.cluster.erasure import Profile
from rucket.cluster.placement import DEFAULT_REPLICA_COUNT, Rule
from tests.simulation.world import DEVICES

NAMES: Final = tuple(string.ascii_lowercase[:13])
FAULTS: Final = (
    "isolate_node",
    "block_one_way",
    "block_blob_port",
    "pause_process",
    "step_clock",
    "fill_disk",
    "lose_disk",
    "lose_device",
    "lose_zone",
    "duplicate_fragments",
)
"""The names of the methods of `RandomFaults` that inject a fault."""

MAINTENANCE: Final = ("stop_node", "replace_disk", "drain_device")
"""The names of the methods of `RandomFaults` that act on a claim by Rucket."""

DISK_FAULTS: Final = ("swap_disk", "return_disk", "lose_data_directory")
"""The names of the methods of `RandomFaults` that need `Plan.watches_devices`."""

NO_CRASHES_S: Final = 1000.0
DISK_SEEDS_START: Final = 100
_NODE_COUNTS = (3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 6, 6, 6, 6, 7, 7, 8, 9, 10, 11, 12, 13)
_LARGE_NODE_COUNT = 8


@dataclass(frozen=True, slots=True)
class Plan:
    """The defaults describe a cluster without faults that erasure-codes or packs all it can.

    Attributes:
        node_count: the number of nodes at the start.
        zone_count: nodes are assigned to this many zones in turn. With 0 they have no location.
        faults_s: how long faults are injected.
        faults: a subset of `FAULTS`. Runs with few kinds of faults get further with each kind.
        crash_pause_s_max: the longest time between two crashes of a node.
        join_count: the number of nodes that join at once.
        new_placement: the rule and the replica count that a rolling restart switches to.
        lasting_fault: "dead", "stuck" or "full": the state in which one node stays at the end.
        reader_lease_s: how long garbage collection may wait for an unresponsive reader.
        maintenance: a subset of `MAINTENANCE`.
        watches_devices: whether nodes check their devices periodically, and may rejoin with them.
        scrubs: whether the scrubber runs.
        checkpoint_log_bytes: the growth of the log that makes a checkpoint due.
        device_counts: the nodes get these numbers of devices in turn. Each device is a disk.
        is_per_disk: whether a node may hold several fragments of a blob from the start.
        converts: whether a rolling restart switches `is_per_disk` while faults are injected.
        disk_faults: names from `DISK_FAULTS`. Each entry is injected at most once.
    """

    node_count: int
    zone_count: int = 0
    rule: Rule = Rule.REPLICATED
    client_count: int = 0
    request_count: int = 0
    inline_size_bytes_max: int = 0
    packed_size_bytes_max: int = 16 * 1024
    fragments: Profile = DEFAULT_PROFILE
    fragments_from_bytes: int = 1
    has_short_journals: bool = False
    faults_s: float = 0.0
    faults: tuple[str, ...] = ()
    crash_pause_s_max: float = NO_CRASHES_S
    join_count: int = 0
    shrinks: bool = False
    new_placement: tuple[Rule, int] | None = None
    pauses_rebalancing: bool = False
    lasting_fault: str = ""
    reader_lease_s: float = 10.0
    maintenance: tuple[str, ...] = ()
    watches_devices: bool = False
    scrubs: bool = False
    checkpoint_log_bytes: int = 64 * 1024
    device_counts: tuple[int, ...] = (2,)
    is_per_disk: bool = False
    converts: bool = False
    disk_faults: tuple[str, ...] = ()
    compresses: bool = False

    def device_paths(self, name: str) -> list[str]:
        """The paths of a node's devices."""
        count = self.device_counts[NAMES.index(name) % len(self.device_counts)]
        if self.watches_devices:  # No device may be inside the data directory.
            return [f"/disk{number + 1}" for number in range(count)]
        return [*DEVICES.values(), *(f"/disk{number}" for number in range(len(DEVICES), count))]

    @classmethod
    def of(cls, seed: int) -> Plan:
        """The plan of a seed. From `DISK_SEEDS_START` on, every fourth seed uses slots."""
        if seed < DISK_SEEDS_START or seed % 4:
            return cls._draw(seed, _NODE_COUNTS)
        source, plan = random.Random(f"{seed}/disks"), cls._draw(seed, (3, 3, 3, 4, 5))
        converts = source.random() < 0.5
        swaps = "drain_device" not in plan.maintenance  # A drain changes the node's devices.
        return replace(
            plan,
            device_counts=source.choice(((2,), (2,), (4,), (3, 2, 4), (5,))),
            is_per_disk=not converts or source.random() < 0.4,
            converts=converts,
            new_placement=None,
            fragments_from_bytes=min(plan.fragments_from_bytes, 3000),
            # A node with slots needs a replacement for a lost device.
            faults=tuple(each for each in plan.faults if each != "lose_device"),
            watches_devices=swaps,
            disk_faults=(*DISK_FAULTS, source.choice(DISK_FAULTS)) if swaps else (),
        )

    @classmethod
    def _draw(cls, seed: int, node_counts: tuple[int, ...]) -> Plan:
        """Large clusters get short runs, because each node costs CPU time."""
        source = random.Random(f"{seed}/cluster")
        node_count = source.choice(node_counts)
        is_large = node_count >= _LARGE_NODE_COUNT
        zone_count = source.choice((0, 2, 3, 3, 3, 4) if node_count > 4 else (0, 0, 3))
        rule = Rule.ZONE_AWARE if zone_count and source.random() < 0.6 else Rule.REPLICATED
        new_placement = None
        if zone_count and source.random() < (0.9 if rule is Rule.REPLICATED else 0.15):
            other = Rule.ZONE_AWARE if rule is Rule.REPLICATED else Rule.REPLICATED
            new_placement = other, DEFAULT_REPLICA_COUNT
        elif source.random() < 0.1:
            new_placement = rule, DEFAULT_REPLICA_COUNT - 1
        return cls(
            node_count=node_count,
            zone_count=zone_count,
            rule=rule,
            client_count=source.randint(1, 2 if is_large else 3),
            request_count=source.randint(15, 30 if is_large else 70),
            inline_size_bytes_max=source.choice((0, 300, 2048)),
            packed_size_bytes_max=source.choice((0, 16 * 1024)),
            fragments_from_bytes=source.choice((1, 1, 3000, 3000, 1024 * 1024)),
            has_short_journals=source.random() < 0.5,
            faults_s=source.uniform(5.0, 9.0 if is_large else 18.0),
            faults=tuple(source.sample(FAULTS, source.randint(2, 6))),
            crash_pause_s_max=source.choice((0.7, 2.0, 5.0, NO_CRASHES_S)) * node_count,
            join_count=min(source.choice((0, 0, 0, 1, 2, 3)), len(NAMES) - node_count),
            shrinks=source.random() < 0.35,
            new_placement=new_placement,
            pauses_rebalancing=source.random() < 0.3,
            lasting_fault=source.choice(("", "dead", "dead", "stuck", "full") + ("",) * is_large),
            fragments=source.choice(
                (DEFAULT_PROFILE, DEFAULT_PROFILE, Profile(4, 2), Profile(2, 2))
            ),
            maintenance=tuple(source.sample(MAINTENANCE, source.randint(0, 2))),
            scrubs=source.random() < 0.3,
            checkpoint_log_bytes=source.choice((32, 64, 192)) * 1024,
        )
