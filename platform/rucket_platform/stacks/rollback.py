"""Finds the release that a rollback returns to.

The release is read from the resource state, because a failed upgrade does not update the outputs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import yaml

from rucket_platform.components.kubernetes_region import IMAGE
from rucket_platform.hosts.release import RELEASE
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path


def has_rollback(resources: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether the stack supports rollback. Only host and Kubernetes stacks do."""
    return any(entry["type"] in {HostCheckKind.token, HelmReleaseKind.token} for entry in resources)


def rollback_variables(resources: Sequence[Mapping[str, Any]], stack_file: Path) -> dict[str, str]:
    """Return the environment variables that make `up` deploy the previous release or image."""
    checks, releases = (
        [entry["outputs"] for entry in resources if entry["type"] == kind.token]
        for kind in (HostCheckKind, HelmReleaseKind)
    )
    declared = _declared_image(stack_file)
    # A region whose upgrade failed or never started still has the previous image as `image`.
    images = [entry.get(key) for key in ("image", "previous_image") for entry in releases]
    found = {
        RELEASE: checks[0].get("previous_release") if checks else None,
        IMAGE: next((image for image in images if image not in {None, declared}), None),
    }
    return {variable: str(value) for variable, value in found.items() if value is not None}


def _declared_image(stack_file: Path) -> str | None:
    """Return the stack file's image, or None if it is missing or the file is invalid."""
    if not stack_file.exists():
        return None
    try:
        return str(yaml.safe_load(read_text(stack_file))["config"]["rucket:topology"]["image"])
    except yaml.YAMLError, KeyError, TypeError:
        return None
