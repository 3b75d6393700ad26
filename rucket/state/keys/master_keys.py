"""The master keys that each node has, and the key that the nodes have agreed to use. No I/O.

Only key IDs are stored. A key becomes active when it is the first key of every node. Any other key
is retired once no row uses it. `apply` rejects new rows under a retired key, so a retired key stays
unused unless the operator makes it the first key again.

::

    META   "master_keys"   MasterKeys
"""

from __future__ import annotations

import enum
from functools import lru_cache
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import NodeState, Record
from rucket.ports.index import Table
from rucket.state.keys.master_key_usage import key_usage
from rucket.state.rows import Codec, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.index import Snapshot
    from rucket.state.commands import DeclareMasterKeys


MASTER_KEYS: Final = b"master_keys"

STANDALONE: Final = ""
"""The node name under which a standalone server declares its keys."""


class MasterKeys(Record, frozen=True):
    """The master keys of a cluster or a standalone server.

    Attributes:
        active: The ID of the key for new rows. Empty until all nodes have declared a common key.
        by_node: The key IDs of each node, starting with the first key in its configuration.
        required: The keys in each node's registry. A node refuses to start without these keys.
    """

    active: bytes = b""
    by_node: dict[str, tuple[bytes, ...]] = msgspec.field(default_factory=dict)
    required: dict[str, tuple[bytes, ...]] = msgspec.field(default_factory=dict)

    def nodes_with(self, key_id: bytes) -> list[str]:
        """Returns the nodes that have declared a key."""
        return [name for name, key_ids in self.by_node.items() if key_id in key_ids]

    def nodes_requiring(self, key_id: bytes) -> list[str]:
        """Returns the nodes that would refuse to start without a key."""
        return [name for name, key_ids in self.required.items() if key_id in key_ids]


@enum.unique
class KeyState(enum.StrEnum):
    """The state of a master key. Only an unused key may be removed."""

    ACTIVE = "active"
    PENDING = "pending"
    """The key is the first key of some nodes, and becomes active when the other nodes follow."""

    IN_USE = "in-use"
    UNKNOWN = "unknown"
    """The rows have not been counted yet, or no key is active."""

    RETIRING = "retiring"
    """No row uses the key, but some nodes have not removed it from their registries yet."""

    UNUSED = "unused"


DECLARED_KEYS: Final = Codec(MasterKeys)
_decode = lru_cache(maxsize=4)(DECLARED_KEYS.decode)  # Every encrypted write reads this row.


def master_keys(snapshot: Snapshot) -> MasterKeys:
    """Returns the declared keys and the active key."""
    value = snapshot.get(Table.META, MASTER_KEYS)
    return MasterKeys() if value is None else _decode(value)


def key_state(snapshot: Snapshot, key_id: bytes) -> KeyState:
    """Returns the state of a key."""
    keys, usage = master_keys(snapshot), key_usage(snapshot)
    if key_id == keys.active:
        return KeyState.ACTIVE
    if any(key_ids[:1] == (key_id,) for key_ids in keys.by_node.values()):
        return KeyState.PENDING
    if key_id in usage.row_counts:
        return KeyState.IN_USE
    if not keys.active or usage.uncounted_from is not None:
        return KeyState.UNKNOWN
    return KeyState.RETIRING if keys.nodes_requiring(key_id) else KeyState.UNUSED


def accepts_key(snapshot: Snapshot, key_id: bytes) -> bool:
    """Returns whether a new row may use a key.

    The previous key is accepted for as long as other rows use it, so that a change of the active
    key does not disturb the commands that are in flight.
    """
    keys = master_keys(snapshot)
    if key_id == keys.active:
        return True
    if len(keys.nodes_with(key_id)) < len(keys.by_node):
        return False
    return not keys.active or key_id in key_usage(snapshot).row_counts


def needed_keys(snapshot: Snapshot) -> set[bytes]:
    """Returns the active key and the keys that rows are known to use."""
    return {master_keys(snapshot).active, *key_usage(snapshot).row_counts} - {b""}


def keys_only_on_peers(snapshot: Snapshot, configured: Collection[bytes]) -> list[bytes]:
    """Returns the needed keys that a node lacks although other nodes have them.

    Such a node must not receive requests. A key that no node has is not included, because taking
    every node out of service would also make all other objects unavailable.
    """
    keys = master_keys(snapshot)
    return sorted(filter(keys.nodes_with, needed_keys(snapshot).difference(configured)))


def after_declaration(snapshot: Snapshot, command: DeclareMasterKeys) -> MasterKeys:
    """Returns the keys after a node has declared its own."""
    stored, node = master_keys(snapshot), command.node
    states = {STANDALONE: NodeState.MEMBER}
    if node != STANDALONE:
        states = {each.name: each.state for each in cluster_nodes(snapshot)}
    members = sorted(name for name, state in states.items() if state is not NodeState.GONE)
    if node not in members:
        return stored
    by_node, required = (
        {name: keys[name] for name in members if name in keys}
        for keys in (
            {**stored.by_node, node: command.key_ids},
            {**stored.required, node: command.required},
        )
    )
    active = stored.active
    if len(by_node) == len(members) and all(name in states for name in command.peers):
        active = _agreed_key(list(by_node.values()), active)
    return MasterKeys(active, by_node, required)


def _agreed_key(rings: list[tuple[bytes, ...]], active: bytes) -> bytes:
    common = [key_id for key_id in rings[0] if all(key_id in ring for ring in rings)]
    first_keys = [key_id for key_id in common if any(key_id == ring[0] for ring in rings)]
    if common and all(ring[0] == common[0] for ring in rings):
        return common[0]
    # Nodes that disagree from the start use a key that they all have.
    return active or next(iter(first_keys + common), b"")
