"""Handles commits that require the gateway process to consult other regions first.

- In the home region, a conditional write goes to `HomeRegionWrites`.
- In any other region, a conditional write goes to `DelegatedWrites`.
- A deletion of an object that is missing here leaves a tombstone. If a tombstone is not enough,
  and the object may have been visible in another region, the object is fetched first.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.errors import (
    CommitUnknownError,
    ServiceUnavailable,
)
from rucket.model.feature_versions import HOME_DECISIONS_VERSION
from rucket.model.hlc import REMOTE_SKEW_MS_MAX, physical_ms_of
from rucket.model.identifiers.commit_ids import is_unreplicated_id
from rucket.ports.commits import Commits
from rucket.service.geo.key_state import possible_alias
from rucket.service.geo.requests.change_kinds import changes_setting
from rucket.service.geo.requests.delegated_writes import DelegatedWrites
from rucket.service.geo.requests.expiry_cancellation import (
    confirm_deletion_at_home,
    confirm_tags_at_home,
)
from rucket.service.geo.requests.grant_dependencies import GrantDependencies
from rucket.service.geo.requests.home_decisions import HomeRegionWrites, KeyCommand, refs_of
from rucket.service.geo.requests.key_sync import KeySync, StillReplicatingError
from rucket.service.geo.requests.lock_handover import LockHandover
from rucket.service.geo.requests.object_fetches import ObjectFetches
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.requests.setting_changes import SettingChanges
from rucket.service.geo.requests.winner_delivery import WinnerDelivery
from rucket.service.geo.serving.gate import gate_of
from rucket.service.region_support import regions_behind
from rucket.state.commands import (
    ChangeObject,
    DeleteCondition,
    DeleteObject,
    PutObject,
    RenameObject,
    WriteCondition,
)
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import find_bucket
from rucket.state.versions.blind_deletions import is_unconditional_removal
from rucket.state.versions.home_leases import NOT_HOME
from rucket.state.versions.revisions import is_guard

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Record
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer

_MS_PER_S: Final = 1000
_NO_WRITE_CONDITION: Final = WriteCondition()
_NO_DELETE_CONDITION: Final = DeleteCondition()
_STILL_REPLICATING: Final = Rejected(
    ServiceUnavailable.code,
    "This object is still being replicated to this region and cannot be deleted yet. Try again "
    "later.",
)
_UNKNOWN_IMPORT: Final = Rejected(
    ServiceUnavailable.code,
    "This region has no version with this ID, and cannot fetch it from the other regions at the "
    "moment. Nothing was deleted. Try again later.",
)


class RegionCoordinator(Commits):
    """The `Commits` port of a gateway process in a multi-region deployment.

    Args:
        context: The gateway's context. Its `commits` port must ensure that every write to a
            ``Global`` bucket reaches a majority of the regions.
    """

    def __init__(
        self, context: ServiceContext, outgoing: OutgoingChanges, peers: Sequence[Peer]
    ) -> None:
        self._context = context
        self.outgoing = outgoing
        self.keys = KeySync(context, outgoing, peers)
        self.fetches = ObjectFetches(context, self.keys)
        delivery = WinnerDelivery(context, outgoing, self.keys)
        self.decisions = HomeRegionWrites(context, self.keys, delivery)
        self._delegated = DelegatedWrites(context, outgoing, self.keys, delivery)
        self.dependencies = GrantDependencies(context, peers)
        self.settings = SettingChanges(context, outgoing, peers, self.dependencies)

    @override
    async def commit(self, command: Record) -> Record:
        context = self._context
        if isinstance(command, ChangeObject):
            outcome, peers = await context.commits.commit(command), self.keys.peers.values()
            return await confirm_tags_at_home(context, self.outgoing, peers, command, outcome)
        if not isinstance(command, KeyCommand):
            if changes_setting(command):
                return await self.settings.commit(command)
            return await context.commits.commit(command)
        return await self._commit_to_key(command, has_client_condition=not _is_guard(command))

    async def commit_conditional(self, command: RenameObject) -> Record:
        """Commits a rename whose client has stated conditions, which the command does not show."""
        return await self._commit_to_key(command, has_client_condition=True)

    async def _commit_to_key(self, command: KeyCommand, *, has_client_condition: bool) -> Record:
        context, is_conditional = self._context, _is_conditional(command)
        if not is_conditional and not isinstance(command, DeleteObject):
            return await context.commits.commit(command)
        name = command.bucket_name
        bucket = context.index.read(lambda snapshot: find_bucket(snapshot, name))
        if bucket is None or bucket.bucket_id != command.bucket_id:
            return await context.commits.commit(command)
        if isinstance(command, DeleteObject) and possible_alias(bucket, refs_of(command)[0]):
            version = await self.fetches.resolve_alias(bucket, refs_of(command)[0])
            if version is None:
                return _UNKNOWN_IMPORT
            command = msgspec.structs.replace(command, version=version)
        if is_conditional and self._needs_home(bucket, has_client_condition=has_client_condition):
            return await self._take_over(bucket, command)
        if isinstance(command, DeleteObject):
            return await self._delete(bucket, command)
        return await context.commits.commit(command)

    def _needs_home(self, bucket: BucketInfo, *, has_client_condition: bool) -> bool:
        placement, context = placement_of(bucket), self._context
        if placement.conditional_writes == "PerRegion" or not self.keys.peers:
            return False
        if placement.consistency == "Global":
            return True
        if not has_client_condition or not self.fetches.has_joined_peers():
            return False
        # A home of the previous release decides the writes of other regions only in Global buckets.
        homes = [home_of(context.settings, bucket)]
        return not context.index.read(
            lambda snapshot: regions_behind(snapshot, homes, HOME_DECISIONS_VERSION)
        )

    async def _take_over(self, bucket: BucketInfo, command: KeyCommand) -> Record:
        """Commits a conditional write. One that takes a lock follows the lock's last holder."""
        if isinstance(command, DeleteObject | RenameObject) or not command.condition.if_none_match:
            return await self._commit_at_home(bucket, command, None)
        handover = LockHandover(self._context, self.keys, bucket, command.key)
        try:
            await handover.prepare()
        except StillReplicatingError as error:
            return Rejected(ServiceUnavailable.code, f"{error} Nothing was written. Try again.")
        outcome = await self._commit_at_home(bucket, command, handover)
        if isinstance(outcome, Committed):
            try:
                await handover.follow(await handover.known_deletions())
            except StillReplicatingError as error:
                raise CommitUnknownError(f"a conditional write was committed. {error}") from error
        return outcome

    async def _commit_at_home(
        self, bucket: BucketInfo, command: KeyCommand, handover: LockHandover | None
    ) -> Record:
        """Commits a conditional write, and follows the home if the attempt reveals a move."""
        context, tried = self._context, set[str]()
        while (name := home_of(context.settings, bucket)) not in tried:
            tried.add(name)
            if (home := self.keys.peers.get(name)) is None:
                outcome = await self.decisions.commit(command)
            else:
                outcome = await self._delegated.commit(home, bucket, command, handover)
            if outcome != NOT_HOME:
                return outcome
            found = context.index.read(lambda snapshot: find_bucket(snapshot, command.bucket_name))
            if found is not None and found.bucket_id == bucket.bucket_id:
                bucket = found
        return NOT_HOME

    async def _delete(self, bucket: BucketInfo, command: DeleteObject) -> Record:
        needs_object = await self._needs_object(bucket, command)
        if needs_object and not await self.fetches.fetch_if_missing(bucket, refs_of(command)[0]):
            return _STILL_REPLICATING
        outcome = await self._context.commits.commit(command)
        return await confirm_deletion_at_home(self._context, self.keys, bucket, command, outcome)

    async def _needs_object(self, bucket: BucketInfo, command: DeleteObject) -> bool:
        """Returns whether a deletion has its full effect only if its object has arrived."""
        if command.version is None and command.versioning:
            return False
        if not (is_unconditional_removal(command) and self.fetches.has_joined_peers()):
            return True
        if command.version is None:
            return False
        # The client must learn that a lock refuses the deletion, and a bypass must see the lock.
        if OBJECT_LOCK in bucket.configurations:
            return True
        # A tombstone must be later than its version, whose region's clock may be ahead.
        ahead_ms = physical_ms_of(command.version.hlc) - self._context.clock.wall_ms()
        if 0 <= ahead_ms <= REMOTE_SKEW_MS_MAX:
            await self._context.tasks.sleep((ahead_ms + 1) / _MS_PER_S)
        return ahead_ms > REMOTE_SKEW_MS_MAX

    @override
    async def sync(self) -> None:
        await self._context.commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._context.commits.ready()


def coordinator_of(context: ServiceContext) -> RegionCoordinator | None:
    """Return a gateway's coordinator, or None if the gateway does not consult other regions."""
    return context.commits if isinstance(context.commits, RegionCoordinator) else None


def start_gate(context: GatewayContext) -> None:
    """Makes a gateway refuse clients while its region must catch up."""
    coordinator = coordinator_of(context)
    if coordinator is not None:  # The coordinator was built before the gateway's context.
        coordinator.dependencies.open_log = context.open_log
    peers = () if coordinator is None else coordinator.keys.peers.values()
    gate_of(context).start(peers, context.open_log)


def _is_conditional(command: KeyCommand) -> bool:
    """Return whether a client's command depends on the current state of its key.

    Commands from bucket replication do not count. Their conditions only detect retries, and can be
    evaluated without consulting another region.
    """
    if isinstance(command, RenameObject):
        return True
    if isinstance(command, DeleteObject):
        is_replica = is_unreplicated_id(command.commit_id)
        return command.condition != _NO_DELETE_CONDITION and not is_replica
    is_replica = isinstance(command, PutObject) and bool(
        command.metadata.replication_status.regions
    )
    return command.condition != _NO_WRITE_CONDITION and not is_replica


def _is_guard(command: KeyCommand) -> bool:
    """Returns whether a condition only protects a request against concurrent local changes.

    The client has stated no condition, so the request must work without the home region.
    """
    if isinstance(command, RenameObject):
        return True  # See `commit_conditional`.
    if isinstance(command, DeleteObject):
        return is_guard([command.condition.if_match or ""])
    return is_guard([*command.condition.if_match, *command.condition.if_none_match])
