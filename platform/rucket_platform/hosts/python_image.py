"""Provides a Python container image for hosts that have podman or Docker but no suitable Python.

The local container engine pulls the image and saves it to a file. The file is sent to the hosts, so
they do not need access to a registry.
"""

from __future__ import annotations

import os
import threading
from pathlib import Path
from tempfile import NamedTemporaryFile

lazy from docker.errors import DockerException, ImageNotFound

from rucket_platform.errors import EngineUnavailable, SubstrateError
from rucket_platform.installation import user_cache
from rucket_platform.invocation import command
lazy from rucket_platform.clients.container_engine import connect_engine

IMAGE = "RUCKET_PYTHON_IMAGE"
"""The environment variable that overrides the image.

The value is an image name, or a file from `docker save` or `podman save`.
"""

_DEFAULT = "python:3.15-slim"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_LOCK = threading.Lock()  # Several hosts may request the image concurrently.


def image_archive(machine: str) -> Path:
    """Return the path of an image archive for a host.

    Args:
        machine: The host's architecture, as reported by `uname -m`.

    Raises:
        SubstrateError: The image is unavailable. The message explains how to supply it.
    """
    name = os.environ.get(IMAGE) or _DEFAULT
    if Path(name).is_file():
        return Path(name)
    architecture = _ARCHITECTURES.get(machine, machine)
    try:
        with _LOCK:
            return _save_image(name, architecture)
    except (EngineUnavailable, DockerException) as error:
        raise SubstrateError(
            f"hosts without Python 3.15 need the image {name}, which cannot be pulled on this "
            f"machine: {error}\n  To supply the image as a file:\n  1. On another machine, run: "
            f"docker pull --platform linux/{architecture} {name}\n  2. Export the image: docker "
            f"save -o python.tar {name}\n  3. Copy python.tar to this machine, and run: "
            f"{IMAGE}=$PWD/python.tar {command('up')}"
        ) from error


def _save_image(name: str, architecture: str) -> Path:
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
            with NamedTemporaryFile(dir=archive.parent, delete=False) as temporary:
                temporary.writelines(image.save(named=name))
            Path(temporary.name).replace(archive)
        return archive
    finally:
        client.close()
