"""Asks the regions what a grant must follow.

Two regions need one round trip. Three or more regions can need further round trips:

- A region that does not respond is asked through the others, because only one link may be down.
- A peer with unsent writes is asked again, with the unsent writes of the other peers
  (`rucket.service.geo.permissions.unsent_writes`).
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import OperatingError, RegionUnreachableError
from rucket.model.messages.region_messages import Batch, BatchResponse
from rucket.model.setting_requests import DependencyQuery, UnsentWrites
from rucket.service.context import GatewayContext
from rucket.service.geo.permissions.dependencies import local_dependency
from rucket.service.geo.permissions.unsent_writes import combined, list_unsent_writes
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.service.geo.sending.reachability import reachable_peers

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.setting_requests import Dependencies
    from rucket.ports.tasks import Promise
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

_RELAY_TIMEOUT_S: Final = RESPONSE_TIMEOUT_S / 2
"""A silent region must not make the relaying region look unresponsive too."""


class GrantDependencies:
    """The queries of one gateway process. A *route* is the peer through which a region is asked.

    Attributes:
        open_log: Opens this node's log. Without it, the unsent writes count as unknown.
    """

    def __init__(self, context: ServiceContext, peers: Sequence[Peer]) -> None:
        self._context = context
        self._peers = {peer.name: peer for peer in peers}
        self.open_log = context.open_log if isinstance(context, GatewayContext) else None

    async def find(self, scope: str, required: Sequence[Peer] = ()) -> Dependencies:
        """Returns the dependencies of a grant in a bucket, or in all buckets.

        Raises:
            RegionUnreachableError: One of the `required` peers has not responded.
        """
        context, local = self._context, self._context.settings.region
        asked = [*reachable_peers(context, self._peers.values()), *required]
        routes = {peer.name: peer for peer in asked}
        own, replies = await self._ask_first(scope, routes)
        routes = {name: routes[name] for name in replies}
        if detours := await self._find_detours(scope, routes):
            routes |= detours
            own, replies = await self._ask_first(scope, routes)
        if silent := [peer.name for peer in required if peer.name not in replies]:
            raise RegionUnreachableError(f"region {silent[0]} did not report its last deletions")
        unsent = {name: each.unsent or UnsentWrites() for name, each in replies.items()}
        if len(replies) > 1:
            # Empty lists count too, because a version may have arrived between two responses.
            queries = {
                name: DependencyQuery(
                    (local, *routes), combined([own, *(unsent[it] for it in unsent if it != name)])
                )
                for name in unsent
                if unsent[name]
            }
            replies |= await self._ask(scope, routes, queries)
        found = {name: each.dependency for name, each in replies.items()}
        found[local] = await local_dependency(context, scope, own, combined(unsent.values()))
        return {name: each for name, each in sorted(found.items()) if each is not None}

    async def relay(self, batch: Batch) -> BatchResponse:
        """Passes a query on. The response has no dependency if its region does not respond."""
        context, query = self._context, batch.dependency_query
        assert query is not None, "the query names its region"
        query, name = msgspec.structs.replace(query, relay_to=""), query.relay_to
        named = [self._peers[name]] if name in self._peers else []
        routes = {peer.name: peer for peer in reachable_peers(context, named)}
        replies: Promise[dict[str, BatchResponse]] = context.tasks.promise()

        async def ask() -> None:
            # The call continues after the timeout, so that later queries skip a silent region.
            scope = batch.removals_in or ""
            replies.set_result(await self._ask(scope, routes, dict.fromkeys(routes, query)))

        context.tasks.spawn(ask(), "relay query")
        with suppress(TimeoutError):
            if found := await context.tasks.within(_RELAY_TIMEOUT_S, replies):
                return found[name]
        return BatchResponse(())

    async def _ask_first(
        self, scope: str, routes: Mapping[str, Peer]
    ) -> tuple[UnsentWrites, dict[str, BatchResponse]]:
        own = await list_unsent_writes(self._context, self.open_log, scope, routes)
        query = DependencyQuery((self._context.settings.region, *routes), own)
        return own, await self._ask(scope, routes, dict.fromkeys(routes, query))

    async def _find_detours(self, scope: str, routes: Mapping[str, Peer]) -> dict[str, Peer]:
        """Returns routes to the regions that respond only to other regions."""
        detours: dict[str, Peer] = {}
        for peer in routes.values():
            missing = {name: peer for name in self._peers if name not in {*routes, *detours}}
            replies = await self._ask(scope, missing, dict.fromkeys(missing, DependencyQuery()))
            detours |= dict.fromkeys(replies, peer)
        return detours

    async def _ask(
        self, scope: str, routes: Mapping[str, Peer], queries: Mapping[str, DependencyQuery]
    ) -> dict[str, BatchResponse]:
        """Sends each region its query, and returns the responses that arrive."""
        context = self._context

        async def ask(name: str) -> BatchResponse | None:
            route = routes[name]
            relay_to = "" if route.name == name else name
            query = msgspec.structs.replace(queries[name], relay_to=relay_to)
            batch = Batch(
                context.settings.region, (), (), removals_in=scope, dependency_query=query
            )
            try:
                reply = await route.ask(route.region.send_changes, batch)
            except OperatingError:
                return None
            return None if relay_to and reply.dependency is None else reply

        calls = {name: context.tasks.spawn(ask(name), "ask for dependency") for name in queries}
        return {name: reply for name, call in calls.items() if (reply := await call) is not None}
