"""Deletes a bucket in all regions, if it is empty in all of them.

1. Each region lists some of its versions, and reports the tombstones that it has for the listed
   versions, and those that it has not delivered yet. A version that no region has deleted
   ends the request with BucketNotEmpty.
2. This region deletes the bucket (`rucket.service.geo.requests.setting_changes`).
3. Each peer receives the tombstones that it may lack, and then the deletion. In the opposite order,
   a deleted version that is still in transit would restore the bucket.

Each of the steps 1 and 3 usually takes one round trip. They do not depend on the replication
stream, so a backlog in other buckets does not delay them.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    BucketNotEmpty,
    OperatingError,
    RegionRejectedError,
    ServiceUnavailable,
)
from rucket.model.messages.key_messages import (
    OBJECTS_PER_REQUEST_MAX,
    BucketDeletion,
    KeyReply,
    KeyRequest,
    ObjectRef,
)
from rucket.model.messages.region_messages import (
    Batch,
    Result,
    SentBucket,
    SentRemoval,
    SentVersion,
)
from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table, read_ahead
from rucket.service.geo.moves.move_order import links_of, require_replacements
from rucket.service.geo.progress.watermarks import replicated_by_all, replicated_from_region
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.sending.confirmation import NOTHING_CHANGED, ask_each, unconfirmed
from rucket.service.geo.sending.delivery import MERGED, RETRY_PAUSE_S
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.state.changes import RemovalChange
from rucket.state.outcomes import Rejected
from rucket.state.regions.causality import deletion_hlc
from rucket.state.rows import (
    OBJECT,
    TOMBSTONE,
    bucket_prefix,
    find_bucket,
    key_of_object_row,
    name_of_version_row,
    ordered,
    prefix_end,
)
from rucket.state.rules.bucket_merging import bucket_state, has_versions
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import decode_history_key, find_tombstone, is_deleted_by

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, BucketState, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer

WAIT_S_MAX: Final = 10.0
"""How long a request waits for the deletions of objects, and then for the peers to confirm."""

_LISTED_VERSIONS_MAX: Final = OBJECTS_PER_REQUEST_MAX // 2
_TOMBSTONES_PER_PAGE: Final = 500
_SILENT_PAGES_MAX: Final = 20
"""How many pages are scanned without asking whether the stream has delivered the deletion."""

_STILL_DELETING: Final = Rejected(
    ServiceUnavailable.code,
    "The deletions of this bucket's objects are still being replicated. The bucket was not "
    "deleted. Try again later.",
)


class BucketDeleter:
    """Performs the steps 1 and 3, and responds to the gateways of other regions."""

    def __init__(self, context: ServiceContext, outgoing: OutgoingChanges) -> None:
        self._context = context
        self._outgoing = outgoing
        self._incoming = IncomingChanges(context)

    async def respond(self, request: KeyRequest, results: tuple[Result, ...]) -> KeyReply:
        """Responds to a request with a `BucketDeletion`, whose tombstones have been merged."""
        context, name, deletion = self._context, request.bucket_name, request.deletion
        assert deletion is not None, "the request belongs to the deletion of a bucket"

        def owned_bucket(snapshot: Snapshot) -> BucketInfo | None:
            bucket = find_bucket(snapshot, name)
            return bucket if bucket and bucket.owner_id == deletion.owner_id else None

        def is_empty(snapshot: Snapshot) -> bool:
            return (bucket := owned_bucket(snapshot)) is None or not has_versions(snapshot, bucket)

        def read(snapshot: Snapshot) -> tuple[BucketState | None, list[SentVersion]]:
            bucket = owned_bucket(snapshot)
            return bucket_state(snapshot, name), _some_versions(snapshot, bucket) if bucket else []

        # Only the stream proves that the remaining versions have not been deleted.
        has_tombstones = Result.AHEAD not in results
        if deletion.state is not None and has_tombstones and await context.index.query(is_empty):
            await self._merge_state(request.batch.region, deletion.state)
        state, versions = await context.index.query(read)
        changes = await context.index.query(_removals, name, request.objects)
        if deletion.state is None:
            changes += await context.index.query(self._own_undelivered, name)
        removals = await self._encode([*dict.fromkeys(changes)])
        batch = Batch(context.settings.region, (state,) if state else (), (*removals, *versions))
        return KeyReply(results, batch, len(request.objects), "")

    async def check_empty(self, bucket: BucketInfo, peers: Sequence[Peer]) -> Rejected | None:
        """Returns a refusal unless every version here and in the peers has been deleted.

        Raises:
            ServiceUnavailable: A peer does not respond.
        """
        context, index = self._context, self._context.index
        deadline_s = context.clock.monotonic_s() + WAIT_S_MAX
        local, remote = await index.query(_some_versions, bucket), list[SentVersion]()
        while True:
            asked = [*dict.fromkeys(map(_ref_of, local + remote))][:OBJECTS_PER_REQUEST_MAX]
            listings, postponed_keys = await self._exchange_tombstones(bucket, asked, peers)
            local = await index.query(_some_versions, bucket)
            remote = [each for listing in listings for each in listing]
            undeleted = await index.query(_undeleted, bucket.name, local + remote)
            if not {ref for ref in undeleted if ref.key not in postponed_keys}.isdisjoint(asked):
                return _not_empty(bucket)
            is_complete = all(len(listing) < _LISTED_VERSIONS_MAX for listing in listings)
            if is_complete and not local and not undeleted:
                # The remaining tombstones travel with the deletion, unless a peer may refuse them.
                changes = await index.query(_removals, bucket.name, [*map(_ref_of, remote)])
                if not any(each.awaited for each in await self._encode(changes)):
                    return None
            if context.clock.monotonic_s() >= deadline_s:
                return _STILL_DELETING
            if {*map(_ref_of, local + remote)} <= {*asked}:
                await context.tasks.sleep(RETRY_PAUSE_S)

    async def _exchange_tombstones(
        self, bucket: BucketInfo, refs: Sequence[ObjectRef], peers: Sequence[Peer]
    ) -> tuple[list[list[SentVersion]], set[str]]:
        """Exchanges the tombstones of some versions with other regions.

        Returns:
            Some of the versions that remain in each of those regions, and the keys whose
            tombstones this region cannot merge yet.
        """
        changes = await self._context.index.query(_removals, bucket.name, refs)
        request = self._request(bucket.name, bucket.owner_id, await self._encode(changes), refs)

        async def exchange(peer: Peer) -> KeyReply:
            reply = await peer.ask(peer.region.read_keys, request)
            if Result.NEEDS_REPLACEMENT in reply.results:
                await self._send_moved_objects(peer, changes)
            return reply

        replies, failures = await ask_each(self._context, peers, exchange)
        if failures:
            raise unconfirmed(failures, NOTHING_CHANGED)
        listings, postponed_keys = [], set()
        for batch in (reply.batch for reply in replies.values()):
            if received := tuple(each for each in batch.changes if isinstance(each, SentRemoval)):
                response = await self._incoming.apply(Batch(batch.region, (), received))
                results = zip(received, response.results, strict=True)
                postponed_keys |= {each.key for each, result in results if result not in MERGED}
            listings.append([each for each in batch.changes if isinstance(each, SentVersion)])
        return listings, postponed_keys

    async def _send_moved_objects(self, peer: Peer, changes: Sequence[RemovalChange]) -> None:
        """Sends the objects that were moved out of the bucket, which a peer needs first."""
        region, index = self._context.settings.region, self._context.index
        links = links_of(changes)
        delivery = require_replacements(region, index, self._outgoing, peer, links, is_scan=True)
        with suppress(TimeoutError, OperatingError):  # The peer then still lists the versions.
            await peer.messages.within(RESPONSE_TIMEOUT_S, delivery)

    async def deliver(self, peer: Peer, name: str, owner_id: str) -> bool:
        """Waits until a peer has the last deletion of a bucket.

        Returns:
            False if the bucket exists again, because the peer accepted a write after step 1.

        Raises:
            OperatingError: The peer has not confirmed the deletion.
        """
        context = self._context
        local = await context.index.query(bucket_state, name)
        if local is None or not (deleted_hlc := local.removed.get(owner_id)):
            return True  # The gateway has crashed before its commit.
        deadline_s = context.clock.monotonic_s() + WAIT_S_MAX
        start: bytes | None = ordered(name)
        changes: list[RemovalChange] = []
        while context.clock.monotonic_s() < deadline_s:
            for _ in range(_SILENT_PAGES_MAX):
                if start is not None and not changes:
                    changes, start = await context.index.query(self._undelivered, name, start)
            state = None if start else await context.index.query(bucket_state, name)
            request = self._request(name, owner_id, await self._encode(changes), (), state)
            reply = await peer.ask(peer.region.read_keys, request)
            for theirs in reply.batch.buckets:
                if theirs.removed.get(owner_id, 0) < deleted_hlc:
                    continue
                found = theirs.bucket
                if not found or found.owner_id != owner_id or found.created_hlc > deleted_hlc:
                    return True
                await self._merge_state(peer.name, theirs)
                return False
            if Result.AHEAD in reply.results:
                # The peer's clock is behind, so the same tombstones must be sent again.
                await context.tasks.sleep(RETRY_PAUSE_S)
                continue
            changes = []
            if start is None:
                # The remaining versions may have arrived together with their tombstones.
                listed = reply.batch.changes
                refs = [_ref_of(each) for each in listed if isinstance(each, SentVersion)]
                await context.tasks.sleep(RETRY_PAUSE_S)
                if removals := await context.index.query(_removals, name, refs):
                    request = self._request(name, owner_id, await self._encode(removals), ())
                    await peer.ask(peer.region.read_keys, request)
        raise RegionRejectedError(f"it has not applied the deletion of bucket {name} in time")

    def _undelivered(
        self, snapshot: Snapshot, name: str, start: bytes
    ) -> tuple[list[RemovalChange], bytes | None]:
        """Returns a page of the tombstones that a peer may lack, and the start of the next page."""
        delivered_hlc = replicated_by_all(snapshot, self._context.settings.other_regions)
        stop = prefix_end(ordered(name))
        rows = snapshot.scan(Table.TOMBSTONES, start, stop, _TOMBSTONES_PER_PAGE)
        changes = [
            RemovalChange(0, *decode_history_key(row_key))
            for row_key, value in rows
            if deletion_hlc(TOMBSTONE.decode(value)) > delivered_hlc
        ]
        return changes, rows[-1][0] + b"\0" if len(rows) == _TOMBSTONES_PER_PAGE else None

    def _own_undelivered(self, snapshot: Snapshot, name: str) -> list[RemovalChange]:
        """Returns this region's tombstones of versions that may still be on their way to a peer."""
        settings, start = self._context.settings, ordered(name)
        sent = replicated_from_region(snapshot, settings.other_regions)
        delivered_hlc = min((sent.get(each, 0) for each in settings.other_regions), default=0)
        limit = _SILENT_PAGES_MAX * _TOMBSTONES_PER_PAGE
        changes = [
            RemovalChange(0, *decode_history_key(row_key))
            for row_key, value in snapshot.scan(Table.TOMBSTONES, start, prefix_end(start), limit)
            if (tombstone := TOMBSTONE.decode(value)).region == settings.region
            and deletion_hlc(tombstone) > delivered_hlc
        ]
        return changes[:_TOMBSTONES_PER_PAGE]

    def _request(
        self,
        name: str,
        owner_id: str,
        removals: Sequence[SentRemoval],
        refs: Sequence[ObjectRef],
        state: BucketState | None = None,
    ) -> KeyRequest:
        batch = Batch(self._context.settings.region, (), tuple(removals))
        deletion = BucketDeletion(owner_id, state)
        return KeyRequest(batch, name, tuple(refs), deletion=deletion)

    async def _encode(self, changes: Sequence[RemovalChange]) -> list[SentRemoval]:
        removals: list[SentRemoval] = []
        while changes:
            build = partial(self._outgoing.build_batch, changes, with_data=False)
            encoded = await self._context.tasks.run_blocking(build)
            removals += (each for each in encoded.batch.changes if isinstance(each, SentRemoval))
            changes = changes[encoded.change_count :]
        return removals

    async def _merge_state(self, region: str, state: BucketState) -> None:
        await self._incoming.apply(Batch(region, (state,), (SentBucket(0),)))


def _some_versions(snapshot: Snapshot, bucket: BucketInfo) -> list[SentVersion]:
    """Returns a bucket's first versions and delete markers, without their data."""
    start = bucket_prefix(bucket.bucket_id)
    bounds = start, prefix_end(start), _LISTED_VERSIONS_MAX
    rows = [(key_of_object_row(key), it) for key, it in snapshot.scan(Table.OBJECTS, *bounds)]
    older = snapshot.scan(Table.OBJECT_VERSIONS, *bounds)
    rows += [(name_of_version_row(key)[0], it) for key, it in older]
    return [SentVersion(0, key, OBJECT.decode(it)) for key, it in rows[:_LISTED_VERSIONS_MAX]]


def _ref_of(version: SentVersion) -> ObjectRef:
    return ObjectRef(version.key, name_of(version.metadata))


def _removals(snapshot: Snapshot, name: str, refs: Sequence[ObjectRef]) -> list[RemovalChange]:
    """Returns the local tombstones that may cover the given versions."""
    places = [*{(ref.key, it): None for ref in refs for it in (NULL_VERSION, ref.version) if it}]

    def exists(rows: Snapshot, place: tuple[str, VersionName]) -> bool:
        return find_tombstone(rows, name, *place) is not None

    listed = read_ahead(snapshot, places, exists)
    return [RemovalChange(0, name, *place) for place in listed if exists(snapshot, place)]


def _undeleted(snapshot: Snapshot, name: str, versions: Sequence[SentVersion]) -> list[ObjectRef]:
    """Returns the versions that no local tombstone covers."""

    def is_deleted(rows: Snapshot, sent: SentVersion) -> bool:
        version = NULL_VERSION if sent.metadata.is_null_version else name_of(sent.metadata)
        return is_deleted_by(rows, sent.metadata, find_tombstone(rows, name, sent.key, version))

    listed = read_ahead(snapshot, versions, is_deleted)
    return [_ref_of(each) for each in listed if not is_deleted(snapshot, each)]


def _not_empty(bucket: BucketInfo) -> Rejected:
    return Rejected(BucketNotEmpty.code, details={"BucketName": bucket.name})
