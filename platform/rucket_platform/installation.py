"""Locates Rucket's installed programs, the user's cache, and a project's state."""

from __future__ import annotations

import os
import shutil
import sys
import sysconfig
from pathlib import Path

_PROJECT_FILES = ("Pulumi.yaml", "Pulumi.yml")


def scripts_directory() -> Path:
    """Return the directory that contains `rucket`, `rucketctl` and the provider executable."""
    python_directory = Path(sys.executable).parent
    user_scripts = Path(sysconfig.get_path("scripts", sysconfig.get_preferred_scheme("user")))
    candidates = (python_directory, Path(sysconfig.get_path("scripts")), user_scripts)
    return next(
        (candidate for candidate in candidates if (candidate / "rucket").exists()), python_directory
    )


def server_command() -> tuple[str, ...]:
    """Return the command that starts a local server: `RUCKET_SERVER`, or the installed `rucket`."""
    return (os.environ.get("RUCKET_SERVER") or str(scripts_directory() / "rucket"),)


def shell_name(program: Path) -> str:
    """Return the program's name if the program is on PATH, or else the path to the program."""
    found = shutil.which(program.name)
    if found is not None and Path(found).absolute() == program.absolute():
        return program.name
    cwd = Path.cwd()
    is_below = program.is_relative_to(cwd) and program.parent != cwd
    return str(program.relative_to(cwd) if is_below else program)


def user_cache() -> Path:
    """Return the per-user cache directory for downloads and builds, shared by all projects."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "rucket"


def project_file(directory: Path) -> Path | None:
    """Return the Pulumi project file in `directory`, if there is one."""
    return next((directory / name for name in _PROJECT_FILES if (directory / name).is_file()), None)


def enclosing_project(start: Path) -> Path | None:
    """Return the nearest directory at or above `start` that is a Pulumi project."""
    return next(
        (candidate for candidate in (start, *start.parents) if project_file(candidate)), None
    )


def is_checkout_project(project: Path) -> bool:
    """Return whether `project` is the `infra` directory of a Rucket checkout."""
    provider = project.parent / "platform" / "bin" / "pulumi-resource-rucket"
    return project.name == "infra" and provider.exists()


def default_state_directory(project: Path) -> Path:
    """Return the project's `.rucket` directory, which in a checkout is at the repository root."""
    return (project.parent if is_checkout_project(project) else project) / ".rucket"


def state_directory() -> Path:
    """Return where the running Pulumi program keeps local files, in one subdirectory per stack."""
    if override := os.environ.get("RUCKET_STATE_DIR"):
        return Path(override).absolute()
    return default_state_directory(enclosing_project(Path.cwd()) or Path.cwd())
