"""Holds back a gateway's requests until its store has been upgraded (`rucket.upgrade`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import ServiceUnavailable
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

WAIT_S_MAX: Final = 10.0
_POLL_INTERVAL_S: Final = 0.02


class UpgradeGate:
    """The gate of one gateway. Get it with `ServiceContext.singleton`.

    Attributes:
        is_closed: set by the gateway process while it waits for the store.
    """

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self.is_closed = False

    async def wait(self, *, is_diagnostic: bool) -> None:
        """Waits until a request may proceed.

        Args:
            is_diagnostic: whether the request works without a quorum. Such a request proceeds on a
                node that has not joined a cluster, because an empty index has no old rows.

        Raises:
            MajorityLostError: the upgrade cannot be committed.
            ServiceUnavailable: the gate has not opened in time.
        """
        context = self._context
        if is_diagnostic and not context.index.read(applied_position)[0]:
            return
        if context.cluster is not None:
            await context.cluster.read_barrier()
        deadline_s = context.clock.monotonic_s() + WAIT_S_MAX
        while self.is_closed:
            if context.clock.monotonic_s() >= deadline_s:
                raise ServiceUnavailable(
                    "This node is waiting for its metadata to be upgraded. Please try again "
                    "later. If the error persists, see the node's log."
                )
            await context.tasks.sleep(_POLL_INTERVAL_S)
