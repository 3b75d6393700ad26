"""Runs the Compose examples of the manual."""

from __future__ import annotations

import os
import subprocess
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

EXAMPLES = Path(__file__).parents[2] / "docs" / "examples" / "compose"


def _compose() -> list[str]:
    """The plugin of newer engines, or the program that came before it."""
    plugin = ["docker", "compose"]
    has_plugin = subprocess.run([*plugin, "version"], capture_output=True, check=False)
    return plugin if has_plugin.returncode == 0 else ["docker-compose"]


@contextmanager
def compose_up(name: str, **variables: str) -> Iterator[Callable[..., object]]:
    """Yields a function that runs another Compose command on the project."""
    project = f"rucket-{name}-{os.getpid()}"
    command = [*_compose(), "-p", project, "-f", str(EXAMPLES / f"{name}.yaml")]
    environment = {
        **os.environ,
        "RUCKET_SECRET_KEY": "a-root-password-of-32-characters",
        **variables,
    }
    try:
        subprocess.run([*command, "up", "-d"], env=environment, check=True)
        yield lambda *words: subprocess.run([*command, *words], env=environment, check=True)
    finally:
        subprocess.run([*command, "down", "--volumes"], env=environment, check=True)


def client_at(port: int) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=f"http://127.0.0.1:{port}",
        aws_access_key_id="admin",
        aws_secret_access_key="a-root-password-of-32-characters",
        region_name="us-east-1",
    )


def is_responding(client: Any) -> bool:
    try:
        client.list_buckets()
    except BotoCoreError, ClientError:
        return False
    return True
