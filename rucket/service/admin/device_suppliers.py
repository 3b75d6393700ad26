"""Finds the regions that can supply the objects of a lost device."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.messages.comparison_messages import CompareRequest
from rucket.model.messages.refetch_messages import DataRead, DataReply
from rucket.ports.tasks import for_each_concurrently
from rucket.service.geo.progress.watermarks import replicated_from_region
from rucket.service.geo.refetch import notes
from rucket.service.geo.refetch.stored_versions import identity_of
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.devices import LostObject, LostObjectPage
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

SPOT_CHECKS_PER_PAGE: Final = 64

_CONCURRENCY: Final = 8


async def find_suppliers(context: ServiceContext, page: LostObjectPage) -> Sequence[LostObject]:
    """Returns the objects of a page, with the results of asking the other regions for them.

    A region must read the first byte of a version to count as its supplier. One request for each
    object would take hours for a large disk, however. If a region supplies a whole sample of the
    page and reports no losses, it also counts for the versions that all regions have received.
    """
    search = _Search(context, page)
    positions = sorted(page.versions)
    stride = max(1, len(positions) // SPOT_CHECKS_PER_PAGE)
    sampled = positions[::stride]
    await search.ask_about(sampled)
    remaining = sorted(set(positions) - set(sampled))
    suppliers = {search.objects[each].supplier for each in sampled}
    if len(suppliers) == 1 and (supplier := suppliers.pop()):
        hlc = context.index.read(lambda snapshot: _replicated_hlc(snapshot, context, supplier))
        for position in remaining:
            version = page.versions[position]
            if max(version.hlc, version.arrived_hlc) <= hlc:
                search.record(position, supplier)
    await search.ask_about([each for each in remaining if not search.objects[each].supplier])
    return search.objects


def _replicated_hlc(snapshot: Snapshot, context: ServiceContext, supplier: str) -> int:
    """Returns the timestamp up to which `supplier` can be assumed to have all data, or 0."""
    status, names = notes.PEERS[supplier].read(snapshot), context.settings.other_regions
    if status is None or status.lost_count:
        return 0
    replicated = replicated_from_region(snapshot, names)
    return min(replicated.get(name, 0) for name in names)


class _Search:
    """The requests for one page."""

    def __init__(self, context: ServiceContext, page: LostObjectPage) -> None:
        self.objects = list(page.objects)
        self._context = context
        self._versions = page.versions
        self._unreachable: set[str] = set()

    def record(self, position: int, supplier: str) -> None:
        self.objects[position] = replace(self.objects[position], supplier=supplier)

    async def ask_about(self, positions: Sequence[int]) -> None:
        await for_each_concurrently(self._context.tasks, positions, self._ask, _CONCURRENCY)

    async def _ask(self, position: int) -> None:
        lost, metadata = self.objects[position], self._versions[position]
        request = DataRead(lost.bucket, lost.key, name_of(metadata), identity_of(metadata), 0, 1)
        unchecked = []
        for name in self._context.settings.other_regions:
            reply = await self._request(name, request)
            if reply is None:
                unchecked.append(name)
            elif not reply.failure:
                self.record(position, name)
                return
        self.objects[position] = replace(lost, unchecked_regions=tuple(unchecked))

    async def _request(self, name: str, request: DataRead) -> DataReply | None:
        """Returns None if the region does not respond, or cannot search its data now."""
        coordinator = coordinator_of(self._context)
        if coordinator is None or name in self._unreachable:
            return None
        peer = coordinator.keys.peers[name]
        message = CompareRequest(self._context.settings.region, request)
        try:
            reply = (await peer.ask_for_data(peer.region.compare, message)).body
        except OperatingError:
            self._unreachable.add(name)
            return None
        return reply if isinstance(reply, DataReply) else None
