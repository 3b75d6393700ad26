"""Makes a change to a bucket or an identity hold in every reachable region before it returns.

::

    ask the peers for their last removals ──> commit ──> deliver the rows to the peers

The first round trip is needed only if the change may grant access. A request that commits several
commands shares both round trips among them (`one_change`). The restriction lane and the stream
deliver the same rows again, which covers the regions that were unreachable.
"""

from __future__ import annotations

from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.entities import Entity
from rucket.model.messages.region_messages import Result
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.service.geo.sending.reachability import ask_reachable
from rucket.service.region_support import has_joined_peers
from rucket.state import commands
from rucket.state.access.access_effects import ORDERED_DOCUMENTS, may_grant
from rucket.state.changes import BucketChange, EntityChange, changes_of
from rucket.state.grants.request_recording import RECORDED_KINDS, adds_first_key
from rucket.state.outcomes import Committed
from rucket.state.regions.setting_requests import BUCKET_SETTING, SETTING_REQUEST, Setting

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterable, Sequence

    from rucket.model.messages.region_messages import Batch
    from rucket.model.records import Record
    from rucket.model.setting_requests import Dependencies
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.grant_dependencies import GrantDependencies
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change

_ALL_BUCKETS: Final = ""
_MS_PER_S: Final = 1000
_RETRY_PAUSE_S: Final = 0.05
_OTHER_COMMANDS: Final = (
    *(commands.CreateBucket, commands.ChangeImport),
    *(commands.DeleteUser, commands.DeleteIamUser, commands.DeleteAccessKey),
)
"""The changes that grant nothing. The deletion of a bucket must follow the objects' deletions."""


@dataclass(slots=True)
class _Request:
    """The commands of one client request."""

    settings: SettingChanges | None = None
    dependencies: dict[str, Dependencies] = field(default_factory=dict)
    changes: dict[Change, None] = field(default_factory=dict)
    is_open: bool = True


_REQUEST: Final[ContextVar[_Request | None]] = ContextVar("setting_request", default=None)


@asynccontextmanager
async def one_change() -> AsyncIterator[None]:
    """Delivers the commands of a block together when the block ends, even if it fails halfway."""
    request = _Request()
    token = _REQUEST.set(request)
    try:
        yield
    except Exception:
        await _finish(request)
        raise
    else:
        await _finish(request)
    finally:
        request.is_open = False  # Tasks that the block has started inherit the variable.
        _REQUEST.reset(token)


async def _finish(request: _Request) -> None:
    request.is_open = False
    if request.settings is not None:
        await request.settings.deliver(list(request.changes))


def changes_setting(command: Record) -> bool:
    """Returns whether a command changes a bucket or an identity on behalf of a client."""
    if isinstance(command, commands.PutEntities):
        kinds = {write.key.kind for write in command.writes}
        return SETTING_REQUEST.number in kinds or not kinds.isdisjoint(RECORDED_KINDS)
    return isinstance(command, (*_OTHER_COMMANDS, commands.SettingCommand))


class SettingChanges:
    """Commits the changes to buckets and identities of one gateway process."""

    def __init__(
        self,
        context: ServiceContext,
        outgoing: OutgoingChanges,
        peers: Sequence[Peer],
        dependencies: GrantDependencies,
    ) -> None:
        self._dependencies = dependencies
        self._context = context
        self._outgoing = outgoing
        self._peers = peers

    async def commit(self, command: Record) -> Record:
        """Commits a command for which `changes_setting` holds."""
        context = self._context
        with context.index.snapshot() as snapshot:
            has_peers = has_joined_peers(snapshot, context.settings.other_regions)
            is_recorded = not isinstance(command, commands.PutAccessKey) or adds_first_key(
                snapshot, command
            )
        if not has_peers:
            return await context.commits.commit(command)
        shared = _REQUEST.get()
        request = shared if shared is not None and shared.is_open else _Request()
        if isinstance(command, commands.SettingCommand) and is_recorded:
            scope, dependencies = _scope_of_grant(command), {}
            if scope is not None:
                if scope not in request.dependencies:
                    request.dependencies[scope] = await self._dependencies.find(scope)
                dependencies = request.dependencies[scope]
            region = context.settings.region
            command = msgspec.structs.replace(command, region=region, dependencies=dependencies)
        outcome = await context.commits.commit(command)
        if isinstance(outcome, Committed):
            request.settings = self
            request.changes |= dict.fromkeys(_changes_to_deliver(command))
        if request is not shared or not request.is_open:
            await _finish(request)
        return outcome

    async def deliver(self, changes: list[Change]) -> None:
        """Waits until the reachable peers have merged the current rows of some changes."""
        context = self._context
        while changes:
            build = partial(self._outgoing.build_batch, changes, with_data=False)
            sent = await context.tasks.run_blocking(build)
            batch = msgspec.structs.replace(sent.batch, is_early=True)
            await ask_reachable(context, self._peers, partial(self._send, batch))
            changes = changes[sent.change_count :]

    async def _send(self, batch: Batch, peer: Peer) -> None:
        """Sends a batch. A peer whose clock is too far behind to take it counts as unreachable."""
        clock = self._context.clock
        deadline_s = clock.monotonic_s() + RESPONSE_TIMEOUT_S
        while Result.AHEAD in (response := await peer.ask(peer.region.send_changes, batch)).results:
            pause_s = response.ahead_ms / _MS_PER_S + _RETRY_PAUSE_S
            if clock.monotonic_s() + pause_s > deadline_s:
                return
            await self._context.tasks.sleep(pause_s)


def _scope_of_grant(command: commands.SettingCommand) -> str | None:
    """Returns the bucket whose removals a command must follow, or None if it grants nothing."""
    if isinstance(command, commands.PutBucketVersioning):
        return None
    if isinstance(command, commands.PutBucketConfiguration):
        return command.bucket_name if command.configuration in ORDERED_DOCUMENTS else None
    if not isinstance(command, commands.PutEntities):
        return _ALL_BUCKETS
    # A repetition grants access if it ends a conflict.
    for setting in _repeated_settings(command):
        return setting.owner if setting.kind == BUCKET_SETTING else _ALL_BUCKETS
    entities = (Entity(write.key, write.value, 0) for write in command.writes)
    return _ALL_BUCKETS if any(map(may_grant, entities)) else None


def _repeated_settings(command: commands.PutEntities) -> list[Setting]:
    keys = (write.key for write in command.writes)
    return [Setting.decode(key.owner) for key in keys if key.kind == SETTING_REQUEST.number]


def _changes_to_deliver(command: Record) -> Iterable[Change]:
    for change in changes_of(command, 0):
        yield BucketChange(change.name) if isinstance(change, BucketChange) else change
    if isinstance(command, commands.PutEntities):
        # The request may retry a change that a peer has missed.
        for setting in _repeated_settings(command):
            is_bucket = setting.kind == BUCKET_SETTING
            yield BucketChange(setting.owner) if is_bucket else EntityChange(setting.entity_key)
