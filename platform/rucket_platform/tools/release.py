"""Downloads the tools from the same official release archive that Pulumi's installer uses."""

from __future__ import annotations

import hashlib
import shutil
import tarfile
from typing import TYPE_CHECKING

import httpx

from rucket_platform.errors import ToolError
from rucket_platform.tools.dynamic_resources import DYNAMIC_PLUGIN
from rucket_platform.tools.pinned import (
    EXECUTABLES,
    PULUMI_VERSION,
    release_platform,
)

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

RELEASES_URL = "https://get.pulumi.com/releases/sdk"

_CONNECT_TIMEOUT_S = 4.0
_READ_TIMEOUT_S = 30.0
_MIB = 1024 * 1024


def download_release(
    destination: Path, show: Callable[[str], None], *, releases_url: str = RELEASES_URL
) -> None:
    """Download and unpack the tools into `destination`.

    Args:
        destination: An empty directory.
        show: Receives progress messages.
        releases_url: The base URL of the releases.

    Raises:
        ToolError: The download failed, or the archive does not match its published checksum.
    """
    archive = f"pulumi-v{PULUMI_VERSION}-{release_platform()}.tar.gz"
    timeout = httpx.Timeout(_READ_TIMEOUT_S, connect=_CONNECT_TIMEOUT_S)
    try:
        with httpx.Client(timeout=timeout, follow_redirects=True) as client:
            published = _published_digest(client, releases_url, archive)
            path = destination / archive
            digest = _download(client, f"{releases_url}/{archive}", path, show)
    except httpx.HTTPError as error:
        raise ToolError(f"{releases_url} can't be reached ({error})") from error
    if digest != published:
        raise ToolError(
            f"checksum mismatch: {archive} has SHA-256 {digest}, but the published checksum is "
            f"{published}"
        )
    _unpack(path, destination)


def _published_digest(client: httpx.Client, releases_url: str, archive: str) -> str:
    response = client.get(f"{releases_url}/pulumi-{PULUMI_VERSION}-checksums.txt")
    response.raise_for_status()
    for line in response.text.splitlines():
        digest, _, name = line.partition(" ")
        if name.strip() == archive:
            return digest
    raise ToolError(f"the official Pulumi release has no archive named {archive}")


def _download(client: httpx.Client, url: str, path: Path, show: Callable[[str], None]) -> str:
    digest = hashlib.sha256()
    size_bytes = 0
    with client.stream("GET", url) as response, path.open("wb") as file:
        response.raise_for_status()
        for chunk in response.iter_bytes():
            file.write(chunk)
            digest.update(chunk)
            size_bytes += len(chunk)
            show(f"{size_bytes // _MIB} MiB")
    return digest.hexdigest()


def _unpack(archive: Path, destination: Path) -> None:
    try:
        with tarfile.open(archive) as tar:
            for name in EXECUTABLES:
                _extract(tar, f"pulumi/{name}", destination / name)
            # The official plugin matches the official language host, which has more toolchains.
            if f"pulumi/{DYNAMIC_PLUGIN}" in tar.getnames():
                _extract(tar, f"pulumi/{DYNAMIC_PLUGIN}", destination / DYNAMIC_PLUGIN)
    except (KeyError, tarfile.TarError, OSError) as error:
        raise ToolError(f"cannot extract Pulumi from {archive.name}: {error}") from error
    archive.unlink()


def _extract(tar: tarfile.TarFile, member: str, executable: Path) -> None:
    """Extract a single file to a fixed path, ignoring any other paths in the archive."""
    content = tar.extractfile(member)
    if content is None:
        raise tarfile.TarError(f"{member} is not a regular file")
    with executable.open("wb") as file:
        shutil.copyfileobj(content, file)
    executable.chmod(0o755)
