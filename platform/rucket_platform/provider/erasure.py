"""Erases data only if both the Pulumi state and the stack file permit it.

Pulumi deletes a resource with the inputs of the last `up`. The operator may have changed the stack
file to `data: keep` since then. Every deletion therefore
passes through `permitted_state`, which withdraws the permissions that the file no longer gives.

Kubernetes and AWS delete volumes according to a policy that only `up` changes. A deletion there is
refused until the state and the stack file agree.

A program can also declare the topology in code, and the state then decides alone. The inputs record
whether the last `up` had a stack file, so that a lost file is not mistaken for such a program.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

import yaml

from rucket_platform.errors import ResourceRefused
from rucket_platform.invocation import command
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.host_properties import lost_hosts
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.services.monitoring import MonitoringKind
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.substrates.disk_changes import DiskLayout
from rucket_platform.substrates.helm_releases import volume_policy
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.provider.properties import Properties

IN_STACK_FILE: Final = "in_stack_file"
"""The input that the provider adds if the stack file declared the topology at the last `up`."""
ERASING_INPUTS: Final = frozenset({"data", "values", "force_destroy"})
"""The inputs that can permit a deletion to erase data."""


@dataclass(frozen=True, slots=True)
class Consent:
    """The data that a stack file protects. The default leaves the decision to the state.

    Attributes:
        keeps_data: Whether the file lacks `data: delete`.
        has_cloud_volumes: Whether the stack also owns the disks of its hosts.
        kept_releases: The Kubernetes regions whose chart values retain the volumes, even with
            `data: delete`.
        has_topology: Whether the file has a readable `rucket:topology`.
    """

    keeps_data: bool = False
    has_cloud_volumes: bool = False
    kept_releases: frozenset[str] = frozenset()
    has_topology: bool = False


def read_consent(stack_file: Path | None) -> Consent:
    """Read the consent from a stack file, which may be invalid in other respects.

    A program that declares its topology in code has no `rucket:topology`. An encrypted topology
    cannot be read. The state decides alone in both cases.

    Raises:
        ResourceRefused: The file is too damaged to show whether data may be erased.
    """
    if stack_file is None or not stack_file.exists():
        return Consent()
    try:
        config = (yaml.safe_load(read_text(stack_file)) or {}).get("config") or {}
        topology = config.get("rucket:topology")
        if isinstance(topology, str):  # `pulumi config set` stores JSON as a string.
            topology = yaml.safe_load(topology)
        if topology is None or "secure" in topology:
            return Consent()
        return Consent(
            keeps_data=topology.get("data") != DataRemoval.DELETE,
            has_cloud_volumes="rucket:aws" in config,
            kept_releases=_kept_releases(topology),
            has_topology=True,
        )
    except (yaml.YAMLError, AttributeError, KeyError, TypeError) as error:
        raise ResourceRefused(
            f"`rucket:topology` in {stack_file.name} is invalid, so Rucket cannot check whether "
            "data may be erased. No data was erased. Correct the file, and repeat the command. "
            f"`{command('preview')}` shows the invalid field."
        ) from error


def declares_topology(stack_file: Path | None) -> bool:
    """Whether a stack file has a topology from which the consent can be read."""
    try:
        return read_consent(stack_file).has_topology
    except ResourceRefused:
        return False


def require_stack_file(values: Properties, consent: Consent) -> None:
    """Refuse to erase data if the stack file that declared a resource has lost its topology.

    Raises:
        ResourceRefused: The stack file is missing, or no longer has a readable topology.
    """
    if values.get(IN_STACK_FILE) and may_erase(values) and not consent.has_topology:
        raise ResourceRefused(
            "the stack was deployed from a stack file, but that file is missing or has no readable "
            "`rucket:topology`, so Rucket cannot check whether data may be erased. No data was "
            "erased. Restore the file, and repeat the command. If your program now declares the "
            f"topology in another way, run `{command('up')}` first."
        )


def _kept_releases(topology: Any) -> frozenset[str]:
    return frozenset(
        str(region.get("name"))
        for region in topology.get("regions") or ()
        if volume_policy((region.get("kubernetes") or {}).get("values")) == "Retain"
    )


def may_erase(state: Properties) -> bool:
    """Whether the state permits the deletion of a resource to erase data."""
    return (
        state.get("data") == DataRemoval.DELETE
        or volume_policy(state.get("values")) == "Delete"
        or bool(state.get("force_destroy"))
    )


def permitted_state(token: str, state: Properties, consent: Consent) -> Properties:
    """Return the state with which a resource may be deleted.

    Raises:
        ResourceRefused: The deletion would erase volumes that the stack file protects.
    """
    if token == BucketKind.token:
        return state
    is_retained = token == HelmReleaseKind.token and state.get("region") in consent.kept_releases
    if not (consent.keeps_data or is_retained) or not may_erase(state):
        return state
    if token == HelmReleaseKind.token or (
        token == HostNodeKind.token and consent.has_cloud_volumes
    ):
        is_release = token == HelmReleaseKind.token
        raise ResourceRefused(
            f"the stack file keeps the data, but region {state['region']} was deployed with `data: "
            "delete`, so its volumes would be erased. No data was erased. To keep the data, "
            + ("remove any chart value `persistence.whenDeleted: Delete`, " if is_release else "")
            + f"run `{command('up')}` with the region in the stack file, and then repeat this "
            "command. To erase the data, set `data: delete`"
            + (" and remove `persistence.whenDeleted` from the region." if is_retained else ".")
        )
    return {**state, "data": DataRemoval.KEEP.value}


def erased_data(token: str, state: Properties) -> str | None:
    """Describe the data that the deletion of a resource has erased, if there was any.

    A local node reports its directories itself (`NodeFiles.clean_up`), because it may keep some.
    The same applies to the volumes of a Helm release (`ReleaseVolumes`).
    """
    if not may_erase(state) or state.get("status") == NodeStatus.ABSENT:
        return None
    match token:
        case HostNodeKind.token if (
            host := state["hosts"][state["node"]]["name"]
        ) not in lost_hosts():
            layout = DiskLayout.from_settings(state["data_dir"], state.get("sections") or {})
            directories = ", ".join(layout.directories)
            return f"the data of node {state['node']} in {directories} on host {host}"
        case MonitoringKind.token:
            return "the stored metrics of Prometheus"
        case BucketKind.token:
            return f"all objects in bucket {state['bucket']}"
        case _:
            return None
