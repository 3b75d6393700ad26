"""Runs the built-in load balancer in front of regions that the harness has started."""

from __future__ import annotations

import subprocess
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket_platform.child_process import child_process
from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import FaultError
from rucket_platform.substrates.ports import find_free
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_HOST: Final = "127.0.0.1"
_TIMEOUT_S: Final = 60.0


@contextmanager
def run_load_balancer(endpoints: Sequence[str], options: Sequence[str] = ()) -> Iterator[str]:
    """Run a load balancer for the regions, which are listed nearest first. Yield its URL.

    The load balancer connects directly to the servers, because a proxy would accept connections on
    behalf of a dead server. It calls the regions `region-1`, `region-2` and so on.
    """
    (port,) = find_free(_HOST, 1)
    command = [sys.executable, "-m", "rucket_platform.front", "--bind", f"{_HOST}:{port}", *options]
    for number, endpoint in enumerate(endpoints):
        command += ["--region", f"region-{number + 1}={endpoint}"]
    url = f"http://{_HOST}:{port}"
    with child_process(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        if not poll(lambda: probe(url, timeout_s=1) is Health.READY, timeout_s=_TIMEOUT_S):
            raise FaultError(f"the load balancer at {url} was not ready within {_TIMEOUT_S:g} s")
        yield url
