"""Decides whether nodes can be stopped or destroyed, from the actual redundancy and quorum.

An answer describes the moment of the check and reserves nothing. Source: Ceph's ``osd ok-to-stop``
and ``osd safe-to-destroy``.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import NoSuchNode, OperatingError
from rucket.model.health import Health
from rucket.model.records import NodeState
from rucket.ports.cluster import UNREACHABLE
from rucket.service.redundancy_survey import AffectedObject, affected_objects, survey
from rucket.state.rows import agreed_placement, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from rucket.ports.cluster import BlobRedundancy, ClusterView
    from rucket.service.gateway import Gateway

EXAMPLE_COUNT_MAX: Final = 10
_BARRIER_S_MAX: Final = 10.0
_DEFAULT_COPY_COUNT: Final = 3


@enum.unique
class Check(enum.Enum):
    """What must remain true without the nodes. The value completes a refusal's message."""

    STOP = "would be unreadable"
    DESTROY = "would be lost, or left without a spare fragment or replica"
    DESTROY_STRICTLY = "would have less than full redundancy"


class Verdict(msgspec.Struct, frozen=True):
    """The answer to a check.

    Attributes:
        reasons: why the action is unsafe. Empty if it is safe.
        checked_blobs: how many blobs were examined. The check ends early once it has a reason.
        objects: some of the objects at risk.
    """

    nodes: tuple[str, ...]
    is_safe: bool
    reasons: tuple[str, ...] = ()
    checked_blobs: int = 0
    objects: tuple[AffectedObject, ...] = ()


async def check_nodes(gateway: Gateway, names: Collection[str], check: Check) -> Verdict:
    """Checks whether the cluster can do without all of these nodes at the same time.

    Raises:
        NoSuchNode: a name has never belonged to the cluster.
    """
    assert gateway.cluster is not None, "only the nodes of clusters are checked"
    names = tuple(sorted(set(names)))
    try:
        await gateway.tasks.within(_BARRIER_S_MAX, gateway.cluster.read_barrier())
    except (OperatingError, TimeoutError) as error:
        detail = str(error) or f"no response within {_BARRIER_S_MAX:g} s"
        reason = f"This node cannot reach a quorum ({detail}). See `rucket cluster status`."
        return Verdict(names, is_safe=False, reasons=(reason,))
    _require_known(gateway, names)
    if reasons := tuple(_missing_quorums(gateway, await gateway.cluster.view(), names)):
        return Verdict(names, is_safe=False, reasons=reasons)
    found = await survey(gateway, lambda blob: is_at_risk(blob, check), 1, excluded=names)
    # A node may have failed during the survey.
    reasons = tuple(_missing_quorums(gateway, await gateway.cluster.view(), names))
    objects = await affected_objects(gateway, found.findings[:EXAMPLE_COUNT_MAX])
    if found.findings:
        down = sorted({name for blob in found.findings for name in blob.unreachable} - set(names))
        remedy = f"Start {', '.join(down)}" if down else "Name fewer nodes"
        reason = (
            f"At least {len(found.findings)} of the stored blobs {check.value}. {remedy} or wait "
            "for repair, and then check again."
        )
        reasons += (reason,)
    examples = tuple(objects[:EXAMPLE_COUNT_MAX])
    return Verdict(names, not reasons, reasons, found.checked_count, examples)


def is_at_risk(blob: BlobRedundancy, check: Check) -> bool:
    """Whether a blob forbids the action."""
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


def _require_known(gateway: Gateway, names: Collection[str]) -> None:
    with gateway.index.snapshot() as snapshot:
        known = {node.name for node in cluster_nodes(snapshot)}
    if unknown := [name for name in names if name not in known]:
        raise NoSuchNode(
            f"The cluster has no node named {', '.join(map(repr, unknown))}. "
            "`rucket cluster list-nodes` shows its nodes."
        )


def _missing_quorums(gateway: Gateway, view: ClusterView, names: Collection[str]) -> Iterator[str]:
    """The reasons why Raft or writes of replicas would lack a quorum without the nodes."""
    assert gateway.repair_backlog is not None, "only the nodes of clusters are checked"
    down = {member.name for member in view.members if member.role == UNREACHABLE}
    voters = {member.name for member in view.members if member.is_voter}
    left_count, majority = len(voters - down - set(names)), len(voters) // 2 + 1
    if left_count < majority:
        others = sorted((voters & down) - set(names))
        remedy = f"Start {', '.join(others)} first." if others else "Name fewer nodes."
        yield (
            f"Only {left_count} of {len(voters)} voters would remain, and a quorum needs "
            f"{majority}. {remedy}"
        )
        return
    with gateway.index.snapshot() as snapshot:
        choice = agreed_placement(snapshot).choice
        storing = {node.name for node in cluster_nodes(snapshot) if node.state is NodeState.MEMBER}
    copy_count = min(_DEFAULT_COPY_COUNT if choice is None else choice.copy_count, len(storing))
    health = gateway.repair_backlog.health()
    writable = {name for name in storing if health.get(name, Health.FAILED) != Health.FAILED}
    left_count, majority = len(writable - set(names)), copy_count // 2 + 1
    if left_count < majority:
        yield (
            f"Only {left_count} of the nodes would accept replicas, and a write needs {majority}. "
            "Start the nodes that are down, or name fewer nodes."
        )
