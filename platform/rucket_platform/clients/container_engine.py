"""Connects to Docker or a compatible container engine.

`DOCKER_HOST` selects the engine. The default is Docker's standard socket.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import docker
from docker.errors import DockerException

from rucket_platform.errors import EngineUnavailable

if TYPE_CHECKING:
    from docker import DockerClient

# Long enough to start or remove a container on a busy machine, but bounded in case the engine
# hangs.
_TIMEOUT_S = 120


def connect_engine(*, timeout_s: int = _TIMEOUT_S) -> DockerClient:
    """Connect to the engine. The caller must close the client.

    Raises:
        EngineUnavailable: The engine did not respond.
    """
    try:
        client = docker.from_env(timeout=timeout_s)
    except DockerException as error:
        raise EngineUnavailable(_address(), str(error)) from error
    try:
        client.ping()
    except (DockerException, OSError) as error:
        client.close()
        raise EngineUnavailable(_address(), str(error)) from error
    return client


def _address() -> str:
    return os.environ.get("DOCKER_HOST") or "the default socket"
