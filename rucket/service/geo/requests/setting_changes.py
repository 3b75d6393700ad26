"""Commits the changes to buckets and identities, for every API.

Success means that every region enforces the change, unless that region is declared away or cannot
have the item. `rucket.service.geo.requests.change_kinds` decides what a command needs, and
`rucket.service.geo.requests.request_confirmation` obtains it. A request that commits several
commands shares both round trips among them (`SettingChanges.one_change`).
"""

from __future__ import annotations

from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.entities import Entity
from rucket.model.errors import CommitUnknownError
from rucket.model.setting_requests import UnsentWrites
from rucket.service.geo.permissions.dependencies import local_dependency
from rucket.service.geo.requests.change_kinds import Effect, Item, Kind, effect_of
from rucket.service.geo.requests.request_confirmation import RequestConfirmation
from rucket.service.geo.requests.setting_delivery import SettingDelivery
from rucket.service.geo.sending.confirmation import ask_each
from rucket.service.region_support import has_joined_peers
from rucket.state import commands
from rucket.state.access.access_effects import ORDERED_DOCUMENTS, may_grant
from rucket.state.changes import BucketChange, EntityChange, changes_of
from rucket.state.grants.request_recording import RECORDED_KINDS, adds_first_key
from rucket.state.outcomes import Committed
from rucket.state.regions.setting_requests import BUCKET_SETTING, SETTING_REQUEST, Setting
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterable, Sequence

    from rucket.model.messages.confirmation_messages import NamedRequest
    from rucket.model.records import Record
    from rucket.model.setting_requests import Dependencies
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.grant_dependencies import GrantDependencies
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change

_ALL_BUCKETS: Final = ""


@dataclass(slots=True)
class _Request:
    confirmation: RequestConfirmation
    dependencies: dict[str, Dependencies] = field(default_factory=dict)


_REQUEST: Final[ContextVar[_Request | None]] = ContextVar("setting_request", default=None)


def _current_request() -> _Request | None:
    request = _REQUEST.get()  # Tasks that an ended request has started inherit the variable.
    return None if request is None or request.confirmation.is_finished else request


def begin_withdrawal() -> None:
    """Makes the remaining commands of the current request take effect during an outage."""
    if (request := _current_request()) is not None:
        request.confirmation.is_withdrawing = True


async def begin_change(item: Item) -> None:
    """Refuses the current request during an outage, although its first command is a withdrawal."""
    if (request := _current_request()) is not None and not request.confirmation.is_withdrawing:
        await request.confirmation.admit(Effect(Kind.CHANGE, frozenset({item})))


def is_retried_deletion() -> bool:
    """Returns whether the current request succeeds even if it does not find what it deletes."""
    return (request := _current_request()) is not None and request.confirmation.is_retry()


def note_unchanged(item: str) -> None:
    """Reports that the current request has found an item in the requested state."""
    if (request := _current_request()) is not None:
        request.confirmation.add(Effect(Kind.UNCHANGED, frozenset({Item(item)})), ())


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
        self._delivery = SettingDelivery(context, outgoing)
        self._peers = peers

    def has_joined_peers(self) -> bool:
        """Returns whether any other region shares this region's buckets and identities."""
        regions = self._context.settings.other_regions
        return self._context.index.read(lambda snapshot: has_joined_peers(snapshot, regions))

    @asynccontextmanager
    async def one_change(
        self, named: NamedRequest | None = None, *, is_deletion: bool = False
    ) -> AsyncIterator[RequestConfirmation]:
        """Delivers the commands of a block together when it ends, even if it fails halfway."""
        confirmation = RequestConfirmation(
            self._context, self._delivery, self._peers, named, is_deletion=is_deletion
        )
        token = _REQUEST.set(_Request(confirmation))
        try:
            yield confirmation
        except Exception:
            await confirmation.finish()
            raise
        else:
            await confirmation.finish()
        finally:
            confirmation.is_finished = True
            _REQUEST.reset(token)

    async def commit(self, command: Record) -> Record:
        """Commits a command for which `changes_setting` holds.

        Raises:
            ServiceUnavailable: A region does not confirm. The message says what has happened.
        """
        context = self._context
        if not self.has_joined_peers():
            return await context.commits.commit(command)
        if (request := _current_request()) is None:
            async with self.one_change():
                return await self.commit(command)
        confirmation = request.confirmation
        effect = self._effect_of(command, confirmation)
        scope = (
            None
            if effect.kind is Kind.WITHDRAWAL
            else context.index.read(lambda snapshot: _scope_of_grant(snapshot, command))
        )
        await self._prepare(request, effect, scope)
        if isinstance(command, commands.DeleteBucket):
            return await self._delete_bucket(confirmation, command, effect)
        # The state may have changed during the round trip.
        if (current := self._effect_of(command, confirmation)) != effect:
            effect = current
            await self._prepare(request, effect, scope)
        if context.index.read(lambda snapshot: _is_recorded(snapshot, command)):
            assert isinstance(command, commands.SettingCommand), "only settings have requests"
            dependencies = {} if scope is None else request.dependencies[scope]
            region = context.settings.region
            command = msgspec.structs.replace(command, region=region, dependencies=dependencies)
        rows = [*_changes_to_deliver(command)]
        await confirmation.announce(effect, rows, ())
        return await self._commit(confirmation, command, effect, rows)

    async def commit_declared(self, command: Record, *, is_restriction: bool) -> Record:
        """Commits the command of a declaration. No client awaits it, so no region must confirm it.

        Args:
            is_restriction: Whether the command must not wait for any region. The other regions
                cannot tell that it grants nothing, so it still names the local removals.
        """
        context, region = self._context, self._context.settings.region
        with context.index.snapshot() as snapshot:
            has_peers = has_joined_peers(snapshot, context.settings.other_regions)
            is_recorded = has_peers and _is_recorded(snapshot, command)
            scope = _scope_of_grant(snapshot, command)
        if is_recorded:
            assert isinstance(command, commands.SettingCommand), "only settings have requests"
            dependencies, none = {}, UnsentWrites()
            if scope is not None and is_restriction:
                dependencies[region] = await local_dependency(context, scope, none, none)
            elif scope is not None:
                dependencies = await self._dependencies.find(scope)
            command = msgspec.structs.replace(command, region=region, dependencies=dependencies)
        return await context.commits.commit(command)

    async def _commit(
        self,
        confirmation: RequestConfirmation,
        command: Record,
        effect: Effect,
        rows: Sequence[Change],
    ) -> Record:
        try:
            outcome = await self._context.commits.commit(command)
        except CommitUnknownError:
            confirmation.is_finished = True  # The announced change stays for a retry or the stream.
            raise
        if not isinstance(outcome, Committed) or outcome.existed:
            await confirmation.abandon(effect)
        if isinstance(outcome, Committed):
            confirmation.add(effect, rows)
        return outcome

    def _effect_of(self, command: Record, confirmation: RequestConfirmation) -> Effect:
        effect = self._context.index.read(lambda snapshot: effect_of(snapshot, command))
        if not confirmation.is_withdrawing or effect.kind is Kind.UNCHANGED:
            return effect
        return Effect(Kind.WITHDRAWAL, effect.items | {*map(Item, effect.created)})

    async def _prepare(self, request: _Request, effect: Effect, scope: str | None) -> None:
        """Probes the peers if necessary, and asks them what a grant must follow."""
        context, confirmation = self._context, request.confirmation
        is_probed = effect.kind in (Kind.CREATION, Kind.CHANGE)
        query = None
        if scope is not None and scope not in request.dependencies:
            query = context.tasks.spawn(self._dependencies.find(scope), "find dependencies")
        try:
            if is_probed:
                await confirmation.admit(effect)
        finally:
            if scope is not None and query is not None:
                request.dependencies[scope] = await query
        if scope is None or not is_probed:
            return
        # A region that has returned during the probe has not been asked yet.
        present = confirmation.present_peers()
        if missing := [peer for peer in present if peer.name not in request.dependencies[scope]]:
            found, failures = await ask_each(
                context, missing[:1], lambda _: self._dependencies.find(scope, present)
            )
            if failures and effect.kind is Kind.CHANGE:
                raise confirmation.refusal(failures)
            request.dependencies[scope] = found.get(missing[0].name, request.dependencies[scope])

    async def _delete_bucket(
        self, confirmation: RequestConfirmation, command: commands.DeleteBucket, effect: Effect
    ) -> Record:
        context = self._context
        bucket = context.index.read(lambda snapshot: find_bucket(snapshot, command.name))
        if bucket is None or bucket.bucket_id != command.bucket_id:
            return await context.commits.commit(command)
        peers = confirmation.present_peers()
        if (refusal := await self._delivery.buckets.check_empty(bucket, peers)) is not None:
            return refusal
        await confirmation.announce(effect, (), ((bucket.name, bucket.owner_id),))
        return await self._commit(confirmation, command, effect, ())


def _is_recorded(snapshot: Snapshot, command: Record) -> bool:
    """Returns whether a command needs a request (`rucket.state.grants.request_recording`)."""
    if isinstance(command, commands.PutAccessKey):
        return adds_first_key(snapshot, command)
    if isinstance(command, commands.PutEntities):
        kinds = {write.key.kind for write in command.writes}
        return SETTING_REQUEST.number in kinds or not kinds.isdisjoint(RECORDED_KINDS)
    return isinstance(command, commands.SettingCommand)


def _scope_of_grant(snapshot: Snapshot, command: Record) -> str | None:
    """Returns the bucket whose removals a command must follow, or None if it grants nothing."""
    if isinstance(command, commands.PutBucketVersioning) or not _is_recorded(snapshot, command):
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
