"""Receives changes from another region, which `rucket.state.rules.version_merging` then merges.

Every batch first passes `rucket.service.geo.receiving.acceptance`, whichever way it arrived.

A batch is applied in this order: deletions, buckets, users and access keys, entities, and finally
versions, which are merged concurrently. Deletions come first, because a bucket that was deleted in
another region is kept here unless it is empty. A bucket that was deleted here is restored only
together with a live version (`rucket.state.rules.bucket_revival`). Only renamed objects precede the
deletions (`rucket.service.geo.receiving.renames`). No change removes a moved object before its
replacement is here (`rucket.service.geo.receiving.move_guard`).

A small version arrives with its data. If the data is missing, the result is WANTED and the sender
transfers it in pieces. If a change's timestamp is ahead of the local clock, the result is AHEAD and
the sender retries.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import RegionRejectedError
from rucket.model.hlc import REMOTE_SKEW_MS_MAX, physical_ms_of
from rucket.model.messages.region_messages import (
    BARRIER,
    Batch,
    BatchResponse,
    Result,
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentRemoval,
    SentUser,
    SentVersion,
)
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.objects.content_sizes import content_sizes
from rucket.model.objects.encryption import SSE_S3, decode_encryption_record, streams_of
from rucket.model.records import AccessKey, Content, Extent, ObjectMetadata, Stream
from rucket.model.setting_requests import DependencyQuery
from rucket.ports.index import Table, read_ahead
from rucket.ports.tasks import for_each_concurrently
from rucket.service.commits import committed, new_commit_id
from rucket.service.data.upload_memory import UNCOUNTED_BYTES_MAX
from rucket.service.encryption.key_ring import DataKey
from rucket.service.geo.membership.closing import PeerReport, check_report
from rucket.service.geo.permissions.dependencies import report_dependency, store_requests
from rucket.service.geo.permissions.early_changes import receive_early_changes
from rucket.service.geo.permissions.grant_order import record_relayed_grants
from rucket.service.geo.receiving.acceptance import accept_changes
from rucket.service.geo.receiving.known_changes import is_merged
from rucket.service.geo.receiving.move_guard import must_keep_source
from rucket.service.geo.receiving.outage_queries import respond_to_outage
from rucket.service.geo.receiving.received_data import may_compress, store_received, store_streams
from rucket.service.geo.receiving.renames import (
    LocalRename,
    find_local_rename,
    renames_in,
    split_ready,
)
from rucket.service.identity.key_wrapping import import_entity
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.s3.ingest import committing, discard, fits_inline, store_small_blob
from rucket.state.buckets.incarnations import former_names, newest_incarnation_hlc
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    AbortMultipartUpload,
    ForgetHistory,
    ForgottenRow,
    MergeAccessKey,
    MergeBucket,
    MergeEntities,
    MergeRemoval,
    MergeUser,
    MergeVersion,
    NoteStream,
)
from rucket.state.entity_kinds import is_storable
from rucket.state.inspection.recount import all_rows
from rucket.state.outcomes import Committed
from rucket.state.regions.causality import newest_timestamp
from rucket.state.regions.entities import find_entity
from rucket.state.rows import (
    CONTENT,
    PART,
    TRANSFERS_ID,
    UPLOAD,
    bucket_prefix,
    find_bucket,
    find_upload,
    ordered,
    prefix_end,
)
from rucket.state.rules.bucket_merging import has_unknown_deletion, is_merge_needed
from rucket.state.rules.bucket_revival import in_bucket, is_deleted, loses_name, revives_bucket
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_position
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import find_conflict, history_key

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState, MultipartUpload, Record, StreamPosition
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

RECEIVED_PREFIX: Final = REMOTE_LOG_PREFIX
"""The prefix of the stream names that record the progress of other regions."""

_NO_BUCKET_ID: Final = 2**63
_ATTEMPTS_MAX: Final = 20
_ENTITIES_PER_COMMAND: Final = 32
_TRANSFERS_PER_VERSION_MAX: Final = 64
_RENAMES_IN_FLIGHT_MAX: Final = 64
_PAUSE_S: Final = 0.002
_MS_PER_S: Final = 1000
_NEEDS_KEY: Final = (
    "the receiving region has no master key for encrypted objects. Set storage.encryption there "
    "as well"
)


class IncomingChanges:
    """Applies incoming batches in a region that has joined multi-region replication."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    async def apply(self, batch: Batch) -> BatchResponse:
        """Durably applies a batch, except for changes with timestamps ahead of the local clock.

        Raises:
            RegionRejectedError: The batch cannot be accepted. The message explains the remedy.
            OperatingError: A local failure occurred, such as a full disk.
        """
        context = self._context
        if context.settings.region in batch.withheld_from:
            raise RegionRejectedError(
                f"the batch has items that region {batch.region} created during an outage. That "
                "region will send them again"
            )
        if batch.outage is not None:
            return await respond_to_outage(context, batch.outage)
        if batch.removals_in is not None:
            query = batch.dependency_query or DependencyQuery()
            return await report_dependency(context, batch.removals_in, query)
        await store_requests(context, batch)
        await record_relayed_grants(context, batch)
        if batch.order is not None or batch.is_early:
            return await receive_early_changes(context, batch, self.apply)
        accepted = await context.index.look_up(
            accept_changes, context.settings, batch, context.clock.wall_ms()
        )
        return accepted.complete(await self._apply_accepted(accepted.batch))

    async def _apply_accepted(self, batch: Batch) -> BatchResponse:
        if batch.told is not None:
            name = RECEIVED_PREFIX + batch.region
            report = PeerReport(batch.region, batch.confirmed_hlc, batch.outdated_hlc)
            await check_report(self._context, report)
            if batch.told_after is not None:
                await self._require_position(name, batch.told_after)
            await self._context.commits.commit(NoteStream(self._new_id(), name, batch.told))
        if batch.changes == (BARRIER,):
            barrier = MergeAccessKey(self._new_id(), "", None, 0)
            outcome = committed(await self._context.commits.commit(barrier))
            return BatchResponse((Result.TAKEN,), barrier_hlc=outcome.hlc)
        now_ms = self._context.clock.wall_ms()
        ahead_ms = max((_timestamp_ms(batch, each) - now_ms for each in batch.changes), default=0)
        if 0 <= ahead_ms <= REMOTE_SKEW_MS_MAX:
            await self._context.tasks.sleep((ahead_ms + 1) / _MS_PER_S)
        results: list[Result] = [Result.TAKEN] * len(batch.changes)
        if self._context.cluster is not None and any(map(_depends_on_move, batch.changes)):
            await self._context.cluster.read_barrier()  # A stale index may lack the source.
        if not await self._apply_renames(batch):
            return BatchResponse((Result.AHEAD,) * len(results), max(0, ahead_ms))
        await self._apply_all(batch, SentRemoval, results)
        deferred = await self._apply_buckets(batch, results)
        is_user_deferred = False
        for index, change in enumerate(batch.changes):
            if isinstance(change, SentUser | SentAccessKey):
                # A key that is merged before its user is permanently dropped, so the key must wait
                # too.
                needs_user = isinstance(change, SentAccessKey) and bool(change.secret)
                waits = is_user_deferred and needs_user
                results[index] = Result.AHEAD if waits else await self._apply_user(change)
                is_user_deferred |= results[index] is Result.AHEAD
            elif isinstance(change, SentVersion | SentBucket) and change.bucket in deferred:
                results[index] = Result.AHEAD
        await self._apply_entities(batch, results)
        await self._apply_all(batch, SentVersion, results)
        return BatchResponse(tuple(results), max(0, ahead_ms))

    async def _require_position(self, stream: str, expected: StreamPosition) -> None:
        """Refuses a new position after a data loss, because it would prevent the backfill."""
        if self._context.cluster is not None:
            await self._context.cluster.read_barrier()
        stored = self._context.index.read(lambda snapshot: stream_position(snapshot, stream))
        if stored is None or stored.sequence_number < expected.sequence_number:
            raise RegionRejectedError(
                "the receiving region has lost changes that it had confirmed. A full sync will "
                "start automatically"
            )

    async def _apply_renames(self, batch: Batch) -> bool:
        """Merges the renamed objects whose data is here. Returns False if the batch must wait."""
        context = self._context
        if not (versions := renames_in(batch)):
            return True

        def find(snapshot: Snapshot, sent: SentVersion) -> LocalRename | None:
            return find_local_rename(snapshot, batch, sent)

        found = await context.index.query(
            lambda snapshot: [find(snapshot, each) for each in read_ahead(snapshot, versions, find)]
        )
        waiting = [each for each in found if each is not None]
        if any(self._is_ahead(_timestamp_ms(batch, each.sent)) for each in waiting):
            return False
        tombstones = {
            (each.bucket_name, each.key): each
            for each in batch.changes
            if isinstance(each, SentRemoval)
        }
        sources: set[tuple[str, str]] = set()

        async def merge(rename: LocalRename) -> None:
            # A deleted version at the destination would otherwise be recorded as a conflict.
            destination = rename.command.bucket_name, rename.sent.key
            if destination in tombstones and destination not in sources:
                await self._apply_change(batch, tombstones[destination])
            if await self._is_premature(batch, rename.sent):
                return
            current = await context.index.look_up(find_local_rename, batch, rename.sent)
            if current is not None:
                command = msgspec.structs.replace(current.command, commit_id=self._new_id())
                if await self._commit(command) is None:
                    raise RegionRejectedError(
                        f"cannot store the renamed object {'/'.join(destination)} yet. If this "
                        "persists, check the receiving region's log and master keys"
                    )

        while waiting:
            sources = {each.source for each in waiting}
            ready, waiting = split_ready(waiting)
            await for_each_concurrently(context.tasks, ready, merge, _RENAMES_IN_FLIGHT_MAX)
        return True

    async def _apply_all(
        self, batch: Batch, kind: type[SentVersion | SentRemoval], results: list[Result]
    ) -> None:
        """Applies the changes of a given type concurrently, skipping those already postponed."""
        pending = {
            index: self._context.tasks.spawn(
                self._apply_change(batch, change), "change of a region"
            )
            for index, change in enumerate(batch.changes)
            if isinstance(change, kind) and results[index] is Result.TAKEN
        }
        error: Exception | None = None
        for index, task in pending.items():
            try:
                results[index] = await task
            except Exception as raised:  # noqa: BLE001 -- raised once all have ended
                error = raised
        if error is not None:
            raise error

    def _new_id(self) -> bytes:
        return new_commit_id(self._context)

    async def _commit(self, command: Record) -> Committed | None:
        """Commits a command with retries.

        Returns None if the change's timestamp is ahead of the local clock or its bucket is not
        ready.
        """
        for _ in range(_ATTEMPTS_MAX):
            outcome = await self._context.commits.commit(command)
            if isinstance(outcome, Committed):
                return outcome
            await self._context.tasks.sleep(_PAUSE_S)
            command = msgspec.structs.replace(command, commit_id=self._new_id())
            if isinstance(command, MergeRemoval):
                bucket_id = self._bucket_id_of(command.bucket_name)
                command = msgspec.structs.replace(command, bucket_id=bucket_id)
        return None

    def _bucket_id_of(self, name: str) -> int:
        bucket = self._context.index.read(lambda rows: find_bucket(rows, name))
        return _NO_BUCKET_ID if bucket is None else bucket.bucket_id

    async def _commit_if_new(self, command: MergeAccessKey | MergeRemoval | MergeUser) -> Result:
        if await self._context.index.look_up(is_merged, command):
            return Result.TAKEN
        return Result.AHEAD if await self._commit(command) is None else Result.TAKEN

    async def _apply_buckets(self, batch: Batch, results: list[Result]) -> set[int]:
        """Merges the buckets and returns the indexes of those that must be retried later."""
        waiting = {
            change.bucket_name
            for change, result in zip(batch.changes, results, strict=True)
            if isinstance(change, SentRemoval) and result is Result.AHEAD
        }
        deferred = {index for index, state in enumerate(batch.buckets) if state.name in waiting}
        # The winner of a name conflict renames the loser, which its own state would duplicate.
        for index, state in sorted(enumerate(batch.buckets), key=lambda it: former_names(it[1])):
            if index in deferred:
                continue
            has_changes = await self._context.index.look_up(
                partial(is_merge_needed, is_needed=False), state
            )
            if not has_changes:
                continue
            if batch.is_unordered and await self._context.index.look_up(
                has_unknown_deletion, state
            ):
                deferred.add(index)
                continue
            command = MergeBucket(self._new_id(), state)
            if self._is_ahead(_bucket_ms(state)) or await self._commit(command) is None:
                deferred.add(index)
        return deferred

    async def _apply_user(self, change: SentUser | SentAccessKey) -> Result:
        if self._is_ahead(physical_ms_of(change.changed_hlc)):
            return Result.AHEAD
        command: MergeUser | MergeAccessKey
        if isinstance(change, SentUser):
            user_fields = change.name, change.user, change.changed_hlc, change.removed
            # Facts that this cluster version does not support are resent after the upgrade.
            version = self._context.index.read(cluster_version)
            facts = tuple(fact for fact in change.facts if is_storable(fact, version))
            command = MergeUser(self._new_id(), *user_fields, facts)
        else:
            access_key = None
            if change.secret:
                key_identity = change.access_key_id, change.user_name
                sealer = sealer_of(self._context.settings.sealing_key)
                sealed = sealer.seal(change.secret, *key_identity, self._context.random)
                access_key = AccessKey(
                    *key_identity,
                    sealed,
                    change.created_hlc,
                    user_created_hlc=change.user_created_hlc,
                )
            command = MergeAccessKey(
                self._new_id(),
                change.access_key_id,
                access_key,
                change.changed_hlc,
                change.canonical_id,
            )
        return await self._commit_if_new(command)

    async def _apply_entities(self, batch: Batch, results: list[Result]) -> None:
        """Merges the entities of a batch that differ from the stored entities.

        Raises:
            RegionRejectedError: This cluster version cannot store an entity.
        """
        sent = [
            (position, import_entity(each.entity, self._context.settings.sealing_key))
            for position, each in enumerate(batch.changes)
            if isinstance(each, SentEntity)
        ]
        if not sent:
            return
        with self._context.index.snapshot() as snapshot:
            version = cluster_version(snapshot)
            new = [
                (position, each)
                for position, each in sent
                if find_entity(snapshot, each.key) != each
            ]
        for _, entity in new:
            if not is_storable(entity, version):
                raise RegionRejectedError(
                    f"the receiving region has cluster version {version}, which does not support "
                    f"records of kind {entity.key.kind}. Upgrade that region and finalize the "
                    "upgrade"
                )
        for start in range(0, len(new), _ENTITIES_PER_COMMAND):
            entities = dict(new[start : start + _ENTITIES_PER_COMMAND])
            newest_ms = physical_ms_of(max(entity.newest_hlc for entity in entities.values()))
            command = MergeEntities(self._new_id(), tuple(entities.values()))
            if self._is_ahead(newest_ms) or await self._commit(command) is None:
                # The rest must wait too, because an IAM record must not overtake its facts.
                for index, _ in new[start:]:
                    results[index] = Result.AHEAD
                return

    def _is_ahead(self, timestamp_ms: int) -> bool:
        return timestamp_ms > self._context.clock.wall_ms()

    async def _apply_change(self, batch: Batch, change: SentVersion | SentRemoval) -> Result:
        if self._is_ahead(_timestamp_ms(batch, change)):
            result = await self._result_if_merged(batch, change)
            return Result.AHEAD if result is None else result
        if await self._is_premature(batch, change):
            return Result.NEEDS_REPLACEMENT
        overtakes = bool(batch.region) and not batch.is_in_order
        if isinstance(change, SentRemoval):
            return await self._commit_if_new(self._removal_command(change, overtakes=overtakes))
        state = batch.buckets[change.bucket]
        result = await self._apply_version(state, change, overtakes=overtakes)
        if change.upload_id and result in (Result.TAKEN, Result.GONE):
            await self._end_transfers(change)
        return result

    async def _result_if_merged(
        self, batch: Batch, change: SentVersion | SentRemoval
    ) -> Result | None:
        """Recognizes a change that arrived before the clock was set back, and so need not wait."""
        index = self._context.index
        if isinstance(change, SentRemoval):
            command = self._removal_command(change, overtakes=False)
            return Result.TAKEN if await index.look_up(is_merged, command) else None
        if change.is_kept or change.upload_id:
            return None
        target = await index.look_up(_target_of, batch.buckets[change.bucket], change)
        return target if target is Result.TAKEN or target is Result.GONE else None

    async def _is_premature(self, batch: Batch, change: SentVersion | SentRemoval) -> bool:
        # A backup has no name. Its restore ends with every replacement, and serves no clients.
        if not change.awaited or not batch.region:
            return False
        name = (
            change.bucket_name
            if isinstance(change, SentRemoval)
            else batch.buckets[change.bucket].name
        )
        return await self._context.index.look_up(must_keep_source, name, change)

    async def _end_transfers(self, sent: SentVersion) -> None:
        """Release all transfers of a merged version. Several regions may have started a
        transfer.
        """
        name = upload_name(sent.metadata)
        for upload in await self._context.index.look_up(
            lambda snapshot: transfers_of(snapshot, name)
        ):
            command = AbortMultipartUpload(self._new_id(), TRANSFERS_ID, name, upload.upload_id)
            await self._context.commits.commit(command)

    def _removal_command(self, change: SentRemoval, *, overtakes: bool) -> MergeRemoval:
        return MergeRemoval(
            self._new_id(),
            self._bucket_id_of(change.bucket_name),
            change.bucket_name,
            change.key,
            change.version,
            change.tombstone,
            overtakes,
        )

    async def _apply_version(
        self, state: BucketState, sent: SentVersion, *, overtakes: bool
    ) -> Result:
        if sent.is_kept and not await self._drop_hidden_copy(state.name, sent):
            return Result.WANTED
        target = await self._context.index.look_up(
            lambda snapshot: _target_of(snapshot, state, sent)
        )
        if isinstance(target, Result):
            return target
        bucket_id, need = target
        if bucket_id is None and self._is_ahead(_bucket_ms(state)):
            return Result.AHEAD
        metadata, content = sent.metadata, Content()
        if need is MergeNeed.ALL and not metadata.is_delete_marker:
            found = await self.store(sent)
            if found is None:
                return Result.WANTED
            metadata, content = found
        command = MergeVersion(
            self._new_id(),
            _NO_BUCKET_ID,
            state.name,
            sent.key,
            metadata,
            content,
            upload_id=sent.upload_id if content.extents else b"",
            upload_key=upload_name(metadata) if sent.upload_id else "",
            winner=sent.winner,
            bucket=state,
            overtakes=overtakes,
        )
        if bucket_id is not None:
            command = in_bucket(command, bucket_id)
        return await self._merge(command, is_uploaded=bool(sent.upload_id))

    async def _drop_hidden_copy(self, bucket_name: str, sent: SentVersion) -> bool:
        """Removes the hidden copy of a version that an operator has kept, which would reject it.

        Returns False if the copy must stay until the sender's data has arrived.
        """
        ref = bucket_name, sent.key, name_of(sent.metadata)
        conflict = await self._context.index.look_up(find_conflict, *ref)
        if conflict is None or not conflict.is_hidden:
            return True
        if sent.data is None and not sent.upload_id:
            return False
        row = ForgottenRow(history_key(*ref), conflict.noted_hlc)
        committed(
            await self._context.commits.commit(ForgetHistory(self._new_id(), conflicts=(row,)))
        )
        return True

    async def _merge(self, command: MergeVersion, *, is_uploaded: bool) -> Result:
        content = Content() if is_uploaded else command.content
        with committing(self._context, command, content) as stamped:
            return await self._commit_version(stamped, content)

    async def _commit_version(self, command: MergeVersion, content: Content) -> Result:
        for _ in range(_ATTEMPTS_MAX):
            outcome = await self._context.commits.commit(command)
            if isinstance(outcome, Committed):
                if outcome.existed:
                    await discard(self._context, content)
                return Result.TAKEN
            await self._context.tasks.sleep(_PAUSE_S)
            command = msgspec.structs.replace(command, commit_id=self._new_id())
        await discard(self._context, content)
        return Result.NOT_NOW

    async def store(self, sent: SentVersion) -> tuple[ObjectMetadata, Content] | None:
        """Store a version's data, or locate the data if it was already transferred in pieces.

        Returns None if the data is missing.
        """
        if sent.upload_id:
            return await self._find_transferred(sent)
        return None if sent.data is None else await self._store_data(sent, sent.data)

    async def _store_data(self, sent: SentVersion, data: bytes) -> tuple[ObjectMetadata, Content]:
        """Stores received data according to this region's own storage and encryption settings."""
        context = self._context
        metadata, sealer = self.with_local_key(sent), None
        if metadata.encryption is not None and len(streams_of(metadata)) > 1:
            return metadata, await store_streams(context, data, metadata)
        if metadata.encryption is None and context.encryption.is_enabled:
            record, sealer = context.encryption.new_object(context.random)
            metadata = msgspec.structs.replace(metadata, encryption=record)
        compresses = sent.is_compressed and may_compress(context, metadata)
        if len(data) > UNCOUNTED_BYTES_MAX or (compresses and not fits_inline(context, len(data))):
            return metadata, await store_received(
                context, data, metadata.storage_class, sealer, compresses=compresses
            )
        if sealer is not None:
            data = bytes(sealer.seal(data, is_last=True))
        if fits_inline(context, len(data)):
            return metadata, Content(inline=data)
        blob_id = await store_small_blob(context, metadata.storage_class, data)
        return metadata, Content(extents=(Extent(blob_id, len(data)),))

    def with_local_key(self, sent: SentVersion) -> ObjectMetadata:
        """Returns a version's metadata with the data key wrapped by a local master key.

        Raises:
            RegionRejectedError: This region has no master key.
        """
        metadata, key = sent.metadata, sent.data_key
        if metadata.encryption is None or key is None:
            return metadata
        assert decode_encryption_record(metadata.encryption).method == SSE_S3, (
            "only SSE-S3 objects are sent with a data key"
        )
        data_key = DataKey(key.object_id, key.chunk_size_bytes, key.key)
        record = self._context.encryption.wrap_with_active_key(data_key, self._context.random)
        if record is None:
            raise RegionRejectedError(_NEEDS_KEY)
        return msgspec.structs.replace(metadata, encryption=record)

    async def _find_transferred(self, sent: SentVersion) -> tuple[ObjectMetadata, Content] | None:
        """Returns the content that was transferred in pieces, or None if a piece is missing."""
        if self._context.cluster is not None:
            # Another node may have received the last pieces. A stale index would omit them.
            await self._context.cluster.read_barrier()
        name = upload_name(sent.metadata)
        extents: list[Extent] = []
        streams: list[Stream] = []

        def find(snapshot: Snapshot) -> MultipartUpload | None:
            for row_key, value in all_rows(snapshot, Table.PARTS, sent.upload_id):
                part = PART.decode(value)
                row = snapshot.get_with_attachment(Table.PARTS, row_key)
                assert row is not None, "the row was listed in this snapshot"
                extents.extend(CONTENT.decode(row[1]).extents)
                streams.append(Stream(part.stream_id, part.size_bytes))
            return find_upload(snapshot, TRANSFERS_ID, name, sent.upload_id)

        upload = await self._context.index.query(find)
        if upload is None:
            return None
        metadata = self.with_local_key(sent)
        # A region that returns to an earlier state loses pieces that it has acknowledged.
        if sum(each.size_bytes for each in streams) != sum(content_sizes(metadata)):
            return None
        if upload.template.encryption is not None:  # The pieces were encrypted on arrival.
            if not streams:
                return None
            metadata = msgspec.structs.replace(
                metadata, encryption=upload.template.encryption, streams=tuple(streams)
            )
        return metadata, Content(extents=tuple(extents))


def _depends_on_move(change: SentChange) -> bool:
    if isinstance(change, SentVersion):
        return bool(change.former_names or change.awaited)
    return isinstance(change, SentRemoval) and bool(change.awaited)


def _target_of(
    snapshot: Snapshot, state: BucketState, sent: SentVersion
) -> tuple[int | None, MergeNeed] | Result:
    """Returns the local bucket ID and the needed parts of a version, or else the final result.

    The bucket ID is None if the version restores a deleted bucket.
    """
    if state.bucket is None:
        return Result.NOT_NOW
    if sent.winner is None and revives_bucket(snapshot, state, sent.key, sent.metadata):
        return None, MergeNeed.ALL
    bucket = find_bucket(snapshot, state.name)
    if bucket is None or bucket.owner_id != state.bucket.owner_id:
        if is_deleted(snapshot, state) and not loses_name(snapshot, state):
            return Result.GONE
        return Result.NOT_NOW if bucket is None else Result.CLASHES
    location = bucket.bucket_id, bucket.name, sent.key
    need = merge_need_of(snapshot, location, sent.metadata, is_hidden=sent.winner is not None)
    if need is not MergeNeed.NOTHING:
        return bucket.bucket_id, need
    found = find_version(snapshot, bucket.bucket_id, sent.key, name_of(sent.metadata))
    return Result.GONE if found is None else Result.TAKEN


def upload_name(metadata: ObjectMetadata) -> str:
    """Returns the name of the upload in which a version's pieces are assembled."""
    return f"{metadata.hlc:016x}{metadata.version_id[:ID_SIZE_BYTES].hex()}"


def transfers_of(snapshot: Snapshot, name: str) -> list[MultipartUpload]:
    """Return the unfinished transfers with this name.

    Each transfer is stored as a multipart upload, with the sending region as its initiator.
    """
    prefix = bucket_prefix(TRANSFERS_ID) + ordered(name)
    rows = snapshot.scan(Table.UPLOADS, prefix, prefix_end(prefix), _TRANSFERS_PER_VERSION_MAX)
    return [UPLOAD.decode(value) for _, value in rows]


def _timestamp_ms(batch: Batch, change: SentChange) -> int:
    match change:
        case SentVersion():
            return physical_ms_of(newest_timestamp(change.metadata))
        case SentRemoval():
            return physical_ms_of(change.tombstone.hlc)
        case SentUser() | SentAccessKey():
            return physical_ms_of(change.changed_hlc)
        case SentEntity():
            return physical_ms_of(change.entity.newest_hlc)
        case SentBucket():
            return _bucket_ms(batch.buckets[change.bucket])


def _bucket_ms(state: BucketState) -> int:
    own_hlc = max(state.hlc, state.versioning_hlc, *state.changed.values())
    return physical_ms_of(max(own_hlc, newest_incarnation_hlc(state)))
