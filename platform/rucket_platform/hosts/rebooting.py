"""Reboots hosts, as a new kernel needs it, while the other nodes of their region go on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import SubstrateError, WaitTimeout
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.wait import wait_until

if TYPE_CHECKING:
    from rucket_platform.hosts.nodes import HostPlan

_HEALTH_PATIENCE_S = 10.0
_BACK_TIMEOUT_S = 900.0


def reboot(plan: HostPlan) -> None:
    """Reboot the host of a node; return once the node is ready again.

    Raises:
        SubstrateError: Another node of the region isn't ready, so that the host was left alone; or
            this one isn't afterwards.
    """
    title = f"host {plan.host.name}"
    others = [name for name in plan.hosts if name != plan.node.name]

    def unwell() -> list[str]:
        return [name for name in others if not _is_ready(plan, name)]

    try:
        wait_until(lambda: not unwell(), timeout_s=_HEALTH_PATIENCE_S, what="the other nodes")
    except WaitTimeout:
        raise SubstrateError(
            f"{title} wasn't rebooted: {', '.join(unwell())} isn't ready; mend that, and try again"
        ) from None
    boot_id = call(plan.host, messages.REBOOT, messages.OwnerRequest(owner=plan.owner()))["boot_id"]
    trouble = ""

    def is_back() -> bool:
        nonlocal trouble
        try:
            found = call(plan.host, messages.FACTS, messages.FactsRequest(ports=[], data_dir="/"))
        except SubstrateError as error:  # one that goes down, or comes up, may fail in any way
            trouble = f" ({error})"
            return False
        trouble = ""
        return found["boot_id"] != boot_id

    def is_ready() -> bool:
        return HostNodes().observe(plan).seen.status is NodeStatus.RUNNING

    try:
        wait_until(is_back, timeout_s=_BACK_TIMEOUT_S, what=f"{title} to be back")
        wait_until(is_ready, timeout_s=plan.node.start_timeout_s, what=f"its node {plan.node.name}")
    except WaitTimeout as error:
        raise SubstrateError(
            f"after the reboot of {title}: {error}{trouble}; none was rebooted after it"
        ) from error


def _is_ready(plan: HostPlan, node: str) -> bool:
    try:
        return call(
            plan.hosts[node], messages.SETTINGS, messages.OwnerRequest(owner=plan.owner(node))
        )["is_ready"]
    except SubstrateError:
        return False
