"""Builds Toxiproxy from its Go module (`platform/tools/toxiproxy`) and caches the binary."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.tools.go_build import TOXIPROXY, build_module
from rucket_platform.tools.pinned import cache_directory, release_platform

if TYPE_CHECKING:
    from rucket_platform.tools.progress import Progress


def ensure_toxiproxy(progress: Progress) -> Path:
    """Return the Toxiproxy server executable, building it first if necessary.

    Raises:
        ToolError: Go is missing, or the build failed.
    """
    name = f"{TOXIPROXY.executable}-{TOXIPROXY.version}-{release_platform()}"
    cached = cache_directory() / name
    if os.access(cached, os.X_OK):
        return cached
    cached.parent.mkdir(parents=True, exist_ok=True)
    title = f"building toxiproxy {TOXIPROXY.version} from its Go module (first run only)"
    with (
        tempfile.TemporaryDirectory(dir=cached.parent, prefix="installing-") as staging,
        progress.step(title, typical_duration="under a minute") as show,
    ):
        build_module(TOXIPROXY, Path(staging), show)
        (Path(staging) / TOXIPROXY.executable).replace(cached)
    return cached
