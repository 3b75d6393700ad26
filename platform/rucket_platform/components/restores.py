"""Keeps a replaced region empty, so that the operator can restore its backup."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import pulumi

from rucket_platform.provider.guards.restore_pause import (
    RESTORE_REGION,
    RestorePauseKind,
    restoring_region,
)
from rucket_platform.topology.backups import BACKUP

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.topology import Region, Topology


def check_restore(topology: Topology) -> None:
    """Refuse a request after which `up` would leave a region that cannot be restored."""
    name, names = restoring_region(), [region.name for region in topology.regions]
    if name and name not in names:
        raise pulumi.RunError(
            f"{RESTORE_REGION} is {name!r}, but must name one region. Choose from: "
            f"{', '.join(names)}",
        )
    if name and topology.replicate:
        raise pulumi.RunError(
            "A replicating region gets its data from the other regions, so unset "
            f"{RESTORE_REGION}. If all regions are lost, restore one region in a new stack without "
            "`replicate`, run `rucket geo serve --yes` there, and add the other regions "
            "afterwards.",
        )


def pause_for_restore(
    region: Region, directory: Path, image: str | None, opts: pulumi.ResourceOptions
) -> list[pulumi.Resource]:
    """Return the resources for which the region's contents must wait."""
    if region.name != restoring_region():
        return []
    words = ["rucket", "restore", str(region.settings.get(BACKUP, {}).get("target", "SOURCE"))]
    # On hosts and in containers, the command finds the settings itself.
    if image is None and region.nodes[0].host is None:
        words += ["-c", str(directory / region.nodes[0].name / "rucket.toml")]
    inputs = {"region": region.name, "restore_command": shlex.join(words)}
    return [pulumi.CustomResource(RestorePauseKind.token, f"{region.name}-restore", inputs, opts)]
