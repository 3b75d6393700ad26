"""Keeps a region with old state from deleting or hiding data by itself.

A region cannot tell from its own disks that they were restored, or that it has been absent. Every
background job that deletes or hides replicated data therefore asks `OldStateGuard` first. A job may
act only if the region knows both what it lacks and what its peers have removed.

::

    `require_peers`     the region can ask its peers at all           lifecycle rules
    `differences`       a peer's present state of some keys           lifecycle rules
    `hold`              the whole region has been checked since the   purging, key retirement and
                        start of this process                         bucket replication
    `undecided_holds`   the last comparison left a key undecided      purging, bucket replication

Lifecycle rules ask about every key, because their deletions reach all regions. They never wait for
a comparison, which may need the space that only they can free.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import OperatingError
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.jobs.holds import HeldError, Hold, HoldReason
from rucket.model.messages.comparison_messages import (
    CompareRequest,
    Offer,
    PeerStatus,
    StatusQuery,
    Verdict,
    Verdicts,
)
from rucket.model.messages.key_messages import HistoryPosition, KeyRequest, ObjectRef
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.comparison import notes
from rucket.service.geo.membership.former_peers import unconfigured_peers
from rucket.service.geo.progress.watermarks import has_reported_progress, received_position
from rucket.service.geo.recovery.key_histories import Differences, read_histories, undecided_keys
from rucket.service.geo.recovery.restoring import is_restoring
from rucket.state.regions.restore_notes import may_rejoin
from rucket.state.rows import applied_position
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence

    from rucket.model.messages.key_messages import KeyReply
    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.model.records import BucketInfo
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext


CALL_TIMEOUT_S: Final = 10.0

_POLL_S: Final = 1.0
_UNCHECKED: Final = Hold(
    HoldReason.REGIONS_UNCOMPARED, "this region has not contacted the other regions since its start"
)
_REMEDY: Final = (
    "To rejoin, add the [geo] settings. To leave the other regions permanently, start once with "
    "only this region in geo.regions"
)


class IncompleteStateError(HeldError):
    """This node may lack changes that have been acknowledged. The message gives the reason."""


class OldStateGuard:
    """Decides whether the jobs of one process may rely on this region's state.

    Args:
        regions: All other regions.
        tasks: Runs the blocking calls to those regions.
    """

    def __init__(
        self,
        context: ServiceContext,
        regions: Sequence[PeerRegion] = (),
        tasks: Tasks | None = None,
    ) -> None:
        self.regions = regions
        self._context = context
        self._tasks = tasks or context.tasks
        self._started_ms = context.clock.wall_ms()
        self._started_hlc = self._started_ms << LOGICAL_BITS
        if regions:  # The log's clock stays ahead of a wall clock that has stepped back.
            self._started_hlc = max(self._started_hlc, context.index.read(applied_position)[1] + 1)
        self._barrier_hlcs: dict[str, int] = {}
        self._unchecked = {each.name: _UNCHECKED for each in regions}

    # --- The whole region

    def hold(self) -> Hold | None:
        """Returns why the state from before the start of this process may be old. Never waits."""
        return self._local_hold() or next(iter(self._unchecked.values()), None)

    def predates_start(self, hlc: int) -> bool:
        """Returns whether a log record may belong to old state. A later record never does."""
        return hlc < self._started_hlc

    async def watch(self) -> None:
        """Checks the region against its peers, until every peer has passed once."""
        while not await self.check():
            await self._context.tasks.sleep(_POLL_S)

    async def check(self) -> bool:
        """Checks the region against the remaining peers. Returns whether none remain."""
        for region in self.regions:
            if region.name in self._unchecked:
                try:
                    await self._check_against(region)
                except HeldError as error:
                    self._unchecked[region.name] = error.hold
                except OperatingError as error:
                    detail = f"this region cannot read its own state: {error}"
                    self._unchecked[region.name] = Hold(HoldReason.NO_QUORUM, detail)
                else:
                    del self._unchecked[region.name]
        return not self._unchecked

    async def require_peers(self) -> None:
        """Checks that this node's index is current, and that the region knows its peers.

        Raises:
            IncompleteStateError: Any local state may be old, and no peer can be asked.
        """
        if self._context.cluster is not None:
            try:
                await self._context.cluster.read_barrier()
            except OperatingError as error:
                raise IncompleteStateError(
                    HoldReason.NO_QUORUM,
                    f"this node cannot confirm that its index is up to date: {error}",
                ) from error
        if (hold := self._local_hold()) is not None:
            raise IncompleteStateError(hold.reason, hold.detail)

    def _local_hold(self) -> Hold | None:
        context = self._context
        with context.index.snapshot() as snapshot:
            if is_restoring(snapshot):
                detail = (
                    "a restore has not finished. If it was interrupted, run `rucket restore` again"
                )
                return Hold(HoldReason.RESTORE_UNFINISHED, detail)
            if context.settings.other_regions:
                detail = "this region has not joined the other regions. Run `rucket geo join`"
                return None if joined_region_name(snapshot) else Hold(HoldReason.NOT_JOINED, detail)
            if may_rejoin(snapshot, context.clock.wall_ms()):
                detail = (
                    "this server was restored from the backup of a region, and the other regions "
                    f"may have changed rules or objects since. {_REMEDY}"
                )
                return Hold(HoldReason.REGIONS_UNCONFIGURED, detail)
        if peers := unconfigured_peers(context):
            detail = (
                f"the [geo] settings are missing, and region {peers[0]} may have changed rules or "
                f"objects. {_REMEDY}"
            )
            return Hold(HoldReason.REGIONS_UNCONFIGURED, detail)
        return None

    async def _check_against(self, region: PeerRegion) -> None:
        context, name, local = self._context, region.name, self._context.settings.region
        await self.require_peers()
        # A position that arrives during the handshake could conceal that this region has lost data.
        with context.index.snapshot() as snapshot:
            received = received_position(snapshot, name)
        handshake = await self.handshake(region)
        if name not in self._barrier_hlcs:
            response = await self.call(name, region.send_changes, Batch(local, (), (BARRIER,)))
            self._barrier_hlcs[name] = response.barrier_hlc
        has_backlog = received is None or received.hlc < self._barrier_hlcs[name]
        if has_backlog or not has_reported_progress(received, handshake, local):
            raise IncompleteStateError(
                HoldReason.REGION_BEHIND,
                f"changes from region {name} have not arrived since this region's start. Run "
                "`rucket geo status` in that region",
            )
        if not await self._is_compared(region, handshake):
            raise IncompleteStateError(
                HoldReason.REGIONS_UNCOMPARED,
                f"this region may have old state, and has not been compared with region {name} "
                "yet. Run `rucket geo verify`",
            )

    async def _is_compared(self, region: PeerRegion, handshake: RegionHandshake) -> bool:
        """Returns whether the last comparison still holds."""
        settings = self._context.settings
        with self._context.index.snapshot() as snapshot:
            state = notes.PAIRS[region.name].read(snapshot)
            if state.inbound is None or notes.is_outdated(
                snapshot, state, state.compared_hlc, settings.other_regions
            ):
                return False
        if not state.covers_purges(self._started_ms, handshake.wall_ms):
            return False
        if len(self.regions) == 1:
            return True
        # The peer requests a comparison if a third region has lost changes that the peer still has.
        query = StatusQuery(state.inbound.sender_hlc, reads_data_status=True)
        reply = await self.call(region.name, region.compare, CompareRequest(settings.region, query))
        status = reply.body
        return isinstance(status, PeerStatus) and status.trigger.id == state.inbound.trigger_ids[0]

    async def handshake(self, region: PeerRegion) -> RegionHandshake:
        """Returns a peer's report.

        Raises:
            IncompleteStateError: The peer is unavailable or has not joined.
        """
        handshake = await self.call(region.name, region.handshake, self._context.settings.region)
        if handshake.region != region.name or not handshake.joined_as:
            raise IncompleteStateError(
                HoldReason.REGION_UNAVAILABLE,
                f"region {region.name} has not joined the deployment. Run `rucket geo status`",
            )
        return handshake

    async def call[T](self, name: str, method: Callable[[Any], T], argument: object) -> T:
        """Calls a peer.

        Raises:
            IncompleteStateError: The call fails.
        """
        try:
            tasks = self._tasks
            return await tasks.within(CALL_TIMEOUT_S, tasks.run_blocking(method, argument))
        except (OperatingError, TimeoutError) as error:
            raise IncompleteStateError(
                HoldReason.REGION_UNAVAILABLE,
                f"region {name} is unavailable and may have changed rules or objects "
                f"({str(error) or 'timed out'}). Bring the region back, run `rucket geo away "
                f"{name}`, or remove it from geo.regions",
            ) from error

    # --- Single keys

    def undecided_holds(self) -> Callable[[str, str], Hold | None]:
        """Returns a function that finds the hold on a bucket's key, from the last comparisons."""
        with self._context.index.snapshot() as snapshot:
            reports = [
                (name, report)
                for name in self._context.settings.other_regions
                for report in notes.PAIRS[name].read(snapshot).reports
                if report.undecided_count
            ]

        def find(bucket_name: str, key: str) -> Hold | None:
            for name, report in reports:
                if report.may_be_undecided(bucket_name, key):
                    return undecided_hold(name, bucket_name, key)
            return None

        return find

    async def differences(
        self,
        name: str,
        bucket: BucketInfo,
        keys: Sequence[str],
        tombstones_of: Collection[str],
        on_page: Callable[[bool], None],
    ) -> Differences:
        """Compares a bucket's settings and some keys with a peer, in both directions.

        Args:
            name: The peer's region name.
            keys: At most `OBJECTS_PER_REQUEST_MAX` keys.
            on_page: Called after each page, with whether further pages follow.

        Raises:
            IncompleteStateError: The peer does not respond.
        """
        context, found = self._context, Differences()
        region = next(each for each in self.regions if each.name == name)

        def read_remote(request: KeyRequest) -> Awaitable[KeyReply]:
            return self.call(name, region.read_keys, request)

        def read_local(request: KeyRequest) -> Awaitable[KeyReply]:
            return context.index.query(read_histories, context.settings.region, request)

        async for page in self._pages(name, read_remote, bucket, keys, on_page):
            known = context.settings, context.clock.wall_ms()
            await context.index.query(found.add_page, bucket, page, tombstones_of, *known)
        if keys:
            local = context.settings.region
            async for page in self._pages(local, read_local, bucket, keys, on_page):
                if (absent := found.absent_from_peer(page)).changes:
                    found.undecided_keys |= await self._undecided_in(region, absent)
        return found

    async def _pages(
        self,
        name: str,
        read: Callable[[KeyRequest], Awaitable[KeyReply]],
        bucket: BucketInfo,
        keys: Sequence[str],
        on_page: Callable[[bool], None],
    ) -> AsyncIterator[Batch]:
        empty, position = Batch(self._context.settings.region, (), ()), HistoryPosition()
        refs = tuple(map(ObjectRef, keys))
        while True:
            reply = await read(KeyRequest(empty, bucket.name, refs, history_from=position))
            if (
                reply.history_next is None
                or reply.batch.region != name
                or (refs and not reply.object_count and reply.history_next == position)
            ):
                raise IncompleteStateError(
                    HoldReason.REGION_UNAVAILABLE,
                    f"region {name} did not report the state of bucket {bucket.name}. Run `rucket "
                    "geo status`",
                )
            yield reply.batch
            refs, position = refs[reply.object_count :], reply.history_next
            on_page(bool(refs))
            if not refs:
                return

    async def _undecided_in(self, region: PeerRegion, absent: Batch) -> set[str]:
        """Returns the keys of the versions that a peer may have deleted long ago.

        A peer that does not take part in comparisons at the moment may have deleted any of them.
        """
        request = CompareRequest(absent.region, Offer(absent, 0))
        try:
            reply = await self.call(region.name, region.compare, request)
        except IncompleteStateError:
            reply = None
        body = reply.body if reply is not None and reply.region == region.name else None
        if isinstance(body, Verdicts) and len(body.verdicts) == len(absent.changes):
            return undecided_keys(absent, body.verdicts)
        return undecided_keys(absent, [Verdict.UNDECIDED] * len(absent.changes))


def undecided_hold(region: str, bucket_name: str, key: str) -> Hold:
    """Returns the hold on a key with an undecided version."""
    detail = (
        f"{bucket_name}/{key} may have a version that either region {region} or this region has "
        "deleted long ago. Run `rucket geo verify`, and keep or delete the undecided versions"
    )
    return Hold(HoldReason.REGIONS_UNCOMPARED, detail, bucket_name, key)
