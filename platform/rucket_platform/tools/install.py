"""Finds or installs Pulumi.

The sources are tried in this order: PATH, the cache, the official release and a Go build.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import ToolError
from rucket_platform.tools.dynamic_resources import support_dynamic_resources
from rucket_platform.tools.go_build import YAML_HOST, build_from_modules, ensure_module
from rucket_platform.tools.pinned import (
    OLDEST_PULUMI,
    PULUMI_VERSION,
    ToolSet,
    cache_directory,
    is_complete,
    toolset_name,
)
from rucket_platform.tools.release import RELEASES_URL, download_release

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.tools.progress import Progress

_VERSION_TIMEOUT_S = 20.0


def ensure_tools(progress: Progress, *, releases_url: str = RELEASES_URL) -> ToolSet:
    """Return the tools, installing them first if necessary.

    Concurrent calls are safe: a single process installs the tools while the rest wait.

    Raises:
        ToolError: The tools are unavailable. The message explains what to install.
    """
    return installed_tools(progress) or ensure_pinned_tools(progress, releases_url=releases_url)


def ensure_pinned_tools(progress: Progress, *, releases_url: str = RELEASES_URL) -> ToolSet:
    """Like `ensure_tools`, but ignores a Pulumi on PATH."""
    cache, cached = cache_directory(), _cached_directory()
    cache.mkdir(parents=True, exist_ok=True)
    with _exclusive(cache / "install.lock", progress):
        if is_complete(cached):
            return _cached_tools("already installed by another process")
        return _cached_tools(_install(cached.parent, progress, releases_url))


def installed_tools(progress: Progress) -> ToolSet | None:
    """Return the tools on PATH or in the cache, or None if they would have to be installed."""
    cached = _cached_directory()
    pulumi = shutil.which("pulumi")
    if pulumi is not None and Path(pulumi).parent != cached:
        problem = _incompatibility(Path(pulumi))
        if problem is None:
            return ToolSet(Path(pulumi).absolute().parent, "on PATH")
        progress.log(f"cannot use {pulumi}: {problem}. Falling back to Pulumi {PULUMI_VERSION}.")
    if is_complete(cached):
        return _cached_tools("already installed")
    return None


def ensure_yaml_host(tools: ToolSet, progress: Progress) -> Path:
    """Return Pulumi's language host for YAML programs, adding it to Rucket's Pulumi if necessary.

    Raises:
        ToolError: The build failed, or the user's own Pulumi lacks the language host.
    """
    host = tools.pulumi.resolve().with_name(YAML_HOST.executable)
    if host.exists():
        return host
    if tools.directory != _cached_directory():
        raise ToolError(f"{host} is missing. Reinstall Pulumi, whose releases include that file.")
    built = ensure_module(YAML_HOST, progress, typical_duration="several minutes")
    with suppress(FileExistsError):
        host.hardlink_to(built)
    return host


def _cached_tools(source: str) -> ToolSet:
    # Doing this here also completes an existing cache, which takes minutes to rebuild.
    support_dynamic_resources(_cached_directory())
    return ToolSet(_cached_directory(), source)


def _cached_directory() -> Path:
    return cache_directory() / toolset_name() / "bin"


def _incompatibility(pulumi: Path) -> str | None:
    """Return why Rucket cannot use this Pulumi, or None if it can."""
    search_path = os.pathsep.join([str(pulumi.resolve().parent), os.environ.get("PATH", "")])
    if shutil.which("pulumi-language-python", path=search_path) is None:
        return "pulumi-language-python is neither in the same directory nor on PATH"
    try:
        response = subprocess.run(
            [pulumi, "version"],
            env={**os.environ, "PULUMI_SKIP_UPDATE_CHECK": "true"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_VERSION_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"`pulumi version` failed ({error})"
    version = re.fullmatch(r"v?(\d+)\.(\d+)\.\d+\S*", response.stdout.strip())
    major, minor = OLDEST_PULUMI
    if version is None or int(version[1]) != major or int(version[2]) < minor:
        found = response.stdout.strip() or "unknown"
        return f"its version is {found}, but Rucket needs {major}.{minor} or a later {major}.x"
    return None


def _install(destination: Path, progress: Progress, releases_url: str) -> str:
    with tempfile.TemporaryDirectory(dir=destination.parent, prefix="installing-") as staging:
        directory = Path(staging) / "bin"
        directory.mkdir()
        source = _download_or_build(directory, progress, releases_url)
        if not is_complete(directory):
            raise ToolError(
                f"the Pulumi installation ({source}) does not contain all required tools"
            )
        # Move the complete set into place atomically.
        shutil.rmtree(destination, ignore_errors=True)
        destination.mkdir()
        directory.replace(destination / "bin")
    return source


def _download_or_build(directory: Path, progress: Progress, releases_url: str) -> str:
    try:
        with progress.step(
            f"downloading Pulumi {PULUMI_VERSION}", typical_duration="under a minute"
        ) as show:
            download_release(directory, show, releases_url=releases_url)
    except ToolError as error:
        progress.log(f"official release skipped: {error}")
    else:
        return "official release"
    for stale in directory.iterdir():
        shutil.rmtree(stale) if stale.is_dir() else stale.unlink()
    title = f"building Pulumi {PULUMI_VERSION} from Go modules (first run only)"
    with progress.step(title, typical_duration="7 to 14 minutes", keep_detail=True) as show:
        build_from_modules(directory, show)
    return "build from Go modules"


@contextmanager
def _exclusive(path: Path, progress: Progress) -> Iterator[None]:
    with path.open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            progress.log("waiting for another process that is installing the tools")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield
