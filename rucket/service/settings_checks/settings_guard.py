"""Keeps a node from serving, and from encrypting data, with settings that contradict the store."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import OperatingError, ServiceUnavailable
from rucket.model.feature_versions import SHARED_SETTINGS_VERSION
from rucket.ports.commits import Commits
from rucket.service.identity.namesakes import find_namesakes, has_unrecorded_removal
from rucket.service.settings_checks.key_evidence import is_sealing_key_disproved
from rucket.service.settings_checks.kms_key_check import KmsKeyCheck
from rucket.service.settings_standing import (
    public_name,
    standing_of,
    unavailable_setting,
)
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    MergeAccessKey,
    MergeEntities,
    PutAccessKey,
    PutEntities,
    ResealSecrets,
)
from rucket.state.keys.shared_settings import ROOT_KEY, SEALING_KEY, kms_setting, user_setting
from rucket.state.rules.resealing import SEALED_KINDS

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.ports.index import IndexReader, RecordingReader, Snapshot
    from rucket.service.context import ConfiguredUser, ServiceContext
    from rucket.service.settings_standing import Standing

_POLL_S: Final = 0.1
_POLLS_MAX: Final = 30
"""The nodes of a new cluster need a moment to declare their keys."""

_RECORDING_MS_MAX: Final = 10_000
"""A server whose disk is full cannot record a removal, and must still become ready."""


class WrongSealingKeyError(OperatingError):
    """A secret was not stored, because the other nodes could not have decrypted it."""

    def __init__(self) -> None:
        super().__init__(
            "this node stores no secrets, because its auth.sealing_key differs from the key of the "
            "store. Run `rucket admin problems` for the details"
        )


class SettingsGuard:
    """The verdict on the settings of one process."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        # A server that has the only file declares no sealing key, and tries the key itself.
        self._doubts_sealing_key = SEALING_KEY not in context.settings.shared_values
        self._disproved_epoch: int | None = None
        self._doubts_users = any(user.has_derived_id for user in context.settings.users)

    def standing(self, index: IndexReader | RecordingReader | None = None) -> Standing:
        """Returns the node's standing. `index` replaces the context's index."""
        return (index or self._context.index).read(self._read_standing)

    def _read_standing(self, snapshot: Snapshot) -> Standing:
        return standing_of(self._context.settings, snapshot)

    def contradictions(self, index: IndexReader | RecordingReader | None = None) -> tuple[str, ...]:
        """Returns the settings because of which the node must not serve."""
        if self.has_wrong_local_sealing_key():
            return (SEALING_KEY,)
        if self._doubts_users and (namesakes := self.namesakes(index)):
            return tuple(namesakes)
        if not self._context.settings.shared_values:
            return ()
        standing = self.standing(index)
        if not standing.wrong_keys and not standing.outvoted:
            return ()
        return standing.contradictions(self._context.clock.wall_ms())

    def namesakes(
        self, index: IndexReader | RecordingReader | None = None
    ) -> dict[str, ConfiguredUser]:
        """Returns the users who would inherit an account, by the setting that they lack."""
        if not self._doubts_users:
            return {}
        found = (index or self._context.index).read(self._read_namesakes)
        if not found and self._context.cluster is None:
            self._doubts_users = False  # Only a node's index can lag behind a removal.
        return found

    def _read_namesakes(self, snapshot: Snapshot) -> dict[str, ConfiguredUser]:
        return self._context.identities.get(snapshot, "namesakes", self._find_namesakes)

    def _find_namesakes(self, snapshot: Snapshot) -> dict[str, ConfiguredUser]:
        users = find_namesakes(self._context.settings, snapshot)
        return {user_setting(user.name, "canonical_id"): user for user in users}

    def _awaits_removal_record(self) -> bool:
        """A single server that stops as soon as it is ready must have recorded a removed user."""
        context, settings = self._context, self._context.settings
        age_ms = context.clock.wall_ms() - settings.started_at_ms
        if context.cluster is not None or not 0 <= age_ms < _RECORDING_MS_MAX:
            return False
        return context.index.read(lambda snapshot: has_unrecorded_removal(settings, snapshot))

    def has_wrong_local_sealing_key(self) -> bool:
        """Returns whether a sealing key that is not declared decrypts none of the stored keys."""
        if self._doubts_sealing_key:
            with self._context.index.snapshot() as snapshot:
                if (epoch := authorization_epoch(snapshot)) != self._disproved_epoch:
                    key = self._context.settings.sealing_key
                    self._doubts_sealing_key = is_sealing_key_disproved(snapshot, key)
                    self._disproved_epoch = epoch
        return self._doubts_sealing_key

    def refusal(self) -> ServiceUnavailable | None:
        """Returns the error for clients, or None if the node may serve."""
        names = sorted(set(map(public_name, self.contradictions())))
        if not names:
            return None
        return ServiceUnavailable(
            f"This node does not serve, because its value of {', '.join(names)} contradicts the "
            "store or the other nodes. Restart every node with the same, correct value. `rucket "
            "admin problems` and the node's log have the details."
        )

    def unknown_key_refusal(self) -> ServiceUnavailable | None:
        """Returns the error for unknown credentials if the node has an outdated root key.

        The store has only a fingerprint of the root key, so any unknown key may be the new key.
        `rucketctl` and the chart recognize this error by the name of the setting.
        """
        if not self._context.settings.shared_values or self.standing().accepts_root_key():
            return None
        return unavailable_setting(ROOT_KEY)

    def allows_restart_of_next_node(self) -> bool:
        """Returns False while a changed setting is not declared yet, or if a key is wrong."""
        if self.has_wrong_local_sealing_key() or self.namesakes() or self._awaits_removal_record():
            return False
        standing = self.standing()
        if standing.is_declared or not standing.differing:
            return not standing.wrong_keys
        # A new cluster is ready before it can store settings, and must stay ready.
        is_new_cluster = self._context.cluster is not None and not standing.stored.in_force
        return is_new_cluster or not _stores_settings(self._context)


def guard_of(context: ServiceContext) -> SettingsGuard:
    """Returns the guard of a process."""
    return context.singleton(SettingsGuard)


def _stores_settings(context: ServiceContext) -> bool:
    return context.index.read(cluster_version) >= SHARED_SETTINGS_VERSION


async def _await_key(context: ServiceContext, setting: str) -> Standing:
    """Waits briefly until the store has some value for one of the node's keys."""

    def read(snapshot: Snapshot) -> Standing:
        return standing_of(context.settings, snapshot)

    for _ in range(_POLLS_MAX):
        if setting in context.index.read(read).stored.in_force or not _stores_settings(context):
            break
        await context.tasks.sleep(_POLL_S)
    return context.index.read(read)


async def require_kms_key(context: ServiceContext, key_name: str) -> None:
    """Checks that new data may be encrypted with a KMS key, if that key is one of `kms_keys`.

    Raises:
        ServiceUnavailable: The node's key is not in force or fails on the stored objects, or only
            other nodes have the key.
    """
    setting, settings = kms_setting(key_name), context.settings
    if setting in settings.shared_values:
        standing = await _await_key(context, setting)
        is_in_force = standing.has_in_force(setting)
        if not is_in_force and _stores_settings(context):
            raise unavailable_setting(setting)
        if not is_in_force or settings.other_regions:
            await context.singleton(KmsKeyCheck).require(key_name, is_in_force=is_in_force)
    elif setting in context.index.read(lambda rows: standing_of(settings, rows)).outvoted:
        raise unavailable_setting(setting)


def with_sealing_check(context: ServiceContext) -> ServiceContext:
    """Returns a context that commits no secret under a wrong sealing key.

    Administrators and jobs keep committing on a node that refuses clients.
    """
    return replace(context, commits=_SealingCheckCommits(context))


class _SealingCheckCommits(Commits):
    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._commits = context.commits

    @override
    async def commit(self, command: Record) -> Record:
        if _stores_secret(command) and not await self._has_right_key():
            raise WrongSealingKeyError
        return await self._commits.commit(command)

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()

    async def _has_right_key(self) -> bool:
        context = self._context
        if SEALING_KEY in context.settings.shared_values:
            standing = await _await_key(context, SEALING_KEY)
            if SEALING_KEY in standing.stored.in_force:
                return standing.has_in_force(SEALING_KEY)
        return not await context.index.query(is_sealing_key_disproved, context.settings.sealing_key)


def _stores_secret(command: Record) -> bool:
    match command:
        case PutAccessKey() | ResealSecrets():
            return True
        case MergeAccessKey():
            return command.access_key is not None
        case PutEntities():
            return any(it.key.kind in SEALED_KINDS and it.value for it in command.writes)
        case MergeEntities():
            return any(it.key.kind in SEALED_KINDS and it.value for it in command.entities)
        case _:
            return False
