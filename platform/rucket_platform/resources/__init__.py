"""Files that ship with the package.

These are the systemd unit, the Helm chart, monitoring files, lock files and templates.

In a checkout, the entries of this directory are symbolic links to the originals. The wheel
contains the files themselves, so both layouts are read in the same way.
"""

from __future__ import annotations

import tomllib
from functools import cache
from importlib.resources import files
from pathlib import Path

_PROJECT = "project.toml"


def resource(name: str) -> Path:
    """Return the path of a packaged file or directory, such as `systemd/rucket.service`."""
    return _entry(name).resolve()


def package_directory() -> Path:
    """Return the directory that contains the modules of `rucket_platform`."""
    return Path(str(files("rucket_platform")))


@cache
def product_version() -> str:
    """Return Rucket's version, which is accurate even if the package metadata is outdated."""
    project = tomllib.loads(resource(_PROJECT).read_text(encoding="utf-8"))
    return str(project["project"]["version"])


def checkout() -> Path | None:
    """Return the repository that this code runs from, or None if it was installed from a wheel."""
    original = resource(_PROJECT)
    return original.parent if original.name == "pyproject.toml" else None


def _entry(name: str) -> Path:
    # Helm, Go and pip need real paths. Installers always unpack wheels, so these paths exist.
    return Path(str(files(__name__).joinpath(name)))
