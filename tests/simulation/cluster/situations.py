"""The situations that runs are meant to reach. A total of 0 over many seeds shows a blind spot."""

from __future__ import annotations

import enum


@enum.unique
class Situation(enum.StrEnum):
    """A situation is counted when it has happened, not when a plan asks for it."""

    NODES_3 = "3 nodes"
    NODES_4_TO_6 = "4 to 6 nodes"
    NODES_7_TO_9 = "7 to 9 nodes"
    NODES_10_TO_13 = "10 to 13 nodes"
    ZONES = "zone-aware placement"
    ERASURE_CODING = "erasure-coded blobs"
    SLOTS = "several fragments per node"
    CONVERTED = "converted to fragments per disk"
    CONVERTED_BACK = "converted back to fragments per node"
    RULE_CHANGED = "placement rule changed"
    REPLICA_COUNT_CHANGED = "replica count changed"
    NODE_JOINED = "node joined"
    SEVERAL_JOINED = "several nodes joined at once"
    NODE_LEFT = "node left"
    REBALANCE_PAUSED = "rebalancing paused during a change"
    DISK_LOST = "disk lost"
    DISK_LOST_IN_CHANGE = "disk lost during a membership change"
    DEVICE_LOST = "device lost"
    DEVICE_LOST_IN_CHANGE = "device lost during a membership change"
    DEVICE_RETURNED = "device returned without a restart"
    DEVICE_REPLACED = "device replaced without a restart"
    DEVICE_FAULT = "disk fault on a running node"
    DEVICE_FAULT_IN_REPAIR = "disk fault during a repair"
    DEVICE_FAULT_IN_CONVERSION = "disk fault during a conversion"
    REJOINED = "node rejoined with its devices"
    DISK_FULL = "disk full"
    DISK_FULL_IN_CHANGE = "disk full during a membership change"
    ZONE_RETURNED = "zone left and returned"
    PROCESS_PAUSED = "process paused"
    CLOCK_STEPPED = "wall clock stepped"
    NODE_ISOLATED = "node isolated"
    ONE_WAY_PARTITION = "asymmetric partition"
    BLOB_PORT_PARTITION = "asymmetric partition of the blob port"
    DUPLICATE_FRAGMENTS = "duplicate fragments"
    CRASH = "process killed or power cut"
    SNAPSHOT_INSTALLED = "snapshot installed"
    NODE_OUT = "node marked out"
    REPAIRED = "copies rebuilt"
    REENCODED = "blobs re-encoded"
    REVOKED_KEY_REFUSED = "revoked key refused"
    STOP_APPROVED = "node stopped after ok-to-stop"
    DESTRUCTION_APPROVED = "disk replaced after safe-to-destroy"
    APPROVAL_REFUSED = "ok-to-stop or safe-to-destroy refused"
    DEVICE_DRAINED = "device destroyed after its drain"
    STAYED_DEAD = "converged with a dead node"
    STAYED_STUCK = "garbage collected with a stuck node"
    STAYED_FULL = "garbage collected with a full node"


def size_of(node_count: int) -> Situation:
    """The size class of a cluster."""
    if node_count <= 3:
        return Situation.NODES_3
    if node_count <= 6:
        return Situation.NODES_4_TO_6
    return Situation.NODES_7_TO_9 if node_count <= 9 else Situation.NODES_10_TO_13
