"""Shows where a stack's endpoint sends its clients, and pins it to a region."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import StackError
from rucket_platform.invocation import command

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.clients.front_control import PinRequest, Routing
    from rucket_platform.provider.services.endpoint import LoadBalancers
    from rucket_platform.stacks.status import EndpointView


def endpoint_lines(stack: str, endpoints: Sequence[EndpointView]) -> Iterator[str]:
    """Describe each load balancer for the status."""
    for endpoint in endpoints:
        yield f"\nendpoint {endpoint.url} {endpoint.status.value}"
        if (routing := endpoint.routing) is not None:
            pin = f" (pinned to {routing.pinned})" if routing.pinned else ""
            yield f"  clients use region {routing.active}{pin}"
            if routing.waiting:
                yield f"  waiting to move them: {routing.waiting}"
    if len({it.routing.active for it in endpoints if it.routing is not None}) > 1:
        pin_command = command("pin", stack, region="NAME")
        yield (
            "\nThe load balancers use different regions, so a client that uses several of them can "
            f"miss its own writes. To choose one region, run `{pin_command}`."
        )


def pin_endpoints(
    stack: str,
    endpoints: Sequence[EndpointView],
    load_balancers: LoadBalancers,
    request: PinRequest,
) -> Iterator[str]:
    """Send a request to each load balancer in turn, and describe each result.

    Raises:
        StackError: A load balancer has not carried out the request.
    """
    _require_possible(stack, endpoints, request.region)
    silent = [endpoint for endpoint in endpoints if endpoint.routing is None]
    for endpoint in (endpoint for endpoint in endpoints if endpoint.routing is not None):
        answer = load_balancers.routing(endpoint.plan, request)
        if answer is None:
            raise StackError(
                f"endpoint {endpoint.url} did not answer the request. Run "
                f"`{command('status', stack)}` to see which region its clients use."
            )
        if answer.refusal:
            raise StackError(
                f"endpoint {endpoint.url} was not pinned to region {request.region}: "
                f"{answer.refusal}. Its clients still use region {answer.active}. Check "
                f"`{command('status', stack)}` and try again. --interrupt ends running requests, "
                "and --force also accepts missing writes."
            )
        yield _describe(endpoint.url, answer, request)
    if silent:
        # The other load balancers have obeyed, because an outage is a reason to move clients.
        names = ", ".join(f"{it.url} ({it.status.value})" for it in silent)
        raise StackError(
            f"these endpoints were not changed, because they do not report their region: {names}. "
            f"Run `{command('up', stack)}` to start or upgrade them, and repeat this command."
        )


def _require_possible(stack: str, endpoints: Sequence[EndpointView], region: str) -> None:
    if not endpoints:
        raise StackError(
            f"stack {stack} has no endpoint that could move clients. Declare `endpoint` and run "
            f"`{command('up', stack)}`. On Kubernetes and AWS, move the clients with your own load "
            "balancer. See docs/guides/proxies.md."
        )
    names = [entry.partition("=")[0] for entry in endpoints[0].plan.regions]
    if region and region not in names:
        raise StackError(f"the endpoint has no region {region}. Choose from: {', '.join(names)}")


def _describe(url: str, answer: Routing, request: PinRequest) -> str:
    if not request.region:
        return f"endpoint {url} is not pinned. Its clients use region {answer.active} for now."
    text = f"endpoint {url} is pinned to region {answer.pinned}."
    if answer.pause_s is None:
        return f"{text} Its clients were already there."
    writes = (
        "Their writes were not checked"
        if request.is_forced
        else "The region has all of their writes"
    )
    text += f" Clients paused for {answer.pause_s:.1f} s. {writes}."
    count = answer.interrupted_count
    return f"{text} Interrupted requests: {count}." if count else text
