"""Python for hosts that have none that fits, but podman or Docker: an image, as a file.

The container engine of this machine has it, or gets it; hosts are sent it, and need no registry.
"""

from __future__ import annotations

import os
import threading
from pathlib import Path
from tempfile import NamedTemporaryFile

from docker.errors import DockerException, ImageNotFound

from rucket_platform.clients.container_engine import connect_engine
from rucket_platform.errors import EngineUnavailable, SubstrateError
from rucket_platform.installation import user_cache
from rucket_platform.invocation import command

IMAGE = "RUCKET_PYTHON_IMAGE"
"""Names another image, or the file that `docker save` or `podman save` has made of one."""

_DEFAULT = "python:3.11-slim"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_LOCK = threading.Lock()  # hosts that lack it ask for it at once


def image_archive(machine: str) -> Path:
    """The file with the image for a host.

    Args:
        machine: As the host calls its architecture.

    Raises:
        SubstrateError: It can't be had; the text says how to give it.
    """
    name = os.environ.get(IMAGE) or _DEFAULT
    if Path(name).is_file():
        return Path(name)
    architecture = _ARCHITECTURES.get(machine, machine)
    try:
        with _LOCK:
            return _saved(name, architecture)
    except (EngineUnavailable, DockerException) as error:
        raise SubstrateError(
            f"hosts without Python 3.11 need the image {name}, which can't be got here: {error}\n  "
            f"Save it on another machine (docker pull --platform linux/{architecture} {name}; "
            f"docker save -o python.tar {name}), and name the file: "
            f"{IMAGE}=$PWD/python.tar {command('up')}"
        ) from error


def _saved(name: str, architecture: str) -> Path:
    client = connect_engine()
    try:
        try:
            image = client.images.get(name)
        except ImageNotFound:
            image = None
        if image is None or image.attrs["Architecture"] != architecture:
            image = client.images.pull(name, platform=f"linux/{architecture}")
        archive = user_cache() / "python-images" / f"{str(image.id).partition(':')[2]}.tar"
        if not archive.exists():
            archive.parent.mkdir(parents=True, exist_ok=True)
            with NamedTemporaryFile(dir=archive.parent, delete=False) as draft:
                draft.writelines(image.save(named=name))
            Path(draft.name).replace(archive)
        return archive
    finally:
        client.close()
