"""Compares a node's settings with the values in force (`rucket.state.keys.shared_settings`).

The first node of a planned change looks like a node with a typo, and a rolling update continues
only when that node is ready. A node that differs may therefore serve while a change is under way,
but it uses no credential and no key that is not in force. A node with a wrong key never serves.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

from rucket.model.errors import ServiceUnavailable
from rucket.model.hlc import physical_ms_of
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import SHARED_SETTINGS
from rucket.state.commands import DeclaredSettings
from rucket.state.keys.shared_settings import (
    ROOT_KEY,
    SEALING_KEY,
    STORED_SETTINGS,
    SharedSettings,
    differences,
    encrypts_data,
    issuer_setting,
    kms_key_name,
    matches,
    user_setting,
)

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ConfiguredUser, ServiceSettings

CHANGE_S_MAX: Final = 30 * 60
"""How long after a node has changed its settings the change counts as under way."""


class Standing:
    """One node's settings, compared with the values that are in force.

    Attributes:
        is_declared: Whether the store has recorded the node's current settings.
        differing: The settings that are not in force as the node has them.
        disproved: The keys that do not decrypt the data that is stored under their names.
        wrong_keys: The keys with which the node must never serve.
        outvoted: The other settings in which the node differs from a majority of the nodes.
    """

    def __init__(self, settings: ServiceSettings, stored: SharedSettings) -> None:
        self._settings = settings
        self._values = values = settings.shared_values
        self.stored = stored
        declared = stored.by_node.get(settings.node_name)
        self.is_declared = declared is not None and declared.values == values
        if declared is None or not self.is_declared:
            declared = DeclaredSettings({})
        self._is_proposer = not self.is_declared or settings.node_name in stored.proposers
        # A single server and a machine have only one file, and declare only their KMS keys.
        compares_all = SEALING_KEY in values and SEALING_KEY in stored.in_force
        self.differing = tuple(
            name
            for name in differences(values, stored.in_force)
            if compares_all or kms_key_name(name)
        )
        self.unchecked = declared.unchecked
        self.disproved = tuple(
            name for name in declared.disproved if not self.has_in_force(name) or name not in values
        )
        self.wrong_keys = tuple(
            filter(self._is_wrong_key, sorted({*self.differing, *self.disproved}))
        )
        self.outvoted = tuple(
            name
            for name in self.differing
            # A key that only this node has is never used, so the key is harmless.
            if not (encrypts_data(name) and name in values)
            and 2 * len(set(stored.nodes_in_agreement(name)) - {settings.node_name})
            > stored.node_count
        )

    def _is_wrong_key(self, name: str) -> bool:
        if not encrypts_data(name):
            return False
        if name in self._values:
            return name in self.disproved or name in self.stored.in_force
        # If no node has the key, stopping them all would make the other objects unavailable too.
        return name in self.disproved and bool(self.stored.nodes_in_agreement(name))

    def has_in_force(self, name: str) -> bool:
        """Returns whether the node's value of a setting is the value in force."""
        return matches(self._values.get(name, ()), self.stored.in_force.get(name, ()))

    def contradictions(self, now_ms: int) -> tuple[str, ...]:
        """Returns the settings because of which the node must not serve."""
        if self.wrong_keys or not self.outvoted:
            return self.wrong_keys
        stored = self.stored
        is_changing = now_ms < physical_ms_of(stored.proposed_hlc) + CHANGE_S_MAX * 1000
        awaits_restart = self._settings.started_at_ms <= physical_ms_of(stored.replaced_hlc)
        if not self.is_declared or (is_changing and (self._is_proposer or awaits_restart)):
            return ()
        return self.outvoted

    def accepts_user(self, user: ConfiguredUser) -> bool:
        """Returns whether a configured user exists, and with the user its IAM users and keys."""
        return user_setting(user.name, "canonical_id") not in self.differing

    def accepts_access_key(self, access_key_id: str) -> bool:
        """Returns False for a configured key that is not in force.

        Raises:
            ServiceUnavailable: The key is in force, but only other nodes have its secret.
        """
        for name in self.differing:
            user, _, field = name.rpartition(".")
            in_force = self.stored.in_force.get(f"{user}.access_key")
            if field != "email" and in_force == (access_key_id.encode(),):
                raise unavailable_setting(name)
        users = self._settings.users
        return all(self._accepts_key(it) for it in users if it.access_key_id == access_key_id)

    def _accepts_key(self, user: ConfiguredUser) -> bool:
        if not user.is_root:
            secret = user_setting(user.name, "secret_key")
            return self.accepts_user(user) and secret not in self.differing
        return self.accepts_root_key()

    def accepts_root_key(self) -> bool:
        """Returns whether the node's own root key works."""
        if ROOT_KEY not in self.differing or ROOT_KEY not in self.stored.in_force:
            return True
        # An operator who has lost the old root key needs the new key to continue the rotation.
        is_retired = matches(self._values[ROOT_KEY], self.stored.retired_root_keys)
        return self._is_proposer and not is_retired

    def accepts_issuer(self, url: str) -> bool:
        """Returns whether the node may trust a configured OpenID Connect issuer."""
        return issuer_setting(url) not in self.differing


def standing_of(settings: ServiceSettings, snapshot: Snapshot) -> Standing:
    """Returns the standing of the node that has the given settings."""
    return _standing(settings, snapshot.get(Table.META, SHARED_SETTINGS))


@lru_cache(maxsize=16)  # Every request reads the row.
def _standing(settings: ServiceSettings, row: bytes | None) -> Standing:
    return Standing(settings, SharedSettings() if row is None else STORED_SETTINGS.decode(row))


def public_name(setting: str) -> str:
    """Returns the name of a setting without the name of its user or key, for any client to see."""
    return setting.partition("[")[0]


def unavailable_setting(setting: str) -> ServiceUnavailable:
    """Returns the error for a request that needs a setting whose value is not in force."""
    return ServiceUnavailable(
        f"This request needs the setting {public_name(setting)}, whose value on this node is not "
        "in force. Please try again. `rucket admin problems` has the details."
    )
