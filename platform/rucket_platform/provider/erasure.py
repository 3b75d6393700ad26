"""Erases data only if the operator has consented in this run.

`data: delete` and `force_destroy` permit an erasure, but are never enough, because Pulumi deletes a
resource with the inputs of the last `up`. The consent is a variable, so it never comes from the
configuration or the state.
"""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING, Final

from rucket_platform.errors import ResourceRefused
from rucket_platform.invocation import command, confirmed_command
from rucket_platform.provider.host_properties import lost_hosts
from rucket_platform.substrates.disk_changes import DiskLayout
from rucket_platform.substrates.helm_releases import volume_policy, with_kept_volumes
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform.provider.properties import Properties

CONSENT: Final = "RUCKET_CONFIRM_ERASE"
"""The environment variable whose value `yes` lets one run erase data."""

_NODE: Final = "rucket:platform:Node"
_HOST_NODE: Final = "rucket:platform:HostNode"
_RELEASE: Final = "rucket:platform:HelmRelease"
_MONITORING: Final = "rucket:platform:Monitoring"

_logger = logging.getLogger(__name__)


def has_consent() -> bool:
    """Whether the operator has consented to erasing data in this run."""
    return os.environ.get(CONSENT) == "yes"


def consent_advice(name: str) -> str:
    """Explain how to give the consent to the command `up` or `down`."""
    return f"run `{confirmed_command(name)}`, or set {CONSENT}=yes for plain `pulumi`"


def missing_consent(erasures: Iterable[str]) -> ResourceRefused:
    """Return the error for an update that would take steps such as `erase node a`."""
    return ResourceRefused(
        f"This update would {', and '.join(erasures)}. No data was erased. To erase the data, "
        f"{consent_advice('up')}."
    )


def may_erase(state: Properties) -> bool:
    """Whether the state permits the deletion of a resource to erase data."""
    return state.get("data") == DataRemoval.DELETE or volume_policy(state.get("values")) == "Delete"


def stored_data(token: str, state: Properties) -> str | None:
    """Describe the data that a resource holds, or return None if it holds only secrets."""
    if token in (_NODE, _HOST_NODE):
        return f"the data of node {state['node']} in region {state['region']}"
    if token == _RELEASE:
        return f"the volumes of region {state['region']}"
    return "the stored metrics of Prometheus" if token == _MONITORING else None


def cloud_volumes_refusal(region: str, *, keeps_data: bool) -> ResourceRefused:
    """Return the error for a deletion after which a cloud would erase volumes that must stay.

    The volumes are resources of another provider, so only a failure keeps the engine from them.

    Args:
        keeps_data: Whether the reason is the stack file, as opposed to a missing consent.
    """
    erase = "set `data: delete` and " * keeps_data + consent_advice("down")
    return ResourceRefused(
        f"region {region} was deployed with `data: delete`, so its volumes would be erased along "
        "with its machines. No data was erased. To keep the data, set `data: keep`, run "
        f"`{command('up')}` with the region in the stack file, and then repeat this command. To "
        f"erase the data, {erase}."
    )


def has_cloud_volumes(token: str, state: Properties, *, is_in_cloud: bool = False) -> bool:
    """Whether a resource is a node on a machine that the same program creates."""
    return token == _HOST_NODE and (is_in_cloud or state.get("instance_id") is not None)


def permitted_state(token: str, state: Properties, declared: str | None) -> Properties:
    """Return the state with which a resource may be deleted.

    Args:
        declared: The value of `data` that this run declares, or None in a destroy.

    Raises:
        ResourceRefused: An update lacks the consent, or a cloud's volumes cannot be kept.
    """
    keeps_data = declared == DataRemoval.KEEP
    if not may_erase(state) or (has_consent() and not keeps_data):
        return state
    data = stored_data(token, state)
    if data is not None and declared == DataRemoval.DELETE:
        raise missing_consent([f"erase {data}"])
    if has_cloud_volumes(token, state):
        raise cloud_volumes_refusal(state["region"], keeps_data=keeps_data)
    if data is not None and not keeps_data:
        _logger.warning(
            "Kept %s. To erase it, deploy the stack again, and %s.", data, consent_advice("down")
        )
    if token == _RELEASE:
        return {**state, "values": with_kept_volumes(state["values"])}
    return {**state, "data": DataRemoval.KEEP.value}


def erased_data(token: str, state: Properties) -> str | None:
    """Describe the data that the deletion of a resource has erased, if there was any.

    A local node reports its directories itself (`NodeFiles.clean_up`), because it may keep some.
    The same applies to the volumes of a Helm release (`ReleaseVolumes`).
    """
    if not may_erase(state) or state.get("status") == NodeStatus.ABSENT:
        return None
    if token == _HOST_NODE and (host := state["hosts"][state["node"]]["name"]) not in lost_hosts():
        layout = DiskLayout.from_settings(state["data_dir"], state.get("sections") or {})
        return f"the data of node {state['node']} in {', '.join(layout.directories)} on host {host}"
    return stored_data(token, state) if token == _MONITORING else None
