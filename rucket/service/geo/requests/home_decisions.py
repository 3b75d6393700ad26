"""Executes a conditional write to a ``Global`` bucket in the bucket's home region.

::

    1. read      pull the key from a majority of the regions
    2. commit    the log of the home region evaluates the condition
    3. spread    a majority of the regions stores the change
                 (`rucket.service.geo.requests.global_writes`)
    4. confirm   a majority has the change and still regards this region as the home region

Step 1 finds every acknowledged write, because any two majorities overlap. It also refuses the write
before anything is stored if too few regions are reachable.

Step 4 is needed because two regions can both act as the home while the home region is being
changed. In step 1, the new home sends the bucket's configuration to a majority before it reads from
that majority. In step 4, the old home also contacts a majority, so at least one region is contacted
by both. If that region stored the old home's write first, the new home finds the write. If it
learned of the new home first, the old home does not acknowledge the write.

That unacknowledged write is still stored, so it must be older than every write of the new home.
Step 1 therefore grants a *lease*, which `apply` checks in step 2. The lease ends when the region
learns of other settings, and at the latest after `_LEASE_S`. Before its first write, the new home
waits until every region knows the settings, or until all earlier leases have expired.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import CommitUnknownError, RegionRejectedError, ServiceUnavailable
from rucket.model.hlc import REMOTE_SKEW_MS_MAX
from rucket.model.messages.key_messages import ObjectRef, WriteDecision
from rucket.model.messages.region_messages import MalformedMessageError
from rucket.model.records import Content, MultipartUpload
from rucket.service.commits import new_commit_id
from rucket.service.geo.receiving.incoming import IncomingChanges, upload_name
from rucket.service.geo.receiving.move_guard import has_replacement
from rucket.service.geo.requests.key_sync import PULL_TIMEOUT_S
from rucket.service.geo.requests.placement import is_home_region, placement_of
from rucket.service.geo.sending.delivery import MERGED
from rucket.service.geo.sending.peers import majority_of, reach_quorum
from rucket.service.notifications.origins import caused_by
from rucket.service.region_support import has_joined_peers
from rucket.service.s3.ingest import committing, discard
from rucket.state.changes import changes_of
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
from rucket.state.rules.object_rules import write_refusal
from rucket.state.versions.home_leases import NOT_HOME, placement_hlc
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.key_messages import ConditionalWrite
    from rucket.model.messages.region_messages import SentVersion
    from rucket.model.records import Record
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.sending.peers import Peer

KeyCommand = PutObject | CompleteMultipartUpload | DeleteObject | RenameObject
"""The commands that can carry a condition."""


_NO_MAJORITY: Final = Rejected(
    ServiceUnavailable.code,
    "A conditional write to this bucket needs a majority of the regions, and too few are "
    "reachable. Nothing was written. Try again later.",
)

_LEASE_S: Final = 5.0
_CLOCK_MARGIN_S: Final = 2.0
"""How far the clock of an unreachable former home may be ahead."""

_READS_MAX: Final = 3
_TAKEOVERS_MAX: Final = 10_000
_MS_PER_S: Final = 1000


def refs_of(command: KeyCommand) -> list[ObjectRef]:
    """Return references to the objects that determine the result of a command."""
    if isinstance(command, RenameObject):
        return [ObjectRef(command.source_key), ObjectRef(command.key)]
    return [ObjectRef(command.key, command.version if isinstance(command, DeleteObject) else None)]


class HomeRegionWrites:
    """Commits conditional writes to ``Global`` buckets. This code runs in the bucket's home region.

    Args:
        context: The gateway's context. Its `commits` port must replicate changes to a majority of
            the regions, and must treat conditional writes like any other write.
    """

    def __init__(self, context: ServiceContext, keys: KeySync) -> None:
        self._context = context
        self._keys = keys
        self._peers = list(keys.peers.values())
        self._incoming = IncomingChanges(context)
        self._takeovers: dict[str, int] = {}

    async def commit(self, command: KeyCommand) -> Record:
        """Commit a conditional write from a client of this region.

        Raises:
            CommitUnknownError: the write may have happened, but no majority has confirmed it.
        """
        leased = await self._lease(command)
        return leased if isinstance(leased, Rejected) else await self._commit_and_confirm(leased)

    async def respond(self, write: ConditionalWrite) -> WriteDecision:
        """Commit a conditional write from another region.

        Raises:
            MalformedMessageError: the message does not contain a conditional write.
            OperatingError: the write may or may not have happened.
        """
        return await caused_by(write.origin, self._respond(write))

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
            outcome = await self._write_version(command, write.version)
        elif isinstance(command, RenameObject):
            group = placement_group(bucket.bucket_id, command.key)
            outcome = await self.commit(msgspec.structs.replace(command, placement_group=group))
        else:
            outcome = await self.commit(command)
        return WriteDecision(encode_outcome(outcome))  # type: ignore[arg-type]

    async def _write_version(
        self, command: PutObject | CompleteMultipartUpload, sent: SentVersion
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
        if isinstance(command, CompleteMultipartUpload):
            leased = await self._lease(command)
            outcome = leased if isinstance(leased, Rejected) else await self._complete(leased)
        else:
            command = msgspec.structs.replace(command, shares_blobs=bool(sent.upload_id))
            new_blobs = Content() if sent.upload_id else content
            with committing(self._context, command, new_blobs) as stamped:
                outcome = await self.commit(stamped)
                if not isinstance(outcome, Committed):
                    await discard(self._context, new_blobs)
        if sent.upload_id:
            # A committed version holds references of its own to the blobs of the transfer.
            await self._abort(TRANSFERS_ID, upload_name(sent.metadata), sent.upload_id)
        return outcome

    async def _complete(self, command: CompleteMultipartUpload) -> Record:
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
            return await self._commit_and_confirm(command)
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
        outcome = await self._commit_and_confirm(command)
        if not isinstance(outcome, Committed):
            await self._abort(*object_ref, upload_id)
        return outcome

    async def _abort(self, bucket_id: int, key: str, upload_id: bytes) -> None:
        command = AbortMultipartUpload(new_commit_id(self._context), bucket_id, key, upload_id)
        await self._context.commits.commit(command)

    async def _lease[Command: KeyCommand](self, command: Command) -> Command | Rejected:
        """Fetches the command's keys from a majority of the regions, and adds a lease to it."""
        context, name = self._context, command.bucket_name
        majority = majority_of(self._peers)
        # If a majority needs every region, no former home can be unaware of its successor.
        may_be_unaware = majority < len(self._peers)
        for _ in range(_READS_MAX):
            until_ms = context.clock.wall_ms() + int(_LEASE_S * _MS_PER_S)
            is_read = await self._read(name, refs_of(command), majority, PULL_TIMEOUT_S)
            with context.index.snapshot() as snapshot:
                bucket = find_bucket(snapshot, name)
                changed_hlc = placement_hlc(snapshot, name)
                has_leases = has_joined_peers(snapshot, self._keys.peers)
            if bucket is not None and not is_home_region(context.settings, bucket):
                return NOT_HOME
            if not is_read:
                return _NO_MAJORITY
            if bucket is None or not has_leases:
                return command
            if not may_be_unaware:
                return msgspec.structs.replace(command, home_lease=HomeLease(name, changed_hlc))
            if placement_of(bucket).home_region and self._takeovers.get(name) != changed_hlc:
                await self._take_over(name, changed_hlc)
            elif until_ms - context.clock.wall_ms() > _LEASE_S * _MS_PER_S / 2:
                lease = HomeLease(name, changed_hlc, until_ms)
                return msgspec.structs.replace(command, home_lease=lease)
        return _NO_MAJORITY

    async def _take_over(self, bucket_name: str, changed_hlc: int) -> None:
        """Waits until no former home can commit a write. A majority must know the new home."""
        clock, wait_s = self._context.clock, _LEASE_S + _CLOCK_MARGIN_S
        expired_s = clock.monotonic_s() + wait_s
        is_known = await self._read(bucket_name, [], len(self._peers), wait_s)
        pause_s = REMOTE_SKEW_MS_MAX / _MS_PER_S if is_known else expired_s - clock.monotonic_s()
        await self._context.tasks.sleep(max(0.0, pause_s))
        if len(self._takeovers) >= _TAKEOVERS_MAX:
            self._takeovers.clear()
        self._takeovers[bucket_name] = changed_hlc

    async def _read(
        self, bucket_name: str, refs: Sequence[ObjectRef], needed: int, timeout_s: float
    ) -> bool:
        """Returns whether enough peers have sent the objects, and regard this region as home."""

        async def pull(peer: Peer) -> bool:
            reply = await self._keys.pull(peer, bucket_name, refs)
            return reply.home_region == self._context.settings.region

        return await reach_quorum(self._context.tasks, self._peers, needed, pull, timeout_s)

    async def _commit_and_confirm(self, command: KeyCommand) -> Record:
        context = self._context
        outcome = await context.commits.commit(command)
        if not isinstance(outcome, Committed):
            return outcome
        if isinstance(command, CompleteMultipartUpload):
            # A repeated request names the version that the first request created.
            command = msgspec.structs.replace(command, commit_id=outcome.version_id)
        changes = changes_of(command, outcome.hlc)

        async def confirm(peer: Peer) -> bool:
            reply = await self._keys.confirm(peer, command.bucket_name, changes)
            return reply.home_region == context.settings.region and MERGED.issuperset(reply.results)

        needed = majority_of(self._peers)
        if not await reach_quorum(context.tasks, self._peers, needed, confirm, PULL_TIMEOUT_S):
            raise CommitUnknownError(
                "a conditional write was not confirmed by a majority of the regions"
            )
        return outcome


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
