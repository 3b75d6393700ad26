"""Sends a conditional write to the bucket's home region, and adopts the result.

The region that receives a request authorizes it, verifies and encrypts the body, and builds the
command. Only the command and the data are sent. The home region therefore does not need to have the
source of a copy or the parts of a multipart upload.

Large data crosses each link only once. This region stores the winner with the data that it already
has, and then delivers the winner to the remaining regions.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import (
    CommitUnknownError,
    OperatingError,
    RegionRejectedError,
    RegionUnreachableError,
    ServiceUnavailable,
)
from rucket.model.messages.key_messages import ConditionalWrite, KeyRequest, ObjectRef
from rucket.model.messages.region_messages import Batch, SentVersion
from rucket.model.records import NULL_VERSION, Content, VersionName
from rucket.service.commits import new_commit_id
from rucket.service.geo.moves.move_order import require_replacements
from rucket.service.geo.requests.home_decisions import (
    is_delivered_by_sender,
    refs_of,
    refusal_without,
)
from rucket.service.geo.requests.key_sync import PULL_TIMEOUT_S
from rucket.service.geo.requests.required_regions import ask_required
from rucket.service.geo.requests.winner_delivery import ask_involved
from rucket.service.geo.sending.delivery import RETRY_PAUSE_S, TIMEOUT_S
from rucket.service.geo.sending.outgoing import SMALL_SIZE_BYTES_MAX, size_of
from rucket.service.geo.sending.piece_sending import send_pieces
from rucket.service.notifications.origins import EVENT_ORIGIN
from rucket.service.s3.ingest import discard
from rucket.state.access.authorization_epoch import STALE_AUTHORIZATION
from rucket.state.changes import RemovalChange
from rucket.state.commands import (
    AbortMultipartUpload,
    CompleteMultipartUpload,
    DeleteObject,
    MergeVersion,
    PutObject,
    encode_command,
)
from rucket.state.outcomes import Committed, Conflicted, Rejected, decode_outcome
from rucket.state.rules.bucket_revival import in_bucket
from rucket.state.versions.copies import copies_of
from rucket.state.versions.home_leases import NOT_HOME
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Record
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.home_decisions import KeyCommand
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.requests.lock_handover import LockHandover
    from rucket.service.geo.requests.winner_delivery import WinnerDelivery
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer

_DECISION_TIMEOUT_S: Final = 45.0
"""How long to wait for the home region to read the key, and to commit and deliver the write."""

_MERGES_MAX: Final = 30
"""A version from a region whose clock is ahead cannot be merged at once."""


class DelegatedWrites:
    """Commits conditional writes in another region, which is the bucket's home."""

    def __init__(
        self,
        context: ServiceContext,
        outgoing: OutgoingChanges,
        keys: KeySync,
        delivery: WinnerDelivery,
    ) -> None:
        self._context = context
        self._outgoing = outgoing
        self._keys = keys
        self._delivery = delivery

    async def commit(
        self, home: Peer, bucket: BucketInfo, command: KeyCommand, handover: LockHandover | None
    ) -> Record:
        """Commits a command in the home region, and returns once its effect is visible here.

        Raises:
            CommitUnknownError: The write may have happened.
        """
        if isinstance(command, PutObject) and command.authorization_epoch:
            return STALE_AUTHORIZATION  # Only this region's log could confirm the authorization.
        probe = partial(self._keys.pull_if_responsive, bucket_name=bucket.name, refs=[])
        try:
            reply = await ask_required(self._context, home, probe)
        except OperatingError as error:
            return refusal_without(home, error, f"It is the home of bucket {bucket.name}")
        if reply.home_region not in ("", home.name):
            return NOT_HOME
        if isinstance(command, DeleteObject) and (
            late := await self._deliver_copies(home, command)
        ):
            return Rejected(
                ServiceUnavailable.code,
                f"A copy of this object is still being replicated to region {late}. Nothing was "
                "deleted. Try again.",
            )
        try:
            write = await self._prepare(home, bucket, command)
        except FileNotFoundError:
            return Conflicted()  # The source of a copy, or a part, was replaced in the meantime.
        except (RegionRejectedError, RegionUnreachableError) as error:
            return refusal_without(home, error, f"It is the home of bucket {bucket.name}")
        write = msgspec.structs.replace(write, origin=EVENT_ORIGIN.get())
        # From here on the write may have happened, so no error may claim otherwise.
        try:
            decision = await home.call(
                home.decisions, _DECISION_TIMEOUT_S, home.region.commit_write, write
            )
            outcome = decode_outcome(decision.outcome)
            if isinstance(outcome, Committed):
                await self._adopt(home, bucket, command, outcome)
                if is_delivered_by_sender(bucket, write.version):
                    others = (each for each in self._keys.peers.values() if each is not home)
                    await self._delivery.deliver(others, bucket, command, outcome)
                if handover is not None:
                    await handover.follow(decision.last_deletions)
                return outcome
        except OperatingError as error:
            raise CommitUnknownError(
                f"it is unknown whether region {home.name} committed the conditional write: {error}"
            ) from error
        with suppress(OperatingError):  # The loser usually reads the winner's version next.
            await self._keys.pull(home, bucket.name, refs_of(command))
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
        content, outgoing = command.content, self._outgoing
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

    async def _deliver_copies(self, home: Peer, command: DeleteObject) -> str:
        """Delivers this region's copies of an object, which the home's deletion would overtake.

        Returns the name of a region that has not stored them in time, or an empty string.
        """
        context, place = self._context, (command.bucket_id, command.key, command.version)
        found = await context.index.look_up(find_version, *place)
        if found is None or (copies := copies_of(found[0])) is None:
            return ""
        deletion = RemovalChange(command.bucket_id, command.bucket_name, command.key, move=copies)
        sender = context.settings.region, context.index, self._outgoing

        async def deliver(peer: Peer) -> bool:
            send = partial(require_replacements, *sender, peer, [deletion], is_decider=peer is home)
            try:
                await peer.wait_while_responsive(lambda: peer.messages.within(TIMEOUT_S, send()))
            except TimeoutError:
                return False
            return True

        results = await ask_involved(context, self._keys.peers.values(), deliver)
        if results.get(home.name) is not True:
            return home.name
        return next((name for name, result in results.items() if result is False), "")

    async def _deliver_replacement(
        self, home: Peer, bucket: BucketInfo, command: DeleteObject
    ) -> None:
        """Ensures that the home region has a moved object before it deletes the source."""
        region, index = self._context.settings.region, self._context.index
        deletion = RemovalChange(bucket.bucket_id, bucket.name, command.key, move=command.move)
        delivery = require_replacements(
            region, index, self._outgoing, home, [deletion], is_decider=True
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
        """Stores a committed write here, and releases the data that was staged for it."""
        context = self._context
        if not isinstance(command, PutObject | CompleteMultipartUpload):
            if not await context.index.look_up(_has_deletion, command, outcome):
                await self._keys.pull(home, bucket.name, refs_of(command), waits_for_large=True)
            return
        ref = ObjectRef(command.key, VersionName(outcome.hlc, outcome.version_id))
        is_data_used = False
        if not await self._exists(bucket, ref):
            is_data_used = await self._merge_with_own_data(home, bucket, command, ref)
        if not await self._exists(bucket, ref):
            await self._keys.pull(home, bucket.name, [*refs_of(command), ref], waits_for_large=True)
        if isinstance(command, CompleteMultipartUpload):
            upload_ref = bucket.bucket_id, command.key, command.upload_id
            await context.commits.commit(AbortMultipartUpload(new_commit_id(context), *upload_ref))
        elif not command.shares_blobs and not is_data_used:
            await discard(context, command.content)  # No command of this region references them.

    async def _exists(self, bucket: BucketInfo, ref: ObjectRef) -> bool:
        place = bucket.bucket_id, ref.key, ref.version
        return await self._context.index.look_up(find_version, *place) is not None

    async def _merge_with_own_data(
        self,
        home: Peer,
        bucket: BucketInfo,
        command: PutObject | CompleteMultipartUpload,
        ref: ObjectRef,
    ) -> bool:
        """Merges the home's version, and returns whether it references the command's data."""
        context, own = self._context, command.metadata
        request = KeyRequest(Batch(context.settings.region, (), ()), bucket.name, (ref,))
        reply = await home.call(home.messages, PULL_TIMEOUT_S, home.region.read_keys, request)
        versions = (each for each in reply.batch.changes if isinstance(each, SentVersion))
        sent = next((each for each in versions if name_of(each.metadata) == ref.version), None)
        # A repeated completion gets the version of the first request, whose parts may differ.
        if sent is None or (sent.metadata.etag, sent.winner) != (own.etag, None):
            return False
        metadata = msgspec.structs.replace(
            sent.metadata,
            encryption=own.encryption,
            streams=own.streams,
            storage_class=own.storage_class,
        )
        place = bucket.bucket_id, bucket.name, command.key
        merge = in_bucket(MergeVersion(b"", *place, metadata, command.content), bucket.bucket_id)
        if isinstance(command, PutObject) and not command.shares_blobs:
            merge = msgspec.structs.replace(merge, blobs_begun_hlc=command.blobs_begun_hlc)
        else:  # With an upload ID, `apply` checks that the shared blobs are still in use.
            merge = msgspec.structs.replace(merge, upload_id=metadata.version_id)
        for _ in range(_MERGES_MAX):
            attempt = msgspec.structs.replace(merge, commit_id=new_commit_id(context))
            merged = await context.commits.commit(attempt)
            if not isinstance(merged, Conflicted):
                return isinstance(merged, Committed) and not merged.existed
            await context.tasks.sleep(RETRY_PAUSE_S)
        return False


def _has_deletion(snapshot: Snapshot, command: KeyCommand, outcome: Committed) -> bool:
    """Returns whether a command is the deletion of a current version that has arrived here."""
    if not isinstance(command, DeleteObject) or command.version is not None:
        return False
    if command.versioning:
        marker = VersionName(outcome.hlc, outcome.version_id)
        return find_version(snapshot, command.bucket_id, command.key, marker) is not None
    tombstone = find_tombstone(snapshot, command.bucket_name, command.key, NULL_VERSION)
    return tombstone is not None and tombstone.hlc >= outcome.hlc
