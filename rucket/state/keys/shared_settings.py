"""The settings that all nodes must share, and the values that are in force. No I/O.

Each node declares its values together with its master keys. A value comes into force when a
majority of the nodes have it, so a rolling restart changes it and one wrong node does not. A key
that encrypts stored data is replaced only when all nodes have the new key, and a node has no vote
on a key until it has tried that key on the stored data.

A value is a tuple, because a fingerprint has one form for each accepted cluster secret. Two values
match if they have a common element. The empty tuple means that the setting is absent.

::

    META   "shared_settings"   SharedSettings
"""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import NodeState, Record
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import SHARED_SETTINGS
from rucket.state.commands import DeclaredSettings  # noqa: TC001 -- for msgspec
from rucket.state.keys.master_keys import STANDALONE
from rucket.state.rows import Codec, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.index import Snapshot
    from rucket.state.commands import DeclareMasterKeys

Value = tuple[bytes, ...]

ROOT_KEY: Final = "auth.secret_key"
SEALING_KEY: Final = "auth.sealing_key"
_KMS_PREFIX: Final = "storage.encryption.kms_keys["
_RETIRED_FINGERPRINTS_MAX: Final = 64


def kms_setting(key_name: str) -> str:
    """Returns the name under which a KMS key is declared."""
    return f"{_KMS_PREFIX}{key_name}]"


def kms_key_name(setting: str) -> str | None:
    """Reverses `kms_setting`. Returns None for any other setting."""
    return setting[len(_KMS_PREFIX) : -1] if setting.startswith(_KMS_PREFIX) else None


def user_setting(user_name: str, field: str) -> str:
    """Returns the name under which a field of a configured user is declared."""
    return f"auth.users[{user_name}].{field}"


def issuer_setting(url: str) -> str:
    """Returns the name under which an OpenID Connect issuer is declared."""
    return f"auth.issuers[{url}]"


def encrypts_data(setting: str) -> bool:
    """Returns whether stored data becomes unreadable if the setting changes."""
    return setting == SEALING_KEY or setting.startswith(_KMS_PREFIX)


def matches(first: Value, second: Value) -> bool:
    """Returns whether two values stand for the same setting."""
    return first == second or not set(first).isdisjoint(second)


def differences(first: Mapping[str, Value], second: Mapping[str, Value]) -> list[str]:
    """Returns the names of the settings whose values do not match, in order."""
    names = sorted(first.keys() | second.keys())
    return [name for name in names if not matches(first.get(name, ()), second.get(name, ()))]


class SharedSettings(Record, frozen=True):
    """The shared settings of a cluster or a standalone server.

    Attributes:
        node_count: The number of nodes, including those that have not declared their settings.
        is_complete: Whether all nodes have declared their settings at some time. A node that
            declares different values after that time has joined with a planned change.
        proposers: The nodes that have changed to values that are not in force yet.
        proposed_hlc: When a node last changed its values.
        replaced_hlc: When the values in force last changed.
        retired_root_keys: The fingerprints of the most recently replaced root keys.
    """

    in_force: dict[str, Value] = msgspec.field(default_factory=dict)
    by_node: dict[str, DeclaredSettings] = msgspec.field(default_factory=dict)
    node_count: int = 0
    is_complete: bool = False
    proposers: tuple[str, ...] = ()
    proposed_hlc: int = 0
    replaced_hlc: int = 0
    retired_root_keys: Value = ()

    def nodes_with_wrong_keys(self) -> frozenset[str]:
        """Returns the nodes that have another key than the one in force under the same name."""
        return frozenset(
            node
            for node, declared in self.by_node.items()
            for setting, value in declared.values.items()
            if encrypts_data(setting) and not matches(value, self.in_force.get(setting, value))
        )

    def nodes_in_agreement(self, setting: str) -> list[str]:
        """Returns the nodes that have declared the value that is in force."""
        value = self.in_force.get(setting, ())
        return [name for name, it in self.by_node.items() if matches(it.value_of(setting), value)]


STORED_SETTINGS: Final = Codec(SharedSettings)
_decode = lru_cache(maxsize=4)(STORED_SETTINGS.decode)  # Every process polls this row.


def shared_settings(snapshot: Snapshot) -> SharedSettings:
    """Returns the declared settings and the values that are in force."""
    value = snapshot.get(Table.META, SHARED_SETTINGS)
    return SharedSettings() if value is None else _decode(value)


def settings_after(snapshot: Snapshot, command: DeclareMasterKeys, hlc: int) -> SharedSettings:
    """Returns the shared settings after a node has declared its own."""
    stored, node, declared = shared_settings(snapshot), command.node, command.settings
    members = {STANDALONE}
    if node != STANDALONE:
        rows = cluster_nodes(snapshot)
        members = {*command.peers, *(each.name for each in rows)}
        members -= {each.name for each in rows if each.state is NodeState.GONE}
    if declared is None or node not in members:
        return stored
    known = {**stored.by_node, node: declared}
    by_node = {name: known[name] for name in sorted(members) if name in known}
    in_force = _values_in_force(stored.in_force, by_node, len(members))

    if node in stored.by_node:
        is_change = bool(differences(stored.by_node[node].values, declared.values))
    else:
        is_change = stored.is_complete and bool(differences(stored.in_force, declared.values))
    proposers = {*stored.proposers, node} if is_change else set(stored.proposers)
    retired, old_root_key = stored.retired_root_keys, stored.in_force.get(ROOT_KEY, ())
    if not matches(old_root_key, in_force.get(ROOT_KEY, ())):
        retired = (*old_root_key, *retired)[:_RETIRED_FINGERPRINTS_MAX]
    return SharedSettings(
        in_force,
        by_node,
        node_count=len(members),
        is_complete=stored.is_complete or len(by_node) == len(members),
        proposers=tuple(
            name
            for name, each in by_node.items()
            if name in proposers and differences(each.values, in_force)
        ),
        proposed_hlc=hlc if is_change else stored.proposed_hlc,
        replaced_hlc=hlc if differences(stored.in_force, in_force) else stored.replaced_hlc,
        retired_root_keys=retired,
    )


def _values_in_force(
    before: Mapping[str, Value], by_node: Mapping[str, DeclaredSettings], node_count: int
) -> dict[str, Value]:
    in_force = {}
    for setting in sorted(set(before).union(*(each.values for each in by_node.values()))):
        value = before.get(setting, ())
        votes = Counter(
            each.value_of(setting)
            for each in by_node.values()
            if setting not in each.unchecked and setting not in each.disproved
        )
        for candidate, count in votes.most_common(1):
            is_replacement = value and candidate and not matches(value, candidate)
            # While any node has the old key, that node can still encrypt data with it.
            needs_all = is_replacement and encrypts_data(setting)
            if count >= (node_count if needs_all else node_count // 2 + 1):
                value = candidate
        if value:
            in_force[setting] = value
    return in_force
