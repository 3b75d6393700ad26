"""Recognizes a local region whose first start has failed, so that it has no data to protect."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.substrates import site_files

if TYPE_CHECKING:
    from pathlib import Path


def has_failed_first_start(region: Path) -> bool:
    """Whether the region's directory has nodes, and their claims prove that none stored data.

    An empty data directory alone proves nothing, because its disk may not be mounted.
    """
    try:
        nodes = [entry for entry in region.iterdir() if entry.is_dir()]
        findings = [site_files.inspect(str(node), None) for node in nodes]
    except OSError:
        return False
    return bool(findings) and all(
        found["claims"]
        and not found["has_data"]
        and not any(
            claim["expects_data"] or claim["status"] == "deployed" for claim in found["claims"]
        )
        for found in findings
    )
