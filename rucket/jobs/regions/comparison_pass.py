"""A pass, which ensures that a peer has every replicated row that this region has.

::

    digest of a range ──> equal? ── no ──> the peer's fingerprints
    rows with other fingerprints ──> verdicts ── missing ──> merge messages ──> verdicts again

A repair counts only when the second verdict confirms it. Versions and deletions that are newer than
the pass are left to the replication stream. The pass holds one range in memory at a time.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.jobs.regions.withholding import supported_changes
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    EncryptionKeyError,
    RegionRejectedError,
)
from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.messages.comparison_messages import (
    CompareRequest,
    Offer,
    RangeDigest,
    RangeReply,
    Verdict,
    Verdicts,
)
from rucket.model.messages.region_messages import Result, SentBucket, SentRemoval, SentVersion
from rucket.service.geo.comparison import ranges
from rucket.service.geo.comparison.notes import purge_horizon
from rucket.service.geo.comparison.resolutions import (
    delete_if_empty,
    delete_version,
    gap_of,
    resolution_for,
)
from rucket.service.geo.membership.unrecorded_changes import record_attributes
from rucket.service.geo.moves.move_order import MoveOrder
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX
from rucket.service.geo.sending.piece_sending import send_in_pieces
from rucket.state.changes import (
    AccessKeyChange,
    BucketChange,
    EntityChange,
    RemovalChange,
    UserChange,
    VersionChange,
    find_changed_versions,
)
from rucket.state.entity_kinds import KINDS
from rucket.state.regions.causality import deletion_hlc, newest_timestamp
from rucket.state.regions.restore_notes import may_have_unrecorded_changes
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Sequence

    from rucket.model.messages.comparison_messages import (
        KeyRange,
        PassReport,
        Resolution,
        StatusQuery,
    )
    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingBatch, OutgoingChanges
    from rucket.state.changes import Change


GAPS_LISTED_MAX: Final = 100

_UNREADABLE: Final = "the version is unreadable. Run `rucket verify` in the region that has it"
_MOVED: Final = "the object was moved, and its replacement cannot be delivered"

_logger = logging.getLogger(__name__)


class ReplicationBehindError(Exception):
    """The comparison must wait for replication or for a clock. The message gives the reason."""


class ComparisonPorts(msgspec.Struct, frozen=True):
    """The dependencies of the comparison with one peer.

    Attributes:
        tasks: A task runner with dedicated threads, because the peer may be slow.
        index, outgoing: Dedicated to this comparison.
    """

    context: ServiceContext
    tasks: Tasks
    index: IndexReader
    outgoing: OutgoingChanges
    peer: PeerRegion

    async def read[T](self, find: Callable[[Snapshot], T]) -> T:
        """Runs `find` on a snapshot, off the event loop."""

        def run() -> T:
            with self.index.snapshot() as snapshot:
                return find(snapshot)

        return await self.tasks.run_blocking(run)

    async def query[T](
        self, query: StatusQuery | RangeDigest | Offer, kind: type[T]
    ) -> tuple[bytes, T]:
        """Sends a query, and returns the peer's incarnation and response.

        Raises:
            RegionRejectedError: The peer refuses the query.
        """
        request = CompareRequest(self.context.settings.region, query)
        reply = await self.tasks.run_blocking(self.peer.compare, request)
        if not isinstance(reply.body, kind):
            raise RegionRejectedError(
                f"region {self.peer.name} sent an unexpected response to a comparison. Check that "
                "it runs this release or the previous release"
            )
        if reply.region != self.peer.name:
            raise RegionRejectedError(
                f"the address configured for region {self.peer.name} points to a server in region "
                f"{reply.region}. Correct geo.regions"
            )
        return reply.incarnation, reply.body


class ComparisonPass:
    """Compares and repairs one range at a time.

    Attributes:
        report: The findings so far.
        has_deleted: Whether a resolution has deleted a local version or bucket.
    """

    def __init__(
        self,
        ports: ComparisonPorts,
        report: PassReport,
        resolutions: Sequence[Resolution] = (),
        *,
        logs_gaps: bool = False,
    ) -> None:
        self._ports = ports
        self._resolutions = resolutions
        self._logs_gaps = logs_gaps
        self._next: KeyRange | None = ranges.FIRST_RANGE
        self._completed = self.report = report
        self.has_deleted = False

    @property
    def is_finished(self) -> bool:
        """Whether all ranges have been compared."""
        return self._next is None

    async def advance(self) -> int:
        """Compares the next range and returns its row count. After an error, the range is repeated.

        Raises:
            ReplicationBehindError: The stream has yet to deliver a change in the range.
            OperatingError: A region cannot be read or written.
        """
        ports, wanted = self._ports, self._next
        assert wanted is not None, "the pass has not finished"
        # A repeated range finds its differences again, but not those that were already repaired.
        repaired_count = self.report.repaired_count
        self.report = msgspec.structs.replace(self._completed, repaired_count=repaired_count)
        sealing_key = ports.context.settings.sealing_key
        page = await ports.read(
            lambda snapshot: ranges.read_page(snapshot, wanted, ranges.ROWS_PER_RANGE, sealing_key)
        )
        if page.changes:
            reply = await self._query(RangeDigest(page.range, page.digest), RangeReply)
            if not reply.is_equal:
                known = set(reply.fingerprints)
                await self._reconcile(
                    [page.changes[each] for each in page.changes if each not in known]
                )
        self._next = await ports.read(partial(ranges.range_after, done=page.range))
        self._count("compared_count", len(page.changes))
        self._completed = self.report
        return len(page.changes)

    async def _reconcile(self, candidates: Sequence[Change]) -> None:
        # A bucket that was deleted during the pass is skipped, because its tombstones were too.
        began_hlc = self.report.sender_hlc
        changes = [
            BucketChange(each.name, began_hlc) if isinstance(each, BucketChange) else each
            for each in await self._without_withheld(candidates)
        ]
        if changes and isinstance(changes[0], VersionChange):
            changes.reverse()  # Oldest first, because lifecycle rules remove a lone delete marker.
        while changes:
            offered = await self._build(changes, with_data=False)
            await self._reconcile_batch(changes[: offered.change_count], offered)
            changes = changes[offered.change_count :]

    async def _without_withheld(self, changes: Sequence[Change]) -> Sequence[Change]:
        """Leaves out the entities that the stream sends only after the peer's upgrade."""
        if not any(isinstance(each, EntityChange) for each in changes):
            return changes
        ports = self._ports
        peer = await ports.tasks.run_blocking(ports.peer.handshake, ports.context.settings.region)
        return supported_changes(changes, peer.cluster_version)

    async def _reconcile_batch(self, changes: Sequence[Change], offered: OutgoingBatch) -> None:
        sources = set(offered.sources)
        for source, change in enumerate(changes):
            if source not in sources and isinstance(change, VersionChange):
                await self._record_unrepaired(change, _UNREADABLE)
        wanted = await self._select(offered.batch)
        if not wanted:
            return
        kept = {changes[offered.sources[index]] for index in wanted if wanted[index]}
        repairs = list(dict.fromkeys(changes[offered.sources[index]] for index in wanted))
        markers = {changes[offered.sources[i]] for i in wanted if _is_marker(offered.batch, i)}
        errors = await self._send([each for each in repairs if each not in markers], kept)
        errors |= await self._send([each for each in repairs if each in markers], kept)
        verdicts = await self._offer(offered.batch)
        failed = {changes[offered.sources[i]] for i in wanted if verdicts[i] != Verdict.PRESENT}
        self._count("repaired_count", len(repairs) - len(failed))
        for change in repairs:
            if change in failed:
                cause = errors.get(change, "the difference remained after a merge")
                await self._record_unrepaired(change, cause)

    async def _select(self, batch: Batch) -> dict[int, bool]:
        """Selects the changes to repair, and records the undecided changes.

        Returns whether an operator has kept each selected change, by its index.
        """
        name = self._ports.peer.name
        position = await self._ports.read(partial(stream_position, name=STREAM_PREFIX + name))
        wanted = {}
        for index, verdict in enumerate(await self._offer(batch)):
            change = batch.changes[index]
            hlc = _written_hlc(change)
            if verdict is Verdict.PRESENT or hlc > self.report.sender_hlc:
                continue
            if position is None or hlc > position.hlc:
                raise ReplicationBehindError(
                    f"waiting for replication to region {name} to catch up"
                )
            if verdict is Verdict.MISSING or await self._resolve(batch, change):
                wanted[index] = verdict is Verdict.UNDECIDED
        return wanted

    async def _resolve(self, batch: Batch, change: SentChange) -> bool:
        """Applies the operator's decision to an undecided change. Returns whether to send it."""
        if isinstance(change, SentBucket) and (bucket := batch.buckets[change.bucket].bucket):
            # The peer has deleted the bucket. Its versions decide whether it comes back.
            if await delete_if_empty(self._ports.context, bucket):
                self.has_deleted = True
                self._count("repaired_count")
            return False
        if isinstance(change, SentVersion):
            state = batch.buckets[change.bucket]
            gap = gap_of(state.name, change)
            resolution = resolution_for(gap, self._resolutions)
            if resolution is not None and resolution.keeps:
                return True
            if resolution is not None and await delete_version(self._ports.context, gap, change):
                self.has_deleted = True
                self._count("repaired_count")
                return False
            if self._logs_gaps:
                subject = gap.version_id, gap.key, gap.bucket, self._ports.peer.name
                _logger.info("undecided: version %s of %r in bucket %s is absent from %s", *subject)
            if len(self.report.gaps) < GAPS_LISTED_MAX:
                self.report = msgspec.structs.replace(self.report, gaps=(*self.report.gaps, gap))
        self._count("undecided_count")
        return False

    async def _send(self, changes: Sequence[Change], kept: Container[Change]) -> dict[Change, str]:
        """Sends changes with their data, and returns the known causes of failures."""
        ports = self._ports
        region = ports.context.settings.region
        moves = MoveOrder(region, ports.tasks, ports.read, ports.outgoing, ports.peer)
        try:
            allowed = await moves.prepare(changes, is_scan=True)
        except RegionRejectedError as error:
            return dict.fromkeys(changes, str(error))
        errors = dict.fromkeys(set(changes) - set(allowed), _MOVED)
        changes = allowed
        while changes:
            sent = _mark_kept(await self._build(changes, with_data=True), changes, kept)
            omitted = set(range(sent.change_count)) - set(sent.sources)
            errors |= {changes[source]: _UNREADABLE for source in omitted}
            try:
                response = await ports.tasks.run_blocking(ports.peer.send_changes, sent.batch)
            except RegionRejectedError as error:
                errors |= {changes[source]: str(error) for source in sent.sources}
            else:
                if Result.AHEAD in response.results:
                    raise ReplicationBehindError(
                        f"waiting for the clock of region {ports.peer.name} to catch up"
                    )
                for index, result in enumerate(response.results):
                    if result is Result.WANTED and (cause := await self._transfer(sent, index)):
                        errors[changes[sent.sources[index]]] = cause
                    elif result is Result.NEEDS_REPLACEMENT:
                        errors[changes[sent.sources[index]]] = sent.as_premature(index).reason
            changes = changes[sent.change_count :]
        return errors

    async def _transfer(self, sent: OutgoingBatch, index: int) -> str:
        """Sends a large version. Returns the cause of a failure, or an empty string."""
        ports, version = self._ports, sent.extract_version(index)
        try:
            await send_in_pieces(ports.tasks, ports.outgoing, ports.peer, version)
        except FileNotFoundError, CorruptionError, DeviceError, EncryptionKeyError:
            return _UNREADABLE
        except RegionRejectedError as error:
            return str(error)
        return ""

    async def _record_unrepaired(self, change: Change, cause: str) -> None:
        if isinstance(change, VersionChange) and not await self._ports.read(
            partial(find_changed_versions, change=change)
        ):
            return  # The version was replaced or deleted during the pass.
        if isinstance(change, VersionChange) and await self._ports.read(
            may_have_unrecorded_changes
        ):
            await record_attributes(self._ports.context, change)  # The next pass repairs it.
        reason = f"cannot repair {_subject_of(change)} in region {self._ports.peer.name}: {cause}"
        if self.report.unrepaired_count < GAPS_LISTED_MAX:
            _logger.warning("%s", reason)
        self.report = msgspec.structs.replace(self.report, reason=self.report.reason or reason)
        self._count("unrepaired_count")

    def _count(self, field: str, count: int = 1) -> None:
        total = getattr(self.report, field) + count
        self.report = msgspec.structs.replace(self.report, **{field: total})

    async def _build(self, changes: Sequence[Change], *, with_data: bool) -> OutgoingBatch:
        build = partial(self._ports.outgoing.build_batch, changes, with_data=with_data)
        return await self._ports.tasks.run_blocking(build)

    async def _offer(self, batch: Batch) -> tuple[Verdict, ...]:
        now_ms = self._ports.context.clock.wall_ms()
        horizon_hlc = await self._ports.read(partial(purge_horizon, now_ms=now_ms))
        verdicts = (await self._query(Offer(batch, horizon_hlc), Verdicts)).verdicts
        if len(verdicts) != len(batch.changes):
            raise RegionRejectedError(
                f"region {self._ports.peer.name} sent a response that does not match the request"
            )
        return verdicts

    async def _query[T](self, query: RangeDigest | Offer, kind: type[T]) -> T:
        incarnation, body = await self._ports.query(query, kind)
        if incarnation != self.report.receiver_incarnation:
            raise RegionRejectedError(
                f"region {self._ports.peer.name} lost its data during the comparison"
            )
        return body


def _mark_kept(
    sent: OutgoingBatch, changes: Sequence[Change], kept: Container[Change]
) -> OutgoingBatch:
    """Marks the versions that an operator has kept, which the peer would otherwise not admit."""
    marked = tuple(
        msgspec.structs.replace(message, is_kept=True)
        if isinstance(message, SentVersion) and changes[source] in kept
        else message
        for message, source in zip(sent.batch.changes, sent.sources, strict=True)
    )
    return sent._replace(batch=msgspec.structs.replace(sent.batch, changes=marked))


def _is_marker(batch: Batch, index: int) -> bool:
    change = batch.changes[index]
    return isinstance(change, SentVersion) and change.metadata.is_delete_marker


def _written_hlc(change: SentChange) -> int:
    """Returns the timestamp of a version or deletion. Other changes never wait for the stream."""
    if isinstance(change, SentVersion):
        metadata = change.metadata  # The marker of an expiration is backdated.
        return newest_timestamp(metadata) if metadata.is_delete_marker else written_hlc(metadata)
    return deletion_hlc(change.tombstone) if isinstance(change, SentRemoval) else 0


def _subject_of(change: Change) -> str:
    match change:
        case VersionChange():
            return f"a version of {change.key!r} in bucket {change.bucket_name}"
        case RemovalChange():
            return f"the deletion of {change.key!r} in bucket {change.bucket_name}"
        case BucketChange():
            return f"bucket {change.name}"
        case UserChange():
            return f"user {change.name}"
        case AccessKeyChange():
            return f"access key {change.access_key_id}"
        case EntityChange():
            return f"the {KINDS[change.key.kind].name} record of {change.key.owner}"
