"""Reports the state and usage of each master key.

Operators destroy keys because of this report, so it contains only current and durable facts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import NodeState
from rucket.state.keys.master_key_usage import key_usage
from rucket.state.keys.master_keys import STANDALONE, KeyState, key_state, master_keys, needed_keys
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


class MasterKeyStatus(msgspec.Struct, frozen=True):
    """The state of a master key.

    Attributes:
        id: The key ID in hexadecimal.
        rows: The number of versions, uploads and conflicts that need the key, or None if unknown.
        missing_on: The nodes that have reported their keys and do not have this key.
    """

    id: str
    state: KeyState
    rows: int | None
    missing_on: tuple[str, ...]


class MasterKeyReport(msgspec.Struct, frozen=True):
    """All keys that are configured or needed.

    Attributes:
        waiting_for: What must happen before a rotation can proceed. Empty if nothing blocks it.
    """

    keys: tuple[MasterKeyStatus, ...]
    waiting_for: str


async def list_master_keys(context: ServiceContext) -> MasterKeyReport:
    """Returns the state of all master keys.

    Raises:
        OperatingError: The cluster has no majority, or the log could not be synced.
    """
    peers: list[str] = []
    if context.cluster is not None:
        peers = [each.name for each in (await context.cluster.view()).members]
        await context.cluster.read_barrier()
    with context.index.snapshot() as snapshot:
        declared, usage = master_keys(snapshot).by_node, key_usage(snapshot)
        key_ids = needed_keys(snapshot).union(context.encryption.key_ids, *declared.values())
        keys = [
            MasterKeyStatus(
                key_id.hex(),
                _state_on_this_node(context, snapshot, key_id),
                usage.row_count(key_id),
                tuple(
                    name or "this server" for name, ring in declared.items() if key_id not in ring
                ),
            )
            for key_id in sorted(key_ids)
        ]
        waiting_for = _obstacle(snapshot, peers) if keys else ""
    await context.commits.sync()
    keys.sort(key=lambda key: list(KeyState).index(key.state))
    return MasterKeyReport(tuple(keys), waiting_for)


async def confirmed_state(context: ServiceContext, key_id: bytes) -> KeyState:
    """Returns the current and durable state of a key. Raises like `list_master_keys`."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    with context.index.snapshot() as snapshot:
        state = _state_on_this_node(context, snapshot, key_id)
    # Once the key is gone, a power failure must not restore rows that need it.
    await context.commits.sync()
    return state


def _state_on_this_node(context: ServiceContext, snapshot: Snapshot, key_id: bytes) -> KeyState:
    """Like `key_state`, but allows for a first key that this node has not declared yet."""
    state = key_state(snapshot, key_id)
    is_first = context.encryption.key_ids[:1] == (key_id,)
    return KeyState.PENDING if is_first and state is KeyState.UNUSED else state


def _obstacle(snapshot: Snapshot, peers: Collection[str]) -> str:
    keys = master_keys(snapshot)
    removed = {each.name for each in cluster_nodes(snapshot) if each.state is NodeState.GONE}
    if undeclared := sorted(set(peers or [STANDALONE]) - removed - keys.by_node.keys()):
        return f"a report of the keys on {', '.join(undeclared) or 'this server'}"
    first_keys = {name: ring[0].hex() if ring else "none" for name, ring in keys.by_node.items()}
    if len(set(first_keys.values())) > 1:
        found = ", ".join(f"{name} has {key_id}" for name, key_id in first_keys.items())
        return f"all nodes to have the same first key ({found})"
    if key_usage(snapshot).uncounted_from is not None:
        return "the key-rotation job to count the existing rows"
    behind = [
        name or "this server"
        for name, key_ids in keys.required.items()
        if any(key_state(snapshot, key_id) is KeyState.RETIRING for key_id in key_ids)
    ]
    return f"{', '.join(behind)} to release the retiring key" if behind else ""
