"""Creates, distributes, rotates and deletes the keys that encrypt session tokens.

::

    pending ── every region has it ──> active ── every region has a newer active key ──> retired
                                                 deleted <── its last token has expired ──┘

The first key does not wait for an unavailable region, because signing in must work during an
outage. That region receives the key through replication, like a user that was created meanwhile.

STS calls drive these steps, so a deployment that never issues a session has no keys. Each step is
idempotent, and any number of processes and regions may perform it at the same time.
"""

from __future__ import annotations

import logging
import math
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import CorruptionError, OperatingError, S3Error, ServiceUnavailable
from rucket.model.messages.region_messages import Batch, Result, SentEntity
from rucket.ports.index import Table
from rucket.ports.tasks import for_each_concurrently
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.key_wrapping import KEY_SIZE_BYTES, export_entity, unwrap_key, wrap_key
from rucket.service.sessions.revocation import all_revocations, is_key_revoked
from rucket.service.sessions.tokens import KEY_ID_SIZE_BYTES, SHARE_LINK_S_MAX
from rucket.service.shared_work import SharedWork
from rucket.state.commands import PutEntities
from rucket.state.credentials.session_kinds import SESSION_KEY, SessionKey
from rucket.state.regions.entities import ENTITY, kind_prefix
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from rucket.model.entities import Entity, EntityWrite
    from rucket.service.context import ServiceContext

ROTATION_INTERVAL_MS: Final = 30 * 24 * 3600 * 1000
RETENTION_MS: Final = (SHARE_LINK_S_MAX + 3600) * 1000
"""How long a retired key is kept: the maximum share link lifetime, plus an hour for clock skew.

A key is kept for longer if `server.max_session_s` exceeds that lifetime.
"""

_FIRST_KEY_TIMEOUT_S: Final = 20.0
_OFFER_TIMEOUT_S: Final = 5.0
_RETRY_INTERVAL_S: Final = 60.0
_CLOCK_WAITS_MAX: Final = 10
_CLOCK_WAIT_S: Final = 0.5

_logger = logging.getLogger(__name__)


class UsableKey(NamedTuple):
    """A stored session key with its unwrapped material."""

    entity: Entity
    state: SessionKey
    material: bytes

    @property
    def key_id(self) -> str:
        """The ID by which tokens refer to the key."""
        return self.entity.key.owner

    def changed(self, **fields: int) -> EntityWrite:
        """Builds a write that changes fields of the key's state."""
        return SESSION_KEY.write(self.key_id, msgspec.structs.replace(self.state, **fields))


class SessionKeys:
    """Provides a gateway process with the key that encrypts new session tokens."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._maintenance = SharedWork(context.tasks, "session keys", self._maintain_or_log)
        self._started_s = -math.inf
        self._problem = ""

    async def current(self) -> UsableKey:
        """Returns the newest active key. Rotation happens in the background.

        Raises:
            ServiceUnavailable: There is no such key yet, and the first key cannot be stored.
        """
        keys = self._keys()
        key = _newest_active(keys)
        if key is None:
            is_done = await self._maintenance.wait(_FIRST_KEY_TIMEOUT_S)
            key = _newest_active(self._keys())
            if key is None:
                raise ServiceUnavailable(
                    "The key that protects session tokens could not be stored"
                    f"{f' ({self._problem})' if is_done else ''}. Try again."
                )
            return key
        now_s = self._context.clock.monotonic_s()
        if now_s - self._started_s >= _RETRY_INTERVAL_S and (
            self._is_due(key) or _unretired_before(keys, key) or self._expired(keys)
        ):
            self._started_s = now_s
            self._maintenance.start()
        return key

    async def maintain(self) -> None:
        """Performs all key rotation steps that are due.

        Raises:
            OperatingError, S3Error: A commit failed, or a region did not accept a key.
        """
        await self._write(
            [SESSION_KEY.write(key.key_id, None) for key in self._expired(self._keys())]
        )
        key = _newest_active(self._keys())
        if key is None or self._is_due(key):
            pending = await self._pending_key()
            await (self._offer(pending) if key is None else self._distribute(pending))
            await self._write([pending.changed(is_active=True)])
        keys = self._keys()
        key = _newest_active(keys)
        if key is not None and (older := _unretired_before(keys, key)):
            await self._distribute(key)
            now_ms = self._context.clock.wall_ms()
            await self._write([each.changed(retired_ms=now_ms) for each in older])

    async def delete_all(self) -> None:
        """Ends all sessions, including any that were forged with a stolen key.

        Raises:
            OperatingError, S3Error: The commit failed.
        """
        if self._context.cluster is not None:
            await self._context.cluster.read_barrier()
        key_ids = [each.key.owner for each in self._entities() if each.value is not None]
        deletions = [SESSION_KEY.write(each, None) for each in key_ids]
        await self._write([*deletions, *all_revocations(key_ids)])

    async def _maintain_or_log(self) -> None:
        try:
            await self.maintain()
        except (OperatingError, S3Error) as error:
            self._problem = str(error)
            _logger.warning("Session key rotation failed and will be retried: %s", error)

    def _is_due(self, key: UsableKey) -> bool:
        return self._context.clock.wall_ms() - key.state.created_ms >= ROTATION_INTERVAL_MS

    def _expired(self, keys: list[UsableKey]) -> list[UsableKey]:
        extension_s = max(0, self._context.settings.api.max_session_s - SHARE_LINK_S_MAX)
        limit_ms = self._context.clock.wall_ms() - RETENTION_MS - extension_s * 1000
        return [key for key in keys if 0 < key.state.retired_ms <= limit_ms]

    async def _pending_key(self) -> UsableKey:
        """Returns the key that an earlier attempt left pending, or creates a key."""
        context, keys = self._context, self._keys()
        if not keys or keys[-1].state.is_active:
            created_ms = max([context.clock.wall_ms(), *(key.state.created_ms + 1 for key in keys)])
            material = context.random.token_bytes(KEY_SIZE_BYTES)
            state = SessionKey(wrap_key(material, context.settings.sealing_key), created_ms)
            key_id = context.random.token_bytes(KEY_ID_SIZE_BYTES).hex()
            await self._write([SESSION_KEY.write(key_id, state)])
            keys = self._keys()
        return keys[-1]

    async def _offer(self, key: UsableKey) -> None:
        """Sends a key to the regions that accept it in time."""
        tasks, regions = self._context.tasks, self._context.peer_regions

        async def offer(name: str) -> None:
            with suppress(ServiceUnavailable, TimeoutError):
                await tasks.within(_OFFER_TIMEOUT_S, self._send(key, name))

        await for_each_concurrently(tasks, regions, offer, len(regions))

    async def _distribute(self, key: UsableKey) -> None:
        """Waits until every other region has stored a key."""
        for name in self._context.peer_regions:
            await self._send(key, name)

    async def _send(self, key: UsableKey, name: str) -> None:
        context = self._context
        sent = SentEntity(export_entity(key.entity, context.settings.sealing_key))
        batch, region = Batch(context.settings.region, (), (sent,)), context.peer_regions[name]
        for _ in range(_CLOCK_WAITS_MAX):
            try:
                response = await context.tasks.run_blocking(region.send_changes, batch)
            except OperatingError as error:
                _logger.warning("Region %s did not accept a session key: %s", name, error)
                raise ServiceUnavailable(
                    f"region {name} is unreachable, has not joined the deployment, or has not "
                    "been upgraded"
                ) from error
            if Result.AHEAD not in response.results:
                return
            await context.tasks.sleep(_CLOCK_WAIT_S)
        raise ServiceUnavailable(f"the clock of region {name} is behind")

    async def _write(self, writes: list[EntityWrite]) -> None:
        context = self._context
        if writes:
            committed(await context.commits.commit(PutEntities(new_commit_id(context), (*writes,))))
            if context.cluster is not None:
                await context.cluster.read_barrier()

    def _entities(self) -> list[Entity]:
        """Returns the stored keys that have not been revoked."""
        prefix = kind_prefix(SESSION_KEY.number)
        with self._context.index.snapshot() as snapshot:
            rows = snapshot.scan(Table.ENTITIES, prefix, prefix_end(prefix), sys.maxsize)
            entities = (ENTITY.decode(value) for _, value in rows)
            return [each for each in entities if not is_key_revoked(snapshot, each.key.owner)]

    def _keys(self) -> list[UsableKey]:
        """Returns the keys that this node can unwrap, oldest first."""
        keys = []
        for entity in self._entities():
            if entity.value is not None:
                state = SESSION_KEY.codec.decode(entity.value)
                try:
                    material = unwrap_key(state.secret, self._context.settings.sealing_key)
                except CorruptionError:
                    continue  # The sealing key was replaced, so a new session key is needed.
                keys.append(UsableKey(entity, state, material))
        return sorted(keys, key=lambda key: (key.state.created_ms, key.key_id))


def _newest_active(keys: list[UsableKey]) -> UsableKey | None:
    active = (key for key in reversed(keys) if key.state.is_active and not key.state.retired_ms)
    return next(active, None)


def _unretired_before(keys: list[UsableKey], newest: UsableKey) -> list[UsableKey]:
    return [key for key in keys[: keys.index(newest)] if not key.state.retired_ms]
