"""Builds Toxiproxy from its Go module (`platform/tools/toxiproxy`) and caches the binary."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.tools.go_build import TOXIPROXY, ensure_module

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.tools.progress import Progress


def ensure_toxiproxy(progress: Progress) -> Path:
    """Return the Toxiproxy server executable, building it first if necessary.

    Raises:
        ToolError: Go is missing, or the build failed.
    """
    return ensure_module(TOXIPROXY, progress, typical_duration="under a minute")
