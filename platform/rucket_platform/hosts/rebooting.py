"""Reboots a host, for example after a kernel update, while the rest of its region keeps serving."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import HostOff, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.substrates.rolling_restarts import wait_to_stop
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from rucket_platform.hosts.nodes import HostPlan

_REBOOT_TIMEOUT_S = 900.0


def reboot(plan: HostPlan) -> bool:
    """Reboot a node's host once `ok-to-stop` passes, and wait until the node is ready again.

    Returns:
        False if the host is off and was skipped.

    Raises:
        SubstrateError: The node cannot be stopped safely, or did not become ready again.
    """
    peers = HostNodes().peers(plan)
    refusal = f"host {plan.host.name} wasn't rebooted"
    try:
        with wait_to_stop(plan.node, peers, refusal):
            boot = call(plan.host, messages.REBOOT, messages.OwnerRequest(owner=plan.owner()))
            _wait_for_reboot(plan, boot["boot_id"])
    except HostOff:
        return False
    return True


def _wait_for_reboot(plan: HostPlan, boot_id: str) -> None:
    title = f"host {plan.host.name}"
    last_error = ""

    def has_rebooted() -> bool:
        nonlocal last_error
        try:
            found = call(plan.host, messages.FACTS, messages.FactsRequest(ports=[], data_dir="/"))
        except SubstrateError as error:  # A rebooting host can fail in any way.
            last_error = f" ({error})"
            return False
        last_error = ""
        return found["boot_id"] != boot_id

    def is_ready() -> bool:
        return HostNodes().observe(plan).observation.status is NodeStatus.RUNNING

    if not poll(has_rebooted, timeout_s=_REBOOT_TIMEOUT_S):
        raise SubstrateError(
            f"{title} did not finish rebooting within {_REBOOT_TIMEOUT_S:g} s{last_error}. Check "
            "the host's console. The remaining hosts were not rebooted."
        )
    if not poll(is_ready, timeout_s=plan.node.start_timeout_s):
        raise SubstrateError(
            f"{title} has rebooted, but node {plan.node.name} was not ready within "
            f"{plan.node.start_timeout_s:g} s. Check the node's log. The remaining hosts were not "
            "rebooted."
        )
