"""Records each use of an access key, for the audit log and for the key's last-used time.

A request only updates a dictionary. A background task compares each used key with the index at most
once a minute, and commits a write only if no gateway has recorded the key in the same hour.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError
from rucket.service.audit.changes import AUDITED_REQUEST
from rucket.service.commits import new_commit_id
from rucket.state.commands import PutEntities
from rucket.state.credentials.key_uses import KEY_USE, KeyUse, instance_of, is_newer_use

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.ports.tasks import Promise
    from rucket.service.context import ServiceContext

_MINUTE_MS: Final = 60_000
_KEYS_MAX: Final = 100_000
_KEYS_PER_COMMIT_MAX: Final = 200
_BATCH_INTERVAL_S: Final = 0.5
_RETRY_S: Final = 10.0

_logger = logging.getLogger(__name__)


def record_authenticated(
    context: ServiceContext, requester: Requester, access_key_id: str, service: str = "s3"
) -> None:
    """Records that a request's signature has been verified. Repeated calls are harmless."""
    context.singleton(KeyUseRecorder).record(access_key_id, service)
    if (request := AUDITED_REQUEST.get()) is not None:
        request.authenticated(requester, access_key_id)


class KeyUseRecorder:
    """Records when stored access keys were last used to sign requests to this gateway."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._configured = frozenset(user.access_key_id for user in context.settings.users)
        self._minute = 0
        self._seen: set[str] = set()
        self._pending: dict[str, tuple[int, str]] = {}
        self._wakeup: Promise[None] | None = None

    def record(self, access_key_id: str, service: str) -> None:
        """Records in memory that a key is being used now."""
        if access_key_id in self._configured:
            return
        now_ms = self._context.clock.wall_ms()
        if now_ms // _MINUTE_MS != self._minute or len(self._seen) >= _KEYS_MAX:
            self._minute, self._seen = now_ms // _MINUTE_MS, set()
        elif access_key_id in self._seen:
            return
        if len(self._pending) < _KEYS_MAX:
            self._seen.add(access_key_id)
            self._pending[access_key_id] = now_ms, service
            if self._wakeup is not None:
                self._wakeup.set_result(None)
                self._wakeup = None

    async def run(self) -> NoReturn:
        """Commits the pending usage records in a loop until the task is cancelled."""
        tasks = self._context.tasks
        while True:
            if not self._pending:
                self._wakeup = wakeup = tasks.promise()
                await wakeup
            try:
                await self.flush()
            except OperatingError as error:
                _logger.debug(
                    "Cannot save the last-used times of access keys. The update will be "
                    "retried: %s",
                    error,
                )
                await tasks.sleep(_RETRY_S)
            await tasks.sleep(_BATCH_INTERVAL_S)

    async def flush(self) -> None:
        """Commits the pending usage records that are not yet in the index.

        Raises:
            OperatingError: The commit failed. The records remain pending.
        """
        context = self._context
        while batch := dict(islice(self._pending.items(), _KEYS_PER_COMMIT_MAX)):
            with context.index.snapshot() as snapshot:
                writes = self._writes(snapshot, batch)
            if writes:
                await context.commits.commit(PutEntities(new_commit_id(context), writes))
            for access_key_id, use in batch.items():
                if self._pending.get(access_key_id) == use:
                    del self._pending[access_key_id]
            if self._pending:
                await context.tasks.sleep(0)

    async def close(self, timeout_s: float) -> None:
        """Tries to commit the remaining usage records before the gateway stops."""
        with suppress(OperatingError, TimeoutError):
            await self._context.tasks.within(timeout_s, self.flush())

    def _writes(
        self, snapshot: Snapshot, batch: dict[str, tuple[int, str]]
    ) -> tuple[EntityWrite, ...]:
        region, writes = self._context.settings.region, []
        for access_key_id, (used_ms, service) in batch.items():
            instance = instance_of(snapshot, access_key_id)
            if instance is None:  # Temporary credentials, or a key that has been deleted.
                continue
            use = KeyUse(instance, used_ms, service)
            if is_newer_use(use, KEY_USE.get(snapshot, access_key_id, region)):
                writes.append(KEY_USE.write(access_key_id, use, region))
        return tuple(writes)
