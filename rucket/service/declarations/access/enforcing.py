"""Stores the record of the declared access, and brings the stored access in line with it.

The record is committed first. Every later step can be repeated from it, so any node completes the
work of a node that has crashed.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import OperationAborted, S3Error
from rucket.service.commits import committed, new_commit_id
from rucket.service.declarations.access.deciding import Decision, fingerprint_of
from rucket.service.declarations.plan import catch_up
from rucket.state.commands import PutEntities
from rucket.state.declarations import DECLARED_BEFORE, DECLARED_BY_NODE, DECLARED_VALUE
from rucket.state.outcomes import Conflicted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import EntityWrite
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import Declarations
    from rucket.state.declarations import DeclaredValue

_ATTEMPTS_MAX: Final = 8
_ITEMS_PER_COMMIT: Final = 16
"""A record can contain two policies of 20 KB each, and a commit also carries the replaced one."""

_logger = logging.getLogger(__name__)


async def record_access(
    context: ServiceContext, declarations: Declarations, node: str, *, is_caught_up: bool
) -> Decision:
    """Decides about each item, and stores the result if the cluster version allows it.

    Args:
        is_caught_up: Whether this region has the changes of the other regions. If not, an item
            that does not exist here is left for later, because its record may still arrive.

    Raises:
        OperatingError: The node cannot read or commit now. The call can be repeated.
    """
    while True:  # A conflict means that another node has recorded its decision.
        decision = Decision(context, declarations, node)
        if not is_caught_up:
            for key in decision.records.keys() - decision.stored.keys():
                if decision.item(key).stored() is None:
                    del decision.records[key]
        try:
            if decision.is_recorded:
                await _store(
                    context, decision, is_declaring=is_caught_up and not declarations.is_empty
                )
        except OperationAborted:
            await catch_up(context)
        else:
            return decision


async def _store(context: ServiceContext, decision: Decision, *, is_declaring: bool) -> None:
    fingerprints = decision.fingerprints()
    memory = {key: it for key, it in fingerprints.items() if key in decision.records}
    changed = [key for key, it in decision.records.items() if it != decision.stored.get(key)]
    last: list[EntityWrite] = []
    if memory != (decision.remembered or {}) or (is_declaring and decision.remembered is None):
        last = [DECLARED_BY_NODE.write(decision.node_key, memory)]
        for key in (it for it in memory if it.startswith("key/")):
            last += decision.secrets.writes_for(decision.value_of(key))
    # The node's file is remembered last, so that a crash does not make it look unchanged.
    for start in range(0, max(len(changed), bool(last)), _ITEMS_PER_COMMIT):
        keys = changed[start : start + _ITEMS_PER_COMMIT]
        writes = [write for key in keys for write in _writes(decision, key)]
        writes += last if start + _ITEMS_PER_COMMIT >= len(changed) else []
        seen = [DECLARED_VALUE.write(key, decision.stored.get(key)) for key in keys]
        await _commit(context, writes, seen)


def _writes(decision: Decision, key: str) -> list[EntityWrite]:
    record = decision.records[key]
    # The base is marked too, because it may have been declared before any record existed.
    earlier = [] if record.base is None else [fingerprint_of(record.base)]
    earlier += [record.fingerprint] if record.fingerprint and not record.is_held else []
    writes = [DECLARED_BEFORE.write(key, value=True, name=each) for each in earlier]
    if key.startswith("key/"):
        writes += decision.secrets.writes_for(record.value)
        writes += decision.secrets.writes_for(record.base)
    return [*writes, DECLARED_VALUE.write(key, record)]


async def _commit(
    context: ServiceContext, writes: Sequence[EntityWrite], seen: Sequence[EntityWrite]
) -> None:
    command = PutEntities(new_commit_id(context), tuple(writes), seen=tuple(seen))
    outcome = await context.commits.commit(command)
    if isinstance(outcome, Conflicted):
        raise OperationAborted
    committed(outcome)


async def enforce_access(
    context: ServiceContext, decision: Decision, *, may_widen: bool, kind: str = ""
) -> None:
    """Applies each value that is not in force, or restricts requests to it.

    Args:
        kind: Selects the items whose keys begin with this string.

    Raises:
        OperatingError: The node cannot read or commit now. The call can be repeated.
    """
    for key, record in decision.records.items():
        is_contested = key in decision.contested
        if is_contested and key.startswith("key/"):
            continue  # No claimant has the old key, and the wrong one must not get the new key.
        if key.startswith(kind) and not record.is_settled:
            widens = may_widen and decision.is_recorded and not (record.is_held or is_contested)
            await _enforce(context, decision, key, may_widen=widens)
            await context.tasks.sleep(0)


async def _enforce(
    context: ServiceContext, decision: Decision, key: str, *, may_widen: bool
) -> None:
    item, record, was_agreed = decision.item(key), decision.records[key], decision.is_agreed(key)
    reason = ""
    for _ in range(_ATTEMPTS_MAX):
        if not _is_latest(context, decision, key):
            return
        try:
            await item.enforce(record, may_widen=may_widen)
            break
        except S3Error as error:
            reason = str(error)
            await catch_up(context)
    else:
        _logger.error(
            "The declaration of %s could not be applied. Fix the problem and restart the server. "
            "Cause: %s",
            item.title,
            reason,
        )
        with suppress(S3Error):
            await item.set_limit(record.value, *record.kept)
    if not was_agreed and decision.is_agreed(key):
        _logger.info("Applied the changed declaration of %s.", item.title)


def _is_latest(context: ServiceContext, decision: Decision, key: str) -> bool:
    """Returns whether no other node has settled or replaced the record since the decision."""
    stored = context.index.read(lambda snapshot: DECLARED_VALUE.get(snapshot, key))
    return not decision.is_recorded or stored == decision.records[key]


async def settle_access(context: ServiceContext, decision: Decision) -> None:
    """Ends the limit of each item whose stored value agrees with its record.

    Raises:
        OperatingError: The node cannot read or commit now. The call can be repeated.
    """
    for key, record in decision.records.items():
        if record.is_settled or not decision.is_agreed(key):
            continue
        if decision.is_recorded and _is_latest(context, decision, key):
            try:
                await decision.item(key).set_limit()
                await _commit(context, _settling(key, record), [DECLARED_VALUE.write(key, record)])
            except S3Error:
                continue  # A concurrent change makes the next check repeat this one.
        decision.records[key] = _settled(record)


def _settled(record: DeclaredValue) -> DeclaredValue:
    return msgspec.structs.replace(
        record, base=None, is_settled=True, is_held=False, is_forced=False, kept=()
    )


def _settling(key: str, record: DeclaredValue) -> list[EntityWrite]:
    marks = [DECLARED_BEFORE.write(key, value=True, name=record.fingerprint)]
    return [*marks * bool(record.fingerprint), DECLARED_VALUE.write(key, _settled(record))]
