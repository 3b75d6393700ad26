"""Reads what a stack file permits `rucketctl down` to erase.

A destroy does not run the program, so the engine knows only the values of the last `up`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import yaml

from rucket_platform.errors import StackError
from rucket_platform.invocation import command
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.erasure import (
    cloud_volumes_refusal,
    has_cloud_volumes,
    may_erase,
    stored_data,
)
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.substrates.helm_releases import volume_policy
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from pathlib import Path

# Every `up` reads the policy, and the parser in Python is slow for a long file.
_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


@dataclass(frozen=True, slots=True)
class DataPolicy:
    """The data that a stack file protects. The default leaves the decision to the state.

    Attributes:
        keeps_data: Whether the file lacks `data: delete`.
        has_cloud_volumes: Whether the stack also owns the disks of its hosts.
        kept_releases: The Kubernetes regions whose chart values retain the volumes, even with
            `data: delete`.
    """

    keeps_data: bool = False
    has_cloud_volumes: bool = False
    kept_releases: frozenset[str] = frozenset()


def read_data_policy(stack_file: Path) -> DataPolicy:
    """Read the policy from a stack file, which may be invalid in other respects.

    A program that declares its topology in code has no `rucket:topology`, and an encrypted topology
    cannot be read.

    Raises:
        StackError: The file is too damaged to show whether data may be erased.
    """
    if not stack_file.exists():
        return DataPolicy()
    try:
        config = (yaml.load(read_text(stack_file), _LOADER) or {}).get("config") or {}
        topology, is_on_aws = config.get("rucket:topology"), "rucket:aws" in config
        if isinstance(topology, str):  # `pulumi config set` stores JSON as a string.
            topology = yaml.safe_load(topology)
        if topology is None or "secure" in topology:
            return DataPolicy(has_cloud_volumes=is_on_aws)
        keeps_data = topology.get("data") != DataRemoval.DELETE
        return DataPolicy(keeps_data, is_on_aws, _kept_releases(topology))
    except (yaml.YAMLError, AttributeError, KeyError, TypeError) as error:
        raise StackError(
            f"`rucket:topology` in {stack_file.name} is invalid, so Rucket cannot check whether "
            "data may be erased. No data was erased. Correct the file, and repeat the command. "
            f"`{command('preview')}` shows the invalid field."
        ) from error


def erasures(resources: Sequence[Mapping[str, Any]]) -> list[str]:
    """Describe what a destroy with consent would erase, according to the state."""
    found = (stored_data(token, state) for token, state in _erasable(resources))
    return [f"erase {data}" for data in found if data is not None]


def forbids_erasure(resources: Sequence[Mapping[str, Any]], policy: DataPolicy) -> bool:
    """Whether the stack file keeps data that the state would let a destroy erase."""
    return policy.keeps_data or any(
        "values" in state and state["region"] in policy.kept_releases
        for _, state in _erasable(resources)
    )


def check_cloud_volumes(resources: Sequence[Mapping[str, Any]], policy: DataPolicy) -> None:
    """Refuse a destroy without consent that could not keep volumes, before it removes anything."""
    for token, state in _erasable(resources):
        if has_cloud_volumes(token, state, is_in_cloud=policy.has_cloud_volumes):
            raise cloud_volumes_refusal(state["region"], keeps_data=policy.keeps_data)


def _erasable(resources: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, dict[str, Any]]]:
    for resource in (each for each in resources if each["type"].startswith("rucket:")):
        if may_erase(state := plaintext(resource.get("outputs") or {})):
            yield resource["type"], state


def _kept_releases(topology: Any) -> frozenset[str]:
    return frozenset(
        str(region.get("name"))
        for region in topology.get("regions") or ()
        if volume_policy((region.get("kubernetes") or {}).get("values")) == "Retain"
    )
