"""Executes a conditional write in the bucket's home region.

::

    1. read      pull the key from the reachable regions
    2. commit    the log of the home region evaluates the condition
    3. deliver   the reachable regions store the change, and report the home
                 (`rucket.service.geo.requests.winner_delivery`)

Step 1 finds plain writes, such as the DELETE that releases a lock. A ``Global`` bucket needs a
majority of the regions that are not away in steps 1 and 3. Other buckets need no other region.

Two regions can both regard themselves as the home while the home is being moved. In step 1, the new
home sends the bucket's settings before it reads, and it cannot skip a region that may still lack
them. Step 1 grants a *lease*, which `apply` checks in step 2, and which ends when the region learns
of other settings. Either the new home therefore finds the old home's write, or that write fails.

The new home does skip a region that is away. In a ``Global`` bucket, the lease of that region also
ends after `_LEASE_S`, and the new home waits that long. A stalled write of the old home then cannot
replace a later winner.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import (
    CommitUnknownError,
    OperatingError,
    RegionRejectedError,
    ServiceUnavailable,
)
from rucket.model.hlc import physical_ms_of
from rucket.model.messages.key_messages import ObjectRef, WriteDecision
from rucket.model.messages.region_messages import MalformedMessageError
from rucket.model.records import Content, MultipartUpload
from rucket.service.commits import new_commit_id
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX
from rucket.service.geo.progress.watermarks import received_position
from rucket.service.geo.receiving.incoming import IncomingChanges, upload_name
from rucket.service.geo.receiving.move_guard import has_replacement
from rucket.service.geo.requests.key_sync import PULL_TIMEOUT_S, StillReplicatingError
from rucket.service.geo.requests.lock_handover import last_deletions
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.requests.required_regions import ask_required
from rucket.service.geo.requests.winner_delivery import ask_involved
from rucket.service.geo.sending.confirmation import required_peers, unconfirmed
from rucket.service.geo.sending.peers import majority_of
from rucket.service.notifications.origins import caused_by
from rucket.service.s3.ingest import committing, discard
from rucket.state.commands import (
    AbortMultipartUpload,
    CompleteMultipartUpload,
    CreateMultipartUpload,
    DeleteObject,
    HomeLease,
    MalformedCommandError,
    PutObject,
    RenameObject,
    decode_command,
)
from rucket.state.outcomes import Committed, Rejected, encode_outcome
from rucket.state.rows import (
    TRANSFERS_ID,
    find_bucket,
    find_completed_upload,
    find_object,
    find_upload,
)
from rucket.state.rules.object_rules import no_such_bucket, write_refusal
from rucket.state.rules.stream_rules import stream_position
from rucket.state.versions.home_leases import NOT_HOME, placement_hlc
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.key_messages import ConditionalWrite
    from rucket.model.messages.region_messages import SentVersion
    from rucket.model.records import BucketInfo, Record
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.requests.winner_delivery import WinnerDelivery
    from rucket.service.geo.sending.peers import Peer

KeyCommand = PutObject | CompleteMultipartUpload | DeleteObject | RenameObject
"""The commands that can carry a condition."""


_TOO_SLOW: Final = Rejected(
    ServiceUnavailable.code,
    "The other regions respond too slowly for a conditional write to this Global bucket. Nothing "
    "was written. Try again later.",
)

_LEASE_S: Final = 5.0
_CLOCK_MARGIN_S: Final = 2.0
"""How far the clock of an unreachable former home may be ahead."""

_READS_MAX: Final = 3
_MS_PER_S: Final = 1000


def refs_of(command: KeyCommand) -> list[ObjectRef]:
    """Return references to the objects that determine the result of a command."""
    if isinstance(command, RenameObject):
        return [ObjectRef(command.source_key), ObjectRef(command.key)]
    return [ObjectRef(command.key, command.version if isinstance(command, DeleteObject) else None)]


def is_delivered_by_sender(bucket: BucketInfo, sent: SentVersion | None) -> bool:
    """Returns whether the region that forwards a write also delivers the winner.

    A large transfer can take longer than the call that waits for the decision.
    """
    is_global = placement_of(bucket).consistency == "Global"
    return sent is not None and bool(sent.upload_id) and not is_global


def refusal_without(peer: Peer, cause: object, role: str) -> Rejected:
    """Builds the response to a conditional write that needs an unavailable region."""
    outcome = f"{role}, so conditional writes need it. Nothing was written."
    return Rejected(ServiceUnavailable.code, unconfirmed({peer.name: cause}, outcome).message)


class HomeRegionWrites:
    """Commits conditional writes. This code runs in the bucket's home region."""

    def __init__(self, context: ServiceContext, keys: KeySync, delivery: WinnerDelivery) -> None:
        self._context = context
        self._keys = keys
        self._delivery = delivery
        self._peers = list(keys.peers.values())
        self._incoming = IncomingChanges(context)

    async def commit(self, command: KeyCommand, *, delivers: bool = True) -> Record:
        """Commit a conditional write from a client of this region.

        Raises:
            CommitUnknownError: the write has been committed here, but may still be lost.
        """
        leased = await self._lease(command)
        if isinstance(leased, Rejected):
            return leased
        return await self._commit_and_deliver(leased, delivers=delivers)

    async def respond(self, write: ConditionalWrite) -> WriteDecision:
        """Commit a conditional write from another region.

        Raises:
            MalformedMessageError: the message does not contain a conditional write.
            OperatingError: the write may or may not have happened.
        """
        return await caused_by(write.origin, self._respond(write))

    def refusal_while_closed(self) -> WriteDecision:
        """Returns the response of a region that serves no clients."""
        region = self._context.settings.region
        message = (
            f"Region {region} is the home of this bucket, and decides no conditional writes until "
            "it has caught up. Nothing was written. Run `rucket geo status` in that region. If it "
            f"stays closed, an operator can run `rucket geo away --force {region}`."
        )
        return WriteDecision(encode_outcome(Rejected(ServiceUnavailable.code, message)))

    async def _respond(self, write: ConditionalWrite) -> WriteDecision:
        command, context = _decode(write), self._context
        if context.cluster is not None:
            await context.cluster.read_barrier()
        bucket = context.index.read(lambda snapshot: find_bucket(snapshot, command.bucket_name))
        if bucket is None or bucket.owner_id != write.owner_id:
            raise RegionRejectedError(f"bucket {command.bucket_name} has not been replicated yet")
        command = msgspec.structs.replace(command, bucket_id=bucket.bucket_id)
        move = command.move if isinstance(command, DeleteObject) else None
        if move is not None and not await context.index.look_up(has_replacement, move):
            raise RegionRejectedError(
                f"the moved object {move.bucket_name}/{move.key} has not been replicated yet"
            )
        outcome: Record
        if isinstance(command, PutObject | CompleteMultipartUpload):
            assert write.version is not None, "checked when the message was decoded"
            delivers = not is_delivered_by_sender(bucket, write.version)
            outcome = await self._write_version(command, write.version, delivers=delivers)
        elif isinstance(command, RenameObject):
            group = placement_group(bucket.bucket_id, command.key)
            outcome = await self.commit(msgspec.structs.replace(command, placement_group=group))
        else:
            outcome = await self.commit(command)
        changes = await context.index.look_up(last_deletions, bucket, command.key)
        return WriteDecision(encode_outcome(outcome), changes)  # type: ignore[arg-type]

    async def _write_version(
        self, command: PutObject | CompleteMultipartUpload, sent: SentVersion, *, delivers: bool
    ) -> Record:
        stored = await self._incoming.store(sent)
        if stored is None:
            raise RegionRejectedError(
                "the uploaded data was discarded, because the write was not committed in time"
            )
        metadata, content = stored
        group = placement_group(command.bucket_id, command.key)
        metadata = msgspec.structs.replace(metadata, placement_group=group)
        command = msgspec.structs.replace(command, metadata=metadata, content=content)
        outcome: Record
        if isinstance(command, CompleteMultipartUpload):
            outcome = await self._lease(command)
            if isinstance(outcome, CompleteMultipartUpload):
                outcome = await self._complete(outcome, delivers=delivers)
        else:
            command = msgspec.structs.replace(command, shares_blobs=bool(sent.upload_id))
            new_blobs = Content() if sent.upload_id else content
            with committing(self._context, command, new_blobs) as stamped:
                outcome = await self.commit(stamped, delivers=delivers)
                if not isinstance(outcome, Committed):
                    await discard(self._context, new_blobs)
        if sent.upload_id:
            # A committed version holds references of its own to the blobs of the transfer.
            await self._abort(TRANSFERS_ID, upload_name(sent.metadata), sent.upload_id)
        return outcome

    async def _complete(self, command: CompleteMultipartUpload, *, delivers: bool) -> Record:
        """Complete a multipart upload that was started in another region.

        An empty local upload serves as a placeholder. The placeholder has the original upload's ID,
        so a repeated request gets the same response.
        """
        context, object_ref = self._context, (command.bucket_id, command.key)

        def find(snapshot: Snapshot) -> tuple[bool, Record | None]:
            is_repeated = find_completed_upload(snapshot, command.upload_id) is not None
            refusal = write_refusal(
                command.condition, find_object(snapshot, *object_ref), command.key
            )
            return is_repeated, refusal

        is_repeated, refusal = await context.index.look_up(find)
        if is_repeated:
            return await self._commit_and_deliver(command, delivers=delivers)
        if refusal is not None:
            return refusal
        # An upload ID is also a commit ID, so it cannot be created again after a rejected attempt.
        for upload_id in (command.upload_id, new_commit_id(context)):
            upload = MultipartUpload(upload_id, 0, command.metadata.owner_id, command.metadata)
            await context.commits.commit(CreateMultipartUpload(upload_id, *object_ref, upload))
            if await context.index.look_up(find_upload, *object_ref, upload_id) is not None:
                break
            if await context.index.look_up(find_completed_upload, upload_id) is not None:
                break
        command = msgspec.structs.replace(command, upload_id=upload_id)
        outcome = await self._commit_and_deliver(command, delivers=delivers)
        if not isinstance(outcome, Committed):
            await self._abort(*object_ref, upload_id)
        return outcome

    async def _abort(self, bucket_id: int, key: str, upload_id: bytes) -> None:
        command = AbortMultipartUpload(new_commit_id(self._context), bucket_id, key, upload_id)
        await self._context.commits.commit(command)

    async def _lease[Command: KeyCommand](self, command: Command) -> Command | Rejected:
        """Fetches the command's keys from the other regions, and adds a lease to it."""
        context, name = self._context, command.bucket_name
        for _ in range(_READS_MAX):
            with context.index.snapshot() as snapshot:
                bucket, changed_hlc = find_bucket(snapshot, name), placement_hlc(snapshot, name)
                unaware = [each for each in self._peers if _may_be_home(snapshot, name, each.name)]
            if bucket is None:
                return no_such_bucket()
            # With a single peer, the old home cannot reach a majority without its successor.
            expires = placement_of(bucket).consistency == "Global" and len(self._peers) > 1
            if expires and unaware != required_peers(context, unaware):
                await self._outlast_leases(changed_hlc)
            until_ms = context.clock.wall_ms() + int(_LEASE_S * _MS_PER_S)
            if (refusal := await self._read(bucket, refs_of(command), unaware)) is not None:
                return refusal
            if context.index.read(lambda snapshot: placement_hlc(snapshot, name)) != changed_hlc:
                continue
            if not expires or until_ms - context.clock.wall_ms() > _LEASE_S * _MS_PER_S / 2:
                lease = HomeLease(name, changed_hlc, until_ms if expires else 0)
                return msgspec.structs.replace(command, home_lease=lease)
        return _TOO_SLOW

    async def _outlast_leases(self, moved_hlc: int) -> None:
        """Waits until a former home that is away can no longer commit a write."""
        wait_s = _LEASE_S + _CLOCK_MARGIN_S
        passed_s = (self._context.clock.wall_ms() - physical_ms_of(moved_hlc)) / _MS_PER_S
        if passed_s < wait_s:
            await self._context.tasks.sleep(min(wait_s, wait_s - passed_s))

    async def _read(
        self, bucket: BucketInfo, refs: Sequence[ObjectRef], unaware: Sequence[Peer]
    ) -> Rejected | None:
        """Pulls objects from the reachable peers. Returns a refusal if this region cannot decide.

        Args:
            unaware: The peers that may not know that this region has become the home.
        """
        context, name = self._context, bucket.name
        required, majority = required_peers(context, self._peers), self._majority(bucket)
        needed = [each for each in required if each in unaware or majority == len(required)]

        async def pull(peer: Peer) -> str:
            reply = await self._keys.pull_if_responsive(
                peer, name, refs, timeout_s=PULL_TIMEOUT_S, needs_settings=peer in unaware
            )
            return reply.home_region

        async def ask(peer: Peer) -> str:
            return await (ask_required(context, peer, pull) if peer in needed else pull(peer))

        results = await ask_involved(context, self._peers, ask)
        current = context.index.read(lambda snapshot: find_bucket(snapshot, name))
        homes = {each for each in results.values() if isinstance(each, str)}
        homes.add(home_of(context.settings, current or bucket))
        if homes - {"", context.settings.region}:
            return NOT_HOME
        for region, result in results.items():
            if isinstance(result, StillReplicatingError):
                return Rejected(
                    ServiceUnavailable.code,
                    f"A change to this object is still being replicated from region {region} to "
                    "the bucket's home region. Nothing was written. Try again.",
                )
        failed = [each for each in required if not isinstance(results.get(each.name), str)]
        for peer in failed:
            if peer in unaware:
                role = f"It may still act as the home of bucket {name}"
                return refusal_without(peer, results.get(peer.name), role)
        if len(required) - len(failed) < majority:
            role = f"The Global bucket {name} has no majority without it"
            return refusal_without(failed[0], results.get(failed[0].name), role)
        return None

    def _majority(self, bucket: BucketInfo) -> int:
        """Returns how many peers must take part in a write to a bucket."""
        if placement_of(bucket).consistency != "Global":
            return 0
        return majority_of(required_peers(self._context, self._peers))

    async def _commit_and_deliver(self, command: KeyCommand, *, delivers: bool) -> Record:
        context, region = self._context, self._context.settings.region
        bucket = context.index.read(lambda snapshot: find_bucket(snapshot, command.bucket_name))
        outcome = await context.commits.commit(command)
        if not isinstance(outcome, Committed) or bucket is None or not delivers:
            return outcome
        try:
            homes = await self._delivery.deliver(self._peers, bucket, command, outcome)
            majority = self._majority(bucket)
        except OperatingError as error:  # Callers would take it to mean that nothing was committed.
            raise CommitUnknownError(f"a conditional write was not delivered: {error}") from error
        if set(homes.values()) - {"", region}:
            raise CommitUnknownError("the bucket's home region changed during a conditional write")
        if len(homes) < majority:
            raise CommitUnknownError(
                "a conditional write was not confirmed by a majority of the regions"
            )
        return outcome


def _may_be_home(snapshot: Snapshot, bucket_name: str, region: str) -> bool:
    """Returns whether a peer may have decided writes that have not arrived here.

    That is possible until the streams in both directions have passed the last move of the home.
    """
    bucket, received = find_bucket(snapshot, bucket_name), received_position(snapshot, region)
    if bucket is None or not placement_of(bucket).home_region or received is None:
        return False
    sent = stream_position(snapshot, STREAM_PREFIX + region)
    return sent is None or min(sent.hlc, received.hlc) < placement_hlc(snapshot, bucket_name)


def _decode(write: ConditionalWrite) -> KeyCommand:
    try:
        command = decode_command(write.command)
    except MalformedCommandError as error:
        raise MalformedMessageError(
            f"the forwarded write command cannot be decoded: {error}"
        ) from error
    if not isinstance(command, KeyCommand):
        raise MalformedMessageError(f"{type(command).__name__} is not a conditional write")
    if isinstance(command, PutObject | CompleteMultipartUpload) and (
        write.version is None or command.content != Content()
    ):
        raise MalformedMessageError(
            "a forwarded write command must not contain inline object data or blob references"
        )
    return command
