"""Keeps clients away from a machine's node that serves them worse than another node would.

A cluster leaves this to the readiness checks of a load balancer. A machine has none, so each
gateway checks its own node, and leaves the shared port while another node can do more. If no node
can serve, all gateways keep listening, so that clients get an error that explains the cause.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.daemon.sharing.machine_board import Readiness, Service
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger
from rucket.ports.tasks import next_poll
from rucket.runtime.running_time import RUNNING_TIME
from rucket.service.health.health_checks import HealthChecks
from rucket.service.health.minority_reads import may_read_without_majority

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.daemon.sharing.machine_board import MachineBoard
    from rucket.net.http.server import HttpServer
    from rucket.service.context import GatewayContext

CHECK_INTERVAL_S: Final = 1.0
SILENT_S: Final = 15.0
"""A gateway that has not finished a check for this long is frozen."""

_CHECK_S_MAX: Final = 10.0
_FRESH_S: Final = 5.0
_IDLE_SLACK_S: Final = 3.0

_log = get_logger(__name__)


def is_outdone(service: Service, rivals: Iterable[Readiness], now_s: float) -> bool:
    """Returns whether another node is listening and can do more for a client."""
    return any(
        each.is_listening and each.service > service and now_s - each.checked_s < _FRESH_S
        for each in rivals
    )


async def share_port(
    context: GatewayContext, server: HttpServer, board: MachineBoard, gateway: tuple[str, str]
) -> NoReturn:
    """Publishes this gateway's readiness, and listens only while no other node is better."""
    health, service, was_outdone = HealthChecks(context), Service.NOTHING, False
    while True:
        previous, service = service, Service.NOTHING
        started_s = context.clock.monotonic_s()
        with suppress(OperatingError, TimeoutError):
            service = await context.tasks.within(_CHECK_S_MAX, _check(context, health, previous))
        now_s = context.clock.monotonic_s()
        if RUNNING_TIME.elapsed_s(started_s) < (now_s - started_s) / 2 and now_s - started_s > 1:
            service = max(service, previous)  # All nodes share the CPU that this process lacked.
        is_worse = is_outdone(service, board.rivals_of(gateway), now_s)
        # A single late check is no reason to close the connections of clients.
        if is_worse and was_outdone:
            if server.is_listening:
                _log.warning("leaving the clients to the other nodes", serves=service.name.lower())
            server.withdraw()
        elif not (is_worse or server.is_listening):
            _log.info("accepting clients again")
            server.rejoin()
        was_outdone = is_worse
        if service is Service.EVERYTHING:  # This needs a majority.
            board.positions.record_barrier(gateway[0])
        board.readiness[gateway].write(Readiness(service, server.is_listening, now_s, os.getpid()))
        await next_poll(context.tasks, CHECK_INTERVAL_S, _IDLE_SLACK_S)


async def _check(context: GatewayContext, health: HealthChecks, previous: Service) -> Service:
    # The loss of the quorum counts as activity, but another program fills a disk unnoticed.
    is_known = previous is not Service.NOTHING and context.tasks.is_dormant()
    if not (is_known or await health.is_node_ready()):
        is_readable = may_read_without_majority(context) and await health.can_read()
        return Service.READS if is_readable else Service.NOTHING
    has_space = context.has_free_space
    is_full = has_space is not None and not await context.tasks.run_blocking(has_space)
    return Service.READS if is_full else Service.EVERYTHING
