"""Grades MinIO's site replication and Rucket: ``python -m tests.minio.site_replication``."""

from __future__ import annotations

import sys
import tempfile
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.clients.connection import Connection
from tests.minio.programs import Mc, running_minio
from tests.support.polling import wait_until
from tests.verify.distant_sites import ALLOW_ALL, Sites, delayed_ports, distant_rucket

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from contextlib import AbstractContextManager


@contextmanager
def distant_minio(directory: Path) -> Iterator[Sites]:
    """Runs two MinIO servers with site replication and its default settings."""
    mc, names = Mc(directory), ("first", "second")
    with ExitStack() as stack:
        servers = []
        for name in names:
            (directory / name).mkdir()
            servers.append(stack.enter_context(running_minio(directory / name)))
        ports = [urlsplit(server.endpoint).port or 0 for server in servers]
        relays = stack.enter_context(delayed_ports(ports))
        for name, server, relay in zip(names, servers, relays, strict=True):
            mc.alias(name, f"http://127.0.0.1:{relay}", server.access_key, server.secret_key)
        # A new site rejects this command for a moment after it reports ready.
        wait_until(lambda: not mc.run("admin", "replicate", "add", *names).returncode, "the join")
        yield Sites([Connection(it.endpoint, "us-east-1", *it[1:]) for it in servers], directory)


# MinIO repairs differences between its sites every 30 seconds.
_PATIENCE = "--propagation-s=70"
_STORES: dict[str, Callable[[Path], AbstractContextManager[Sites]]] = {
    "minio": distant_minio,
    "rucket-0.6.0": partial(distant_rucket, commit="b32f4d4"),
    "rucket": distant_rucket,
}


def main(names: list[str]) -> None:
    """Prints the grades of the named stores, or of all."""
    for name in names or _STORES:
        with tempfile.TemporaryDirectory() as directory, _STORES[name](Path(directory)) as sites:
            print(f"{name}\n{sites.grade(*ALLOW_ALL, _PATIENCE).output}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
