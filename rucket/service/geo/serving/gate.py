"""Refuses the requests of clients while this region must catch up, or while this node's settings
contradict the store.

The root key keeps working for administration. No other credentials do, because they may have been
deleted in the changes that the region lacks.
"""

from __future__ import annotations

from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError, ServiceUnavailable
from rucket.service.geo.membership.closing import check_report, is_reused, report_in
from rucket.service.geo.membership.joining import current_closure, find_closure
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.state.regions.serving import CLOSURE, Reason

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket.model.records import StreamPosition
    from rucket.policy.requester import Requester
    from rucket.ports.index import IndexReader, RecordingReader
    from rucket.ports.log import LogReader
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

ASK_S_MAX: Final = 1.8
"""How long a starting gateway holds requests for a silent peer."""

_POLL_S: Final = 0.02
_RETRY_S: Final = 0.1
_CATCHING_UP: Final = (
    "This region is catching up with the other regions. Until it has caught up, it serves only "
    "administrative requests that are signed with the root key. Use another region, or run `rucket "
    "geo status` to see what this region waits for."
)
_RESTORING: Final = (
    "A backup is being restored into this store. If the restore was interrupted, run `rucket "
    "restore` again."
)
_DETACHED: Final = (
    "This server has the old state of a replicated region, and no [geo] settings. It serves only "
    "administrative requests that are signed with the root key. Add the [geo] settings, so that it "
    "catches up. If the other regions are lost, run `rucket geo serve`."
)


class ServingGate:
    """The gate of one gateway process. It is always open until `start` is called."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._is_enforced = False
        self._asks_until_s = 0.0
        self._asking_count = self._verifying_count = 0
        self._may_lack_note = True
        self._read_closure = CLOSURE.reader()
        self._settings = guard_of(context)

    def start(self, peers: Iterable[Peer], open_log: Callable[[], LogReader] | None) -> None:
        """Asks the peers whether this region was rolled back. Call this before any request."""
        context = self._context
        self._is_enforced = True
        self._asks_until_s = context.clock.monotonic_s() + ASK_S_MAX
        for peer in peers:
            self._asking_count += 1
            context.tasks.spawn_essential(self._ask(peer, open_log), "ask region at start")

    async def _ask(self, peer: Peer, open_log: Callable[[], LogReader] | None) -> None:
        context, report = self._context, None
        with suppress(OperatingError):  # The replication stream checks a later response.
            handshake = await peer.ask(peer.region.handshake, context.settings.region)
            if handshake.region == peer.name:
                report = report_in(handshake, context.settings.region)
        has_reused = None if open_log is None else partial(self._has_reused, open_log)
        self._verifying_count += 1
        while report is not None:
            try:
                await check_report(context, report, has_reused)
                break
            except OperatingError:
                await context.tasks.sleep(_RETRY_S)
        self._verifying_count -= 1
        self._asking_count -= 1

    async def _has_reused(
        self, open_log: Callable[[], LogReader], position: StreamPosition
    ) -> bool:
        def read() -> bool:
            with closing(open_log()) as log:
                return is_reused(log, position)

        return await self._context.tasks.run_blocking(read)

    @property
    def is_asking(self) -> bool:
        """Whether requests must wait for `await_peers`."""
        return self._asking_count > 0 and self._context.clock.monotonic_s() < self._asks_until_s

    async def await_peers(self) -> None:
        """Waits until the peers have responded to `start`, or until their time is up."""
        while self.is_asking:
            await self._context.tasks.sleep(_POLL_S)

    def is_closed(self, index: IndexReader | RecordingReader | None = None) -> bool:
        """Returns whether clients must be refused. `index` replaces the context's index."""
        if not self._is_enforced:
            return False
        if self._verifying_count or self.is_asking or self._settings.contradictions(index):
            return True
        if self._may_lack_note:
            if current_closure(self._context) is not None:
                return True
            self._may_lack_note = False  # Any later closure has a note.
        index = index or self._context.index
        if index.read(self._read_closure) is None:
            return False
        settings, now_ms = self._context.settings, self._context.clock.wall_ms()
        return index.read(lambda snapshot: find_closure(snapshot, settings, now_ms)) is not None

    def refusal(self) -> ServiceUnavailable | None:
        """Returns the error for clients, or None if the gate is open."""
        if not self.is_closed():
            return None
        if (error := self._settings.refusal()) is not None:
            return error
        if self._context.settings.other_regions:
            return ServiceUnavailable(_CATCHING_UP)
        closure = current_closure(self._context)
        is_detached = closure is not None and closure.reason != Reason.RESTORING
        return ServiceUnavailable(_DETACHED if is_detached else _RESTORING)

    def require_open(self) -> None:
        """Raises the `refusal`, if there is one."""
        if (error := self.refusal()) is not None:
            raise error

    def check_administrator(
        self, requester: Requester, access_key_id: str, *, needs_quorum: bool = True
    ) -> None:
        """Raises ServiceUnavailable unless authenticated credentials can be trusted now.

        Args:
            needs_quorum: False for the requests that a node serves from its last known state. A
                node without a quorum cannot verify a peer's report.
        """
        if not self.is_closed():
            return
        closure, session = current_closure(self._context), requester.session
        if closure is None and not needs_quorum:
            return
        # An older session may have been revoked in the changes that this region lacks.
        closed_ms = (closure and closure.closed_ms) or self._context.settings.started_at_ms
        if session is not None and session.origin and session.issued_ms >= closed_ms:
            access_key_id = session.origin.access_key_id
        users = self._context.settings.users
        if not any(user.is_root and user.access_key_id == access_key_id for user in users):
            self.require_open()


def gate_of(context: ServiceContext) -> ServingGate:
    """Returns the gate of a gateway process."""
    return context.singleton(ServingGate)
