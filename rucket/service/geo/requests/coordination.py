"""Handles commits that require the gateway process to consult other regions first.

- In the home region, a conditional write to a Global bucket goes to `HomeRegionWrites`.
- In any other region, the write is sent to the home region, and the result is pulled back.
- A deletion of an object that is missing here leaves a tombstone. If a tombstone is not enough,
  and the object may have been visible in another region, the object is fetched first.

The region that receives a request authorizes it, verifies and encrypts the body, and builds the
command. Only the command and the data are sent. The home region therefore does not need to have the
source of a copy or the parts of a multipart upload.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.errors import (
    CommitUnknownError,
    OperatingError,
    RegionRejectedError,
    RegionUnreachableError,
    ServiceUnavailable,
)
from rucket.model.hlc import REMOTE_SKEW_MS_MAX, physical_ms_of
from rucket.model.identifiers.commit_ids import is_unreplicated_id
from rucket.model.messages.key_messages import ConditionalWrite, ObjectRef
from rucket.model.messages.region_messages import SentVersion
from rucket.model.records import Content, VersionName
from rucket.ports.commits import Commits
from rucket.service.commits import new_commit_id
from rucket.service.geo.key_state import possible_alias
from rucket.service.geo.moves.move_order import require_replacements
from rucket.service.geo.requests.expiry_cancellation import (
    confirm_deletion_at_home,
    confirm_tags_at_home,
)
from rucket.service.geo.requests.grant_dependencies import GrantDependencies
from rucket.service.geo.requests.home_decisions import HomeRegionWrites, KeyCommand, refs_of
from rucket.service.geo.requests.key_sync import KeySync
from rucket.service.geo.requests.object_fetches import ObjectFetches
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.requests.setting_changes import SettingChanges, changes_setting
from rucket.service.geo.sending.delivery import TIMEOUT_S
from rucket.service.geo.sending.outgoing import SMALL_SIZE_BYTES_MAX, size_of
from rucket.service.geo.sending.piece_sending import send_pieces
from rucket.service.geo.serving.gate import gate_of
from rucket.service.notifications.origins import EVENT_ORIGIN
from rucket.service.s3.ingest import discard
from rucket.state.changes import RemovalChange
from rucket.state.commands import (
    AbortMultipartUpload,
    ChangeObject,
    CompleteMultipartUpload,
    DeleteBucket,
    DeleteCondition,
    DeleteObject,
    PutObject,
    RenameObject,
    WriteCondition,
    encode_command,
)
from rucket.state.outcomes import Committed, Conflicted, Rejected, decode_outcome
from rucket.state.rows import find_bucket
from rucket.state.versions.blind_deletions import is_unconditional_removal
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Record
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer

_DECISION_TIMEOUT_S: Final = 45.0
"""How long to wait for the home region's decision.

The value exceeds the sum of that region's timeouts for reading, replicating and confirming a write.
"""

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
        self.decisions = HomeRegionWrites(context, self.keys)
        self.dependencies = GrantDependencies(context, peers)
        self._settings = SettingChanges(context, outgoing, peers, self.dependencies)

    @override
    async def commit(self, command: Record) -> Record:
        context = self._context
        if isinstance(command, DeleteBucket):
            return await self.keys.bucket_deleter.commit(command)
        if isinstance(command, ChangeObject):
            outcome, peers = await context.commits.commit(command), self.keys.peers.values()
            return await confirm_tags_at_home(context, self.outgoing, peers, command, outcome)
        if not isinstance(command, KeyCommand):
            if changes_setting(command):
                return await self._settings.commit(command)
            return await context.commits.commit(command)
        is_conditional = _is_conditional(command)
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
        if is_conditional and placement_of(bucket).consistency == "Global":
            home = self.keys.peers.get(home_of(context.settings, bucket))
            if home is None:
                return await self.decisions.commit(command)
            return await self._delegate(home, bucket, command)
        if isinstance(command, DeleteObject):
            return await self._delete(bucket, command)
        return await context.commits.commit(command)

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

    async def _delegate(self, home: Peer, bucket: BucketInfo, command: KeyCommand) -> Record:
        """Commit a command in the home region, and return once its effect is visible here."""
        try:
            await self.keys.pull(home, bucket.name, [])
        except OperatingError:
            return _unreachable(home)
        try:
            write = await self._prepare(home, bucket, command)
        except FileNotFoundError:
            return Conflicted()  # The source of a copy, or a part, was replaced in the meantime.
        except RegionRejectedError, RegionUnreachableError:
            return _unreachable(home)
        write = msgspec.structs.replace(write, origin=EVENT_ORIGIN.get())
        # From here on the write may have happened, so no error may claim otherwise.
        try:
            decision = await home.call(
                home.decisions, _DECISION_TIMEOUT_S, home.region.commit_write, write
            )
            outcome = decode_outcome(decision.outcome)
            if isinstance(outcome, Committed):
                await self._adopt(home, bucket, command, outcome)
                return outcome
        except OperatingError as error:
            raise CommitUnknownError(
                f"it is unknown whether region {home.name} committed the conditional write: {error}"
            ) from error
        with suppress(OperatingError):  # The loser usually reads the winner's version next.
            await self.keys.pull(home, bucket.name, refs_of(command))
        return outcome

    async def _prepare(
        self, home: Peer, bucket: BucketInfo, command: KeyCommand
    ) -> ConditionalWrite:
        """Build the message that forwards a command. Data that does not fit is transferred
        separately.
        """
        if isinstance(command, DeleteObject) and command.move is not None:
            await self._deliver_replacement(home, bucket, command)
        if not isinstance(command, PutObject | CompleteMultipartUpload):
            return ConditionalWrite(bucket.owner_id, encode_command(command))
        content, outgoing = command.content, self.outgoing
        # The version ID makes the name of the transfer unique.
        metadata = msgspec.structs.replace(command.metadata, version_id=command.commit_id)
        sent = outgoing.with_key(
            SentVersion(0, command.key, metadata, is_compressed=content.is_compressed)
        )
        if isinstance(command, PutObject) and size_of(content) <= SMALL_SIZE_BYTES_MAX:
            data = await self._context.tasks.run_blocking(outgoing.read, content, metadata)
            sent = msgspec.structs.replace(sent, data=data)
        else:
            upload_id = await send_pieces(home.messages, outgoing, home.region, metadata, content)
            sent = msgspec.structs.replace(sent, upload_id=upload_id)
        command = msgspec.structs.replace(command, content=Content())
        if isinstance(command, CompleteMultipartUpload):
            command = msgspec.structs.replace(command, parts=())
        return ConditionalWrite(bucket.owner_id, encode_command(command), sent)

    async def _deliver_replacement(
        self, home: Peer, bucket: BucketInfo, command: DeleteObject
    ) -> None:
        """Ensures that the home region has a moved object before it deletes the source."""
        region, index = self._context.settings.region, self._context.index
        deletion = RemovalChange(bucket.bucket_id, bucket.name, command.key, move=command.move)
        delivery = require_replacements(
            region, index, self.outgoing, home, [deletion], is_decider=True
        )
        try:
            await home.messages.within(TIMEOUT_S, delivery)
        except TimeoutError as error:
            raise RegionUnreachableError(
                f"region {home.name} did not store a moved object in time"
            ) from error

    async def _adopt(
        self, home: Peer, bucket: BucketInfo, command: KeyCommand, outcome: Committed
    ) -> None:
        """Fetch a committed write from the home region, and release the data staged for it
        locally.
        """
        context, refs = self._context, refs_of(command)
        if isinstance(command, PutObject | CompleteMultipartUpload):
            name = VersionName(outcome.hlc, outcome.version_id)
            has_arrived = await context.index.look_up(
                find_version, bucket.bucket_id, command.key, name
            )
            refs = [] if has_arrived else [*refs, ObjectRef(command.key, name)]
        if refs:
            await self.keys.pull(home, bucket.name, refs, waits_for_large=True)
        if isinstance(command, CompleteMultipartUpload):
            upload_ref = bucket.bucket_id, command.key, command.upload_id
            await context.commits.commit(AbortMultipartUpload(new_commit_id(context), *upload_ref))
        elif isinstance(command, PutObject) and not command.shares_blobs:
            await discard(context, command.content)  # No command of this region references them.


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


def _unreachable(home: Peer) -> Rejected:
    return Rejected(
        ServiceUnavailable.code,
        f"Conditional writes to this bucket require its home region, {home.name}, which is "
        "unavailable. Nothing was written. Try again later.",
    )
