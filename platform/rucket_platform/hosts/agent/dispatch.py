"""Reads one request from standard input, runs its handler and prints the response."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.agent import containers, layout
from rucket_platform.hosts.agent.messages import Operation, Refused

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


@dataclass(frozen=True, slots=True)
class Route[Request, Response]:
    """An operation and its handler, whose types must match."""

    operation: Operation[Request, Response]
    handler: Callable[[Request], Response]


def serve(*routes: Route[Any, Any]) -> None:
    """Handle the next line of standard input."""
    if layout.ENGINE is not None:
        containers.enter_host()
    # The server's user must be able to read what root creates, also on a hardened host.
    os.umask(0o022)
    request = json.loads(sys.stdin.buffer.readline())
    route = {one.operation.name: one for one in routes}[request["operation"]]
    try:
        with contextlib.nullcontext() if route.operation.is_read_only else _locked():
            response = route.handler(request)
    except (Refused, OSError) as error:
        response = {"refused": str(error)}
    print(json.dumps(response))  # noqa: T201 -- the response


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    """Allow only one change to the host at a time, even if several machines deploy to it."""
    with layout.LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
