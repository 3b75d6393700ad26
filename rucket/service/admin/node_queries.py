"""Requests monitoring data from several nodes at once, within a fixed time."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceError, InvalidRequest
from rucket.model.stack_names import NO_STACK
from rucket.observe.problems.steps import Deployment
from rucket.ports.tasks import for_each_concurrently

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.monitoring import Monitoring
    from rucket.service.context import GatewayContext, ServiceContext


WAIT_S_MAX: Final = 5.0
QUERIES_MAX: Final = 4
"""The limit on concurrent queries.

Client requests use the same threads, so unresponsive nodes must not occupy all of them.
"""


def monitoring_of(context: GatewayContext) -> Monitoring:
    """Returns the gateway's `Monitoring` interface.

    Raises:
        InvalidRequest: The gateway was built without monitoring.
    """
    if context.monitoring is None:
        raise InvalidRequest("This server does not record monitoring data.")
    return context.monitoring


def deployment_of(context: GatewayContext) -> Deployment:
    """Returns how this region is deployed, which decides the form of its commands."""
    settings = context.settings
    return Deployment(
        settings.region,
        NO_STACK if context.monitoring is None else context.monitoring.names,
        is_cluster=context.cluster is not None,
        is_machine=context.machine is not None,
        has_regions=bool(settings.other_regions),
    )


async def query_nodes[T](
    context: ServiceContext, nodes: Sequence[str], query: Callable[[str], T]
) -> dict[str, T]:
    """Runs a blocking query for each node, and omits the nodes that do not respond in time."""
    tasks, responses = context.tasks, {}
    deadline_s = context.clock.monotonic_s() + WAIT_S_MAX

    async def request(node: str) -> None:
        remaining_s = deadline_s - context.clock.monotonic_s()
        if remaining_s > 0:
            with suppress(DeviceError, TimeoutError):
                responses[node] = await tasks.within(remaining_s, tasks.run_blocking(query, node))

    await for_each_concurrently(tasks, nodes, request, QUERIES_MAX)
    return responses
