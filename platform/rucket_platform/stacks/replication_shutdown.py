"""Refuses an `up` that disables replication and replaces all regions at the same time.

Normally, `rucket_platform.provider.removal.replication_shutdown` checks whether replication can be
disabled, so that plain `pulumi` commands are covered too. However, the provider has no resource to
check if none of the existing regions remains. This module handles that case.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import yaml

from rucket_platform.errors import StackError
from rucket_platform.invocation import command
from rucket_platform.provider.removal.region_removal import LOST_REGIONS, lost_regions
from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.stacks.outputs import DeploymentOutputs


def unreplicated_regions(stack_file: Path) -> frozenset[str] | None:
    """Return the region names in a stack file, or None if the file enables replication.

    Also returns None for an invalid file, whose errors the engine reports later.
    """
    if not stack_file.exists():
        return None
    try:
        topology = yaml.safe_load(read_text(stack_file))["config"]["rucket:topology"]
        if topology.get("replicate"):
            return None
        return frozenset(str(region["name"]) for region in topology["regions"])
    except (yaml.YAMLError, AttributeError, KeyError, TypeError, ValueError):
        return None


def require_remaining_region(deployment: DeploymentOutputs, declared: frozenset[str]) -> None:
    """Require at least one of the replicating regions to remain in the stack.

    The check is skipped if the operator has accepted the loss of all regions' data.

    Args:
        deployment: The current deployment.
        declared: The region names in the new stack file, which has replication disabled.

    Raises:
        StackError: No region would remain. The message explains what to do.
    """
    names = [region.name for region in deployment.regions]
    if deployment.replicates and not declared & {*names} and {*names} - lost_regions():
        raise StackError(
            f"this change would lose the data in {', '.join(names)}, because all existing regions "
            "would be removed at once. Keep at least one existing region in the stack file, and "
            "run `up` with `replicate: true`. Remove that region after its data has been "
            "replicated to the new regions. To discard the data instead, run: "
            f"{LOST_REGIONS}={shlex.quote(' '.join(names))} {command('up')}"
        )
