"""The state that a cluster must reach once faults have ended, judged from the simulated disks.

Each function returns a description of the first problem that it finds, or an empty string.
"""

from __future__ import annotations

import hashlib
import operator
import posixpath
from typing import TYPE_CHECKING

from rucket.cluster.members import holders_of
from rucket.cluster.placement import Rule
from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.model.records import NodeState
from rucket.ports.index import Table
from rucket.store.blobs.blob_ids import coding_of
from tests.simulation.cluster.safety import needed_to_read

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket.cluster.erasure import Profile
    from rucket.model.names import BlobId
    from tests.simulation.cluster.node import Node
    from tests.simulation.cluster.safety import SafetyChecker

_SPARE_COUNT_MIN = 2
"""While a node is down, every blob must tolerate this many more losses, if replicas do."""


def differing_rows(nodes: Mapping[str, Node]) -> str:
    """All nodes must run and have identical indexes."""
    digests = {}
    for node in nodes.values():
        if node.log is None or node.serving_blobs() is None:
            return f"node {node.name} is not running"
        digest = hashlib.sha256()
        for table in Table:
            rows = node.machine.index_file.tables[table]
            for key in rows.keys:
                digest.update(key + rows.by_key[key].value)
        digests[node.name] = digest.hexdigest()[:8]
    return "" if len(set(digests.values())) == 1 else f"the indexes differ: {digests}"


def wrongly_out(checker: SafetyChecker, running: Collection[str]) -> str:
    """No running node may be marked out."""
    out = [name for name, node in checker.nodes.items() if node.is_out and name in running]
    return f"the running nodes {out} are marked out" if out else ""


def _keeps_layout(checker: SafetyChecker, blob_id: BlobId, running_count: int) -> bool:
    """Whether a blob has slots, and too few nodes run for a dead node to be marked out.

    Such a blob is not re-encoded, so the dead node may have used up all of its parity.
    """
    return slot_count_of(blob_id) > 1 and running_count < checker.cluster_map.policy.replica_count


def missing_redundancy(checker: SafetyChecker, running: Collection[str]) -> str:
    """Every live blob must have full redundancy on the running nodes, where placement wants it."""
    placement = checker.cluster_map
    copy_count = placement.policy.replica_count
    members = [name for name, node in checker.nodes.items() if node.state is NodeState.MEMBER]
    usable = [name for name in members if name in running]
    for blob_id in sorted(checker.live):
        coding = coding_of(blob_id)
        holders = [name for name in holders_of(placement, blob_id) if name in usable]
        wanted = min(copy_count, len(usable))
        if coding is not None and len(usable) == len(members):
            wanted = sum(coding)
        elif coding is not None and _keeps_layout(checker, blob_id, len(usable)):
            wanted = max(coding[0], len(holders))
        elif coding is not None:
            tolerable = coding[0] + min(_SPARE_COUNT_MIN, copy_count - 1)
            slot_count = sum(
                min(checker.nodes[name].disk_count, slot_count_of(blob_id)) for name in usable
            )
            wanted = max(tolerable, min(sum(coding), slot_count))
        count = checker.count_on(blob_id, holders)
        if count < wanted or not checker.numbers(blob_id).keys() >= set(holders):
            return (
                f"{checker.describe(blob_id)} has {count} of {wanted} distinct copies on the "
                f"nodes {holders}"
            )
    return ""


def shared_disks(checker: SafetyChecker, running: Collection[str]) -> str:
    """A node must have a separate disk for each fragment that placement assigns to it."""
    for blob_id in sorted(checker.live):
        holders = holders_of(checker.cluster_map, blob_id) if slot_count_of(blob_id) > 1 else ()
        for name in sorted(set(holders).intersection(running)):
            paths = sorted(checker.inventories[name].copies.get(blob_id, ()))
            if len({path.split("/")[1] for path in paths}) < holders.count(name):
                return f"node {name} has too few disks for {checker.describe(blob_id)}: {paths}"
    return ""


def missing_zone_tolerance(checker: SafetyChecker, running: Collection[str]) -> str:
    """With zone-aware placement in several zones, every blob must survive the loss of any zone."""
    zone_of = {name: checker.nodes[name].location for name in running if name in checker.nodes}
    zones = sorted(set(zone_of.values()))
    if checker.cluster_map.policy.rule is not Rule.ZONE_AWARE or len(zones) < 2:
        return ""
    blob_ids = [it for it in sorted(checker.live) if not _keeps_layout(checker, it, len(zone_of))]
    for zone in zones:
        others = {name for name in zone_of if zone_of[name] != zone}
        for blob_id in blob_ids:
            if checker.count_on(blob_id, others) < needed_to_read(blob_id):
                return f"{checker.describe(blob_id)} is unreadable without {zone}: {zone_of}"
    return ""


def too_narrow(checker: SafetyChecker, configured: Profile) -> str:
    """No erasure-coded blob may have fewer data and parity fragments than a new blob would get.

    No blob may keep its slots after a conversion to one fragment per node.
    """
    wanted = checker.cluster_map.profile_for(configured)
    for blob_id in sorted(checker.live):
        coding = coding_of(blob_id)
        if slot_count_of(blob_id) > 1 and not checker.cluster_map.policy.is_per_disk:
            return f"{checker.describe(blob_id)} still has slots"
        if (
            wanted
            and coding
            and coding != wanted
            and all(map(operator.le, coding, wanted, strict=False))
        ):
            return f"{checker.describe(blob_id)} is narrower than {wanted}"
    return ""


def uncollected(checker: SafetyChecker, garbage: Collection[BlobId], nodes: Collection[str]) -> str:
    """The nodes must store no copy of the garbage."""
    left = [blob_id for blob_id in sorted(garbage) if checker.count_on(blob_id, nodes)]
    if not left:
        return ""
    return (
        f"{len(left)} of {len(garbage)} deleted blobs remain, such as {checker.describe(left[0])}"
    )


def left_over(checker: SafetyChecker) -> str:
    """No node may store garbage, orphans, or copies that placement assigns to other nodes."""
    placement = checker.cluster_map
    for name, inventory in checker.inventories.items():
        for blob_id in inventory.copies:
            if blob_id not in checker.live:
                return f"node {name} stores the unreferenced {checker.describe(blob_id)}"
            file_names = {posixpath.basename(path) for path in inventory.copies[blob_id]}
            file_count = len(file_names) if slot_count_of(blob_id) > 1 else 1
            if file_count > holders_of(placement, blob_id).count(name):
                return f"node {name} stores a surplus copy of {checker.describe(blob_id)}"
    return ""
