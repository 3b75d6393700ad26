"""The pinned tool versions and their cache locations."""

from __future__ import annotations

import os
import platform
from dataclasses import dataclass
from pathlib import Path

from rucket_platform.installation import user_cache

PULUMI_VERSION = "3.259.0"
"""The version that is installed if PATH has no compatible Pulumi."""
OLDEST_PULUMI = (3, 200)
"""The oldest Pulumi version that is accepted from PATH."""
# The newest language host that the Go proxy serves. Official releases include their own.
LANGUAGE_HOST_VERSION = "3.75.0"

EXECUTABLES = ("pulumi", "pulumi-language-python", "pulumi-language-python-exec")

_MACHINES = {"x86_64": "x64", "amd64": "x64", "aarch64": "arm64", "arm64": "arm64"}


@dataclass(frozen=True, slots=True)
class ToolSet:
    """Tools that are ready to use.

    Attributes:
        directory: The directory that contains `pulumi` and should be added to PATH.
        source: A human-readable description of where the tools came from.
    """

    directory: Path
    source: str

    @property
    def pulumi(self) -> Path:
        """The path of the `pulumi` executable."""
        return self.directory / "pulumi"


def cache_directory() -> Path:
    """Return the tool cache shared by all of this user's projects."""
    override = os.environ.get("RUCKET_TOOLS_DIR")
    if override:
        return Path(override).absolute()
    return user_cache() / "tools"


def release_platform() -> str:
    """Return this machine's platform name in official releases, such as `linux-x64`."""
    machine = platform.machine().lower()
    return f"{platform.system().lower()}-{_MACHINES.get(machine, machine)}"


def toolset_name() -> str:
    """Return the cache directory name, which is versioned so that releases never mix."""
    return f"pulumi-{PULUMI_VERSION}-{release_platform()}"


def is_complete(directory: Path) -> bool:
    """Return whether `directory` contains all the tools as executable files."""
    return all(os.access(directory / name, os.X_OK) for name in EXECUTABLES)
