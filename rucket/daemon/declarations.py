"""Shares the ``[declare]`` settings and their status between the server's processes.

The supervisor reads the declarations before it forks. The maintenance process applies them and
sets a flag in shared memory, which the gateways report as part of their readiness. A process that
is restarted later finds the flag set, so the declarations are applied once per server start.
"""

from __future__ import annotations

import asyncio
import mmap
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.observe.metrics.declaration_metrics import DeclarationMetrics
from rucket.service.declarations.access.deciding import has_declared_access
from rucket.service.declarations.access.watching import watch_access
from rucket.service.declarations.acl_warnings import warn_about_enabled_acls
from rucket.service.declarations.plan import Declarations
from rucket.service.declarations.startup import apply_at_startup

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.config.settings import Settings
    from rucket.daemon.children.child import StopSignal
    from rucket.net.regions.region_client import RegionClient
    from rucket.service.context import ServiceContext

_PENDING, _DEFERRED, _APPLIED = range(3)
_POLL_INTERVAL_S: Final = 0.02
_RETRY_INTERVAL_S: Final = 0.5
_LISTEN_DELAY_S_MAX: Final = 30.0


class StartupDeclarations:
    """The server's ``[declare]`` settings, and whether they have been applied.

    There is nothing to apply until `prepare` is called.
    """

    def __init__(self) -> None:
        self._declarations = Declarations()
        self._state: mmap.mmap | bytearray = bytearray([_APPLIED])

    @property
    def declarations(self) -> Declarations:
        """The declarations that the server was started with."""
        return self._declarations

    def prepare(self, declarations: Declarations) -> None:
        """Sets the declarations. The supervisor calls this before it forks."""
        self._declarations = declarations
        self._state = mmap.mmap(-1, 1)
        self._state[0] = _PENDING

    def allows_readiness(self, settings: Settings, context: ServiceContext) -> bool:
        """Returns True once the declarations have been either applied or deferred.

        They are deferred if they must wait for an upgrade or for another region.
        """
        try:
            return self._state[0] != _PENDING or not self._has_work(settings, context)
        except OperatingError:
            return False

    def _has_work(self, settings: Settings, context: ServiceContext) -> bool:
        """Empty settings must still remove the access that this node has declared before."""
        node = _node_name(settings)
        return not self._declarations.is_empty or context.index.read(
            lambda snapshot: has_declared_access(context.settings, snapshot, node)
        )

    async def apply(
        self,
        settings: Settings,
        context: ServiceContext,
        connect_regions: Callable[[], Mapping[str, RegionClient]],
    ) -> None:
        """Applies the declarations once per server start, and then reports what is not in force."""
        declarations, node = self._declarations, _node_name(settings)
        metrics = DeclarationMetrics()
        await warn_about_enabled_acls(context, declarations)
        if not await self._is_needed(settings, context):
            self._state[0] = _APPLIED
            return

        async def watch() -> None:
            while self._state[0] == _PENDING:
                await context.tasks.sleep(_POLL_INTERVAL_S)
            await watch_access(context, declarations, node, metrics.report)

        await asyncio.gather(self._apply_once(context, connect_regions, node), watch())

    async def _is_needed(self, settings: Settings, context: ServiceContext) -> bool:
        while True:
            try:
                return self._has_work(settings, context)
            except OperatingError:  # The metadata database is not available yet.
                await context.tasks.sleep(_RETRY_INTERVAL_S)

    async def _apply_once(
        self,
        context: ServiceContext,
        connect_regions: Callable[[], Mapping[str, RegionClient]],
        node: str,
    ) -> None:
        if self._state[0] == _APPLIED:
            return

        def release() -> None:
            self._state[0] = _DEFERRED

        with ExitStack() as stack:
            regions = [stack.enter_context(closing(each)) for each in connect_regions().values()]
            await apply_at_startup(context, self._declarations, regions, release, node)
        self._state[0] = _APPLIED

    async def delay_listening(
        self, settings: Settings, context: ServiceContext, stop: StopSignal
    ) -> None:
        """On a standalone server, delays listening until the declarations are applied.

        Most Compose files wait for liveness or for an open port, and not for readiness. A server
        with peers on other machines does not wait, because the declarations may need those peers.
        """
        if (settings.cluster.is_enabled and not settings.is_one_machine) or settings.geo.is_enabled:
            return
        deadline_s = context.clock.monotonic_s() + _LISTEN_DELAY_S_MAX
        while not (self.allows_readiness(settings, context) or stop.is_set()):
            if context.clock.monotonic_s() >= deadline_s:
                return
            await context.tasks.sleep(_POLL_INTERVAL_S)


def _node_name(settings: Settings) -> str:
    return settings.cluster.node_id if settings.cluster.is_enabled else ""


DECLARATIONS: Final = StartupDeclarations()
"""Forked processes inherit this object from the supervisor."""
