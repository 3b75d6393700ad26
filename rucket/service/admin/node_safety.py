"""Decides whether nodes or disks can be stopped or destroyed, based on redundancy and quorum.

The result is valid only at the time of the check. It does not prevent other nodes from being
stopped afterwards.

Source: Ceph's ``osd ok-to-stop`` and ``osd safe-to-destroy``.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.cluster.tolerance import Tolerance  # noqa: TC001 -- msgspec reads annotations
from rucket.model.algorithms.health import Health
from rucket.model.errors import LogPositionLostError, NoSuchNode, OperatingError
from rucket.model.records import NodeState
from rucket.ports.cluster import UNREACHABLE, VOTING_ROLES
from rucket.ports.database import DatabaseUnavailableError
from rucket.service.admin.redundancy_survey import (
    AffectedObject,
    Survey,
    affected_objects,
    survey,
    survey_for_stop,
    survey_new_blobs,
)
from rucket.service.admin.undelivered_events import why_events_need
from rucket.state.rows import agreed_placement, applied_position, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket.ports.cluster import BlobRedundancy, ClusterView, MemberView
    from rucket.ports.index import Snapshot
    from rucket.service.context import GatewayContext

EXAMPLE_COUNT_MAX: Final = 10
_BARRIER_S_MAX: Final = 10.0
_DEFAULT_REPLICA_COUNT: Final = 3
_NO_SPARE_BY_DESIGN: Final = (
    "These blobs have full redundancy and would stay readable, so repair cannot change this "
    "result. One more failure would destroy them until they have been rebuilt."
)


@enum.unique
class Check(enum.Enum):
    """The kind of safety check. Each value describes the risk, for use in error messages."""

    STOP = "would be unreadable"
    DESTROY = "would be lost, or left without a spare fragment or replica"
    DESTROY_STRICTLY = "would have less than full redundancy"


class Verdict(msgspec.Struct, frozen=True):
    """The result of a safety check.

    Attributes:
        reasons: The reasons why the action is unsafe. Empty if it is safe.
        checked_blobs: The number of blobs examined. The check stops at the first problem.
        objects: A sample of the objects at risk.
        devices: The devices that were checked, each as ``NODE:NUMBER``.
        notes: What else the check had to include, because it shares a disk with a device.
        tolerance: What the cluster can lose now, before the action.
    """

    nodes: tuple[str, ...]
    is_safe: bool
    reasons: tuple[str, ...] = ()
    checked_blobs: int = 0
    objects: tuple[AffectedObject, ...] = ()
    devices: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    tolerance: Tolerance | None = None


async def check_nodes(
    context: GatewayContext,
    names: Collection[str],
    check: Check,
    disk_counts: Mapping[str, int] | None = None,
) -> Verdict:
    """Checks whether the cluster can tolerate the absence of all these nodes at once.

    Args:
        disk_counts: The number of working disks that each of some other nodes loses as well.

    Raises:
        NoSuchNode: one of the nodes has never been a member of the cluster.
    """
    names = tuple(sorted(set(names)))
    if reasons := await _catch_up(context):
        return Verdict(names, is_safe=False, reasons=reasons)
    _require_known(context, names)
    writable = await _writable_nodes(context)
    if reasons := await _missing_quorum(context, names, writable):
        return Verdict(names, is_safe=False, reasons=reasons)
    available = _available_nodes(context)
    writable_disks = _writable_disks(context)
    found, reasons = await _survey_all(context, names, check, disk_counts or {})
    found = msgspec.structs.replace(
        found, findings=tuple(without_disks(each, disk_counts or {}) for each in found.findings)
    )
    # A node may have failed during the survey, after its replicas and fragments were counted.
    still_writable = await _writable_nodes(context)
    reasons = reasons or await _missing_quorum(context, names, still_writable)
    failed = (available - _available_nodes(context)) | ((available & writable) - still_writable)
    if not reasons and (others := sorted(failed - set(names))):
        reasons = (f"{', '.join(others)} became unavailable during the check. Check again.",)
    weakened = {
        name
        for name, count in _writable_disks(context).items()
        if count < writable_disks.get(name, 0)
    }
    if not reasons and (others := sorted(weakened - set(names))):
        reasons = (
            f"A disk of {', '.join(others)} became unavailable during the check. Check again.",
        )
    objects = await affected_objects(context, found.findings[:EXAMPLE_COUNT_MAX])
    if found.findings:
        down = sorted({name for blob in found.findings for name in blob.unreachable} - set(names))
        remedy = (
            f"Start {', '.join(down)}"
            if down
            else "Name fewer nodes" + " or devices" * bool(disk_counts)
        )
        reason = (
            f"At least {len(found.findings)} of the stored blobs {check.value}. {remedy} or wait "
            "for repair, and then check again."
        )
        reasons += (reason,)
        if check is Check.DESTROY and all(map(_is_complete_but_readable, found.findings)):
            reasons += (_NO_SPARE_BY_DESIGN,)
    if check is not Check.STOP and (reason := await why_events_need(context, context.index, names)):
        reasons += (reason,)
    examples = tuple(objects[:EXAMPLE_COUNT_MAX])
    return Verdict(names, not reasons, reasons, found.checked_count, examples)


def _is_complete_but_readable(blob: BlobRedundancy) -> bool:
    return blob.present_count >= blob.target_count and blob.remaining_count >= blob.required_count


def _writable_disks(context: GatewayContext) -> dict[str, int]:
    return {node.name: node.writable_disk_count for node in context.index.read(cluster_nodes)}


def without_disks(blob: BlobRedundancy, disk_counts: Mapping[str, int]) -> BlobRedundancy:
    """Deducts the files that some disks of each node may hold.

    A disk holds at most one file of a blob that counts. The nodes do not report which disk that is,
    so each of the disks is assumed to hold a file.
    """
    if disk_counts.keys().isdisjoint((*blob.holders, *blob.unreachable)):
        return blob
    lost_count = sum(min(count, blob.holders.count(name)) for name, count in disk_counts.items())
    remaining_count = max(0, blob.remaining_count - lost_count)
    return msgspec.structs.replace(blob, remaining_count=remaining_count, is_affected=True)


async def _catch_up(context: GatewayContext) -> tuple[str, ...]:
    """Waits for a read barrier. Returns the reason if that fails, and an empty tuple otherwise."""
    assert context.cluster is not None, "only the nodes of clusters are checked"
    try:
        await context.tasks.within(_BARRIER_S_MAX, context.cluster.read_barrier())
    except DatabaseUnavailableError as error:
        return (f"The metadata database is unavailable ({error}). See `rucket cluster status`.",)
    except (OperatingError, TimeoutError) as error:
        detail = str(error) or f"no response within {_BARRIER_S_MAX:g} s"
        return (f"This node cannot reach a quorum ({detail}). See `rucket cluster status`.",)
    return ()


async def _survey_all(
    context: GatewayContext, names: Collection[str], check: Check, disk_counts: Mapping[str, int]
) -> tuple[Survey, tuple[str, ...]]:
    """Searches for a blob at risk, first in the index and then among the blobs added meanwhile.

    Also returns the reason if the search is inconclusive.
    """

    def is_finding(blob: BlobRedundancy) -> bool:
        return is_at_risk(without_disks(blob, disk_counts), check)

    position, _ = context.index.read(applied_position)
    if check is Check.STOP:
        scanned = await survey_for_stop(context, is_finding, names, disk_counts.keys())
    else:  # Destroying a node loses data, so each blob must have been opened just now.
        scanned = await survey(context, is_finding, 1, excluded=names)
    if scanned.findings:
        return scanned, ()
    if reasons := await _catch_up(context):
        return scanned, reasons
    try:
        added = await survey_new_blobs(context, is_finding, names, position)
    except LogPositionLostError:
        return scanned, ("The log no longer has all writes since the check began. Check again.",)
    return Survey(added.findings, scanned.checked_count + added.checked_count, None), ()


async def _writable_nodes(context: GatewayContext) -> set[str]:
    """Queries every node, which also updates the health of a node that has only just frozen."""
    assert context.repair_backlog is not None, "only the nodes of clusters are checked"
    return await context.tasks.run_blocking(context.repair_backlog.writable_nodes)


def _available_nodes(context: GatewayContext) -> set[str]:
    assert context.repair_backlog is not None, "only the nodes of clusters are checked"
    health = context.repair_backlog.health()
    return {
        node.name
        for node in context.index.read(cluster_nodes)
        if node.state is not NodeState.GONE and health.get(node.name) != Health.FAILED.value
    }


def is_at_risk(blob: BlobRedundancy, check: Check) -> bool:
    """Returns whether stopping or destroying the nodes would put a blob at risk."""
    if not blob.is_affected:
        return False
    if check is Check.STOP:
        # A blob that is already lost for certain must not block every restart.
        is_lost = blob.present_count < blob.required_count and not blob.unreachable
        return blob.remaining_count < blob.required_count and not is_lost
    if check is Check.DESTROY_STRICTLY:
        return blob.remaining_count < blob.target_count
    # With two replicas, no node could ever be destroyed if a spare had to remain.
    spare_count = 1 if blob.target_count - blob.required_count > 1 else 0
    return blob.remaining_count < blob.required_count + spare_count


async def has_replica_quorum(context: GatewayContext) -> bool:
    """Returns whether enough nodes accept replicas for a write to succeed."""
    writable = await _writable_nodes(context)
    storage_nodes, majority = context.index.read(_replica_quorum)
    return len(storage_nodes & writable) >= majority


def _replica_quorum(snapshot: Snapshot) -> tuple[set[str], int]:
    """Returns the nodes that store replicas, and the number of them that a write needs."""
    choice = agreed_placement(snapshot).choice
    storage_nodes = {
        node.name for node in cluster_nodes(snapshot) if node.state is NodeState.MEMBER
    }
    copy_count = min(
        _DEFAULT_REPLICA_COUNT if choice is None else choice.copy_count, len(storage_nodes)
    )
    return storage_nodes, copy_count // 2 + 1


def _require_known(context: GatewayContext, names: Collection[str]) -> None:
    with context.index.snapshot() as snapshot:
        known = {node.name for node in cluster_nodes(snapshot)}
    if unknown := [name for name in names if name not in known]:
        raise NoSuchNode(
            f"The cluster has no node named {', '.join(map(repr, unknown))}. "
            "`rucket cluster list-nodes` shows its nodes."
        )


async def _missing_quorum(
    context: GatewayContext, names: Collection[str], writable: set[str]
) -> tuple[str, ...]:
    """Checks whether Raft and replica writes would still have a quorum without the named nodes.

    Returns the reason if they would not, and an empty tuple otherwise.
    """
    assert context.cluster is not None, "only the nodes of clusters are checked"
    assert context.repair_backlog is not None, "only the nodes of clusters are checked"
    view = _mark_failed_nodes(await context.cluster.view(), context.repair_backlog.health())
    with context.index.snapshot() as snapshot:
        storage_nodes, majority = _replica_quorum(snapshot)
        states = {node.name: node.state for node in cluster_nodes(snapshot)}
    gone = {name for name, state in states.items() if state is NodeState.GONE}
    if reason := _missing_raft_quorum(view, names, gone):
        return (reason,)
    writable = storage_nodes & writable
    remaining_count = len(writable - set(names))
    # Stopping a node that accepts no replicas changes nothing, and is the way to repair it.
    if remaining_count >= majority or writable.isdisjoint(names):
        return ()
    unwritable = ", ".join(sorted(storage_nodes - writable - set(names)))
    remedy = (
        f"Start {unwritable} with a working device first. If a node is full, free up or add disk "
        "space."
        if unwritable
        else "Name fewer nodes."
    )
    reason = (
        f"Only {remaining_count} of the nodes would accept replicas, but a write needs {majority}."
    )
    return (f"{reason} {remedy}",)


def _mark_failed_nodes(view: ClusterView, health: Mapping[str, str]) -> ClusterView:
    """Marks unresponsive nodes as unreachable.

    A frozen node would otherwise appear reachable, because its Raft connection stays open.
    """
    members = tuple(
        msgspec.structs.replace(each, role=UNREACHABLE)
        if health.get(each.name) == Health.FAILED.value
        else each
        for each in view.members
    )
    return msgspec.structs.replace(view, members=members)


def _missing_raft_quorum(view: ClusterView, names: Collection[str], gone: Collection[str]) -> str:
    voters = view.voters
    remaining_voters = [member for member in voters if member.name not in names]
    # A voter that has lost its Raft log is reachable as a learner, and cannot vote.
    voting = [
        each for each in remaining_voters if each.role in VOTING_ROLES and each.name not in gone
    ]
    majority = len(voters) // 2 + 1
    if len(voting) >= majority:
        return ""
    remedies = [_remedy_for(each, gone) for each in remaining_voters if each not in voting]
    kind = "voters" if view.uses_raft else "nodes"
    return (
        f"Only {len(voting)} of {len(voters)} {kind} would remain, and a quorum needs {majority}. "
        f"{' '.join(remedies) or 'Name fewer nodes.'}"
    )


def _remedy_for(voter: MemberView, gone: Collection[str]) -> str:
    if voter.name in gone:
        return f"Wait until another node replaces {voter.name} as a voter."
    if voter.role == UNREACHABLE:
        return f"Start {voter.name} first."
    return f"Wait until {voter.name} can vote again."
