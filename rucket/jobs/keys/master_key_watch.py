"""Declares a node's keys and shared settings, and keeps the node's key registry up to date.

This task runs on every node. It is not a job and cannot be paused, because the cluster would then
choose the active key from stale information.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

import msgspec

from rucket.jobs.keys.settings_declaration import SettingsDeclaration
from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import CommitUnknownError, MajorityLostError, OperatingError
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.tasks import next_change_poll
from rucket.service.admin.master_keys import confirmed_state
from rucket.service.commits import new_commit_id
from rucket.state.commands import DeclareMasterKeys
from rucket.state.keys.master_key_usage import key_usage
from rucket.state.keys.master_keys import (
    STANDALONE,
    KeyState,
    after_declaration,
    key_state,
    keys_only_on_peers,
    master_keys,
    needed_keys,
)
from rucket.state.keys.shared_settings import settings_after, shared_settings

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.observe.metrics.master_key_metrics import MasterKeyMetrics
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.old_state import OldStateGuard
    from rucket.state.commands import DeclaredSettings

POLL_INTERVAL_S: Final = 1.0
_TRIAL_PAUSE_S: Final = 0.05

_logger = logging.getLogger(__name__)


class RequiredKeys(Protocol):
    """The durable list of keys without which the node refuses to start. All methods block."""

    def key_ids(self) -> list[bytes]:
        """Returns the listed keys, oldest first."""
        ...

    def add(self, key_id: bytes, now_ms: int) -> None:
        """Adds a key to the list."""
        ...

    def remove(self, key_ids: Collection[bytes]) -> None:
        """Removes keys from the list."""
        ...


class MasterKeyWatch:
    """Keeps the cluster's state, the registry and the metrics consistent with a node's keys."""

    def __init__(
        self,
        context: ServiceContext,
        guard: OldStateGuard,
        registry: RequiredKeys,
        metrics: MasterKeyMetrics,
    ) -> None:
        self._guard = guard
        self._context = context
        self._registry = registry
        self._metrics = metrics
        self._key_ids = context.encryption.key_ids
        self._node = STANDALONE
        self._registered: list[bytes] = []
        self._awaited: set[bytes] = set()  # The previous keys whose retirement is not logged yet.
        self._missing: set[bytes] = set()
        self._logged_phase = ""
        self._declaration = SettingsDeclaration(context)
        self._settings: DeclaredSettings | None = None

    async def run(self) -> NoReturn:
        """Calls `check` periodically."""
        error_reporter = RateLimitedErrorReporter("master keys", self._context.clock)
        while True:
            try:
                await self.check()
                if self._declaration.has_work:
                    await self._context.tasks.sleep(_TRIAL_PAUSE_S)
                    continue
            except (MajorityLostError, DatabaseUnavailableError, CommitUnknownError) as error:
                _logger.debug("cannot compare master keys with the cluster yet: %s", error)
            except OperatingError as error:
                error_reporter.report(error)
            await next_change_poll(self._context.tasks, POLL_INTERVAL_S)

    async def check(self) -> None:
        """Declares the node's keys if necessary, and reports what has changed.

        Raises:
            OperatingError: A commit failed, or the registry could not be read or written.
        """
        await self._register_needed_keys()
        await self._unregister_mistaken_key()
        self._settings = await self._declaration.step()
        await self._declare()
        self._declaration.log_problems()
        self._report_usage()
        self._awaited.update(set(self._registered).intersection(self._key_ids[1:]))
        if self._awaited:
            self._log_phase(", ".join(key_id.hex() for key_id in sorted(self._awaited)))
        for key_id in sorted(self._awaited):
            await self._retire(key_id)

    async def _register_needed_keys(self) -> None:
        """Prevents a restart without a key that rows need, or may need until they are counted."""
        if not self._key_ids:
            return
        context = self._context
        self._registered = self._registered or await context.tasks.run_blocking(
            self._registry.key_ids
        )
        if context.cluster is not None and self._unregistered_keys():
            await context.cluster.read_barrier()  # A stale index may show a retired key as needed.
        for key_id in self._unregistered_keys():
            await context.tasks.run_blocking(self._registry.add, key_id, context.clock.wall_ms())
            self._registered.append(key_id)

    def _unregistered_keys(self) -> list[bytes]:
        with self._context.index.snapshot() as snapshot:
            needed = needed_keys(snapshot)
            if key_usage(snapshot).uncounted_from is not None:
                needed.update(self._key_ids)
        return [each for each in self._key_ids if each in needed and each not in self._registered]

    async def _unregister_mistaken_key(self) -> None:
        """Lets a node that started with the wrong key restart with the right key instead."""
        context = self._context
        if context.cluster is None or not self._has_mistaken_key():
            return
        await context.cluster.read_barrier()
        if self._has_mistaken_key():
            await context.tasks.run_blocking(self._registry.remove, self._key_ids[:1])
            self._registered.remove(self._key_ids[0])

    def _has_mistaken_key(self) -> bool:
        if not self._key_ids or self._key_ids[0] not in self._registered:
            return False
        with self._context.index.snapshot() as snapshot:
            lacking = keys_only_on_peers(snapshot, self._key_ids)
            is_unused = key_usage(snapshot).row_count(self._key_ids[0]) == 0
            return is_unused and master_keys(snapshot).active in lacking

    async def _declare(self) -> None:
        context = self._context
        stored = context.index.read(master_keys)
        if context.cluster is None:
            if not self._key_ids and not stored.by_node and self._settings is None:
                return  # This server has never had a key.
        elif self._node == STANDALONE:
            self._node = (await context.cluster.view()).node
        # An earlier process may have unregistered a key without logging that.
        self._awaited.update(set(stored.required.get(self._node, ())) & set(self._key_ids[1:]))
        command = DeclareMasterKeys(
            b"", self._node, self._key_ids, (), tuple(self._registered), self._settings
        )
        if context.cluster is not None and self._has_effect(command):
            peers = tuple(each.name for each in (await context.cluster.view()).members)
            command = msgspec.structs.replace(command, peers=peers)
        if self._has_effect(command):
            commit_id = new_commit_id(context)
            await context.commits.commit(msgspec.structs.replace(command, commit_id=commit_id))

    def _has_effect(self, command: DeclareMasterKeys) -> bool:
        """Returns whether a declaration would change anything.

        After the removal of a node, even a repeated declaration can activate a key.
        """
        with self._context.index.snapshot() as snapshot:
            after = after_declaration(snapshot, command), settings_after(snapshot, command, 0)
            return after != (master_keys(snapshot), shared_settings(snapshot))

    def _report_usage(self) -> None:
        with self._context.index.snapshot() as snapshot:
            active, counts = master_keys(snapshot).active, key_usage(snapshot).row_counts
        missing = counts.keys() - self._key_ids
        self._metrics.record(sum(counts.values()) - counts.get(active, 0), len(missing))
        for key_id in sorted(missing - self._missing):
            _logger.error(
                "objects are encrypted under master key %s, which this node does not have. Add "
                "that key to storage.encryption and restart the node",
                key_id.hex(),
            )
        self._missing = missing

    async def _retire(self, key_id: bytes) -> None:
        """Unregisters a key that no row uses, and logs when all nodes have done so."""
        if key_id in self._registered:
            if self._guard.hold() is not None:
                return  # The `key-rotation` job reports the hold.
            if not await self._has_state(key_id, KeyState.RETIRING, KeyState.UNUSED):
                return
            await self._context.tasks.run_blocking(self._registry.remove, [key_id])
            self._registered.remove(key_id)
            await self._declare()
        if await self._has_state(key_id, KeyState.UNUSED):
            self._awaited.remove(key_id)
            _logger.info(
                "key rotation: %s. Master key %s is no longer in use. You can remove that key "
                "from storage.encryption, but keep a copy for older backups",
                "in progress" if self._awaited else "done",
                key_id.hex(),
            )

    async def _has_state(self, key_id: bytes, *states: KeyState) -> bool:
        local_state = self._context.index.read(lambda snapshot: key_state(snapshot, key_id))
        return local_state in states and await confirmed_state(self._context, key_id) in states

    def _log_phase(self, previous_names: str) -> None:
        index, first = self._context.index, self._key_ids[0]
        if index.read(master_keys).active != first:
            phase = f"waiting until master key {first.hex()} is the first key of every node"
        else:
            phase = (
                f"rewrapping data keys from the old master key {previous_names} to the active "
                "master key"
            )
        if phase != self._logged_phase:
            self._logged_phase = phase
            _logger.info("key rotation: %s", phase)
