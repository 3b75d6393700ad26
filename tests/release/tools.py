"""Installs the pinned tools of a release, and prints their directories for PATH.

Other versions of these tools on PATH are ignored.
"""

import os
import shutil
import sys
from pathlib import Path

from rich.console import Console

from rucket_platform.errors import PlatformError, ToolError
from rucket_platform.tools.helm import ensure_pinned_helm
from rucket_platform.tools.install import ensure_pinned_tools
from rucket_platform.tools.progress import Progress
from tests.kubernetes.local import ensure_conda_programs, lacks

_SYFT_VERSION = "1.44.0"


def tool_directories(progress: Progress) -> list[Path]:
    missing = [lacks(), *(name for name in ("micromamba", "skopeo") if not shutil.which(name))]
    if any(missing):
        raise ToolError(
            f"the release rehearsal needs {', '.join(filter(None, missing))}. Run it as root, with "
            "micromamba on PATH. `.ci/packages release` installs the Debian packages."
        )
    return [
        ensure_pinned_helm(progress).parent,
        ensure_pinned_tools(progress).directory,
        ensure_conda_programs("Syft", _SYFT_VERSION, [f"syft={_SYFT_VERSION}"], progress),
    ]


if __name__ == "__main__":
    try:
        print(*tool_directories(Progress(Console(stderr=True))), sep=os.pathsep)
    except PlatformError as error:
        sys.exit(f"error: {error}")
