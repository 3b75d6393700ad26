"""Run a TCP load balancer that provides a single endpoint for all regions of a deployment.

All connections are forwarded unchanged to one region. If that region fails, clients move to another
region. They return to the first region once it has all of their writes. TLS terminates at the
nodes.
"""

from __future__ import annotations

import argparse
import asyncio
import errno
import logging
import os
import resource
import signal
import sys
from contextlib import closing
from typing import TYPE_CHECKING

import uvloop

from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import LoadBalancerError
from rucket_platform.front.arguments import add_arguments, build_regions
from rucket_platform.front.health_checks import HealthChecker
from rucket_platform.front.listener import Listener
from rucket_platform.front.saved_state import SavedState
from rucket_platform.front.steering import Steering

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.front.regions import Regions

_SHUTDOWN_GRACE_S = 10.0
"""The grace period for open connections during shutdown."""
_SHARE_PORT_VARIABLE = "RUCKET_FRONT_SHARES_PORT"
"""The environment variable that allows two load balancers to share a port.

Deployments on hosts set it, because they run a second load balancer during a restart.
"""
_FILES_PER_CLIENT = 2
_OTHER_FILES = 128
_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)

_logger = logging.getLogger("rucket_platform.front")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the load balancer. Return 0 after a requested shutdown, or 2 if startup fails."""
    logging.basicConfig(format="%(asctime)s %(message)s", stream=sys.stderr)
    _logger.setLevel(logging.INFO)
    return run_command(_parser(), arguments)


def _serve(options: argparse.Namespace) -> int:
    regions = build_regions(
        options.region, options.bind, options.return_after_s, options.proxy_protocol
    )
    _raise_file_limit(options.clients_max * _FILES_PER_CLIENT + _OTHER_FILES)
    with (
        closing(SavedState(options.state_dir)) as saved,
        asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
    ):
        runner.run(_run(regions, saved, options))
    return ExitCode.PASSED


async def _run(regions: Regions, saved: SavedState, options: argparse.Namespace) -> None:
    loop = asyncio.get_running_loop()
    stop_requested = asyncio.Event()
    for number in _SIGNALS:
        loop.add_signal_handler(number, stop_requested.set)
    listener = Listener(regions, options.clients_max)
    checker = HealthChecker(regions, options.check_interval_s)
    steering = Steering(regions, listener, saved)
    await steering.start(checker.check)
    await _open(listener, *options.bind)
    async with asyncio.TaskGroup() as tasks:
        health_checks = tasks.create_task(checker.run())
        moves = tasks.create_task(steering.run())
        await stop_requested.wait()
        moves.cancel()
        await listener.close(_SHUTDOWN_GRACE_S)
        health_checks.cancel()


async def _open(listener: Listener, host: str, port: int) -> None:
    try:
        await listener.open(host, port, shares_port=bool(os.environ.get(_SHARE_PORT_VARIABLE)))
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise LoadBalancerError(f"cannot listen on {host}, port {port}: {error}") from error
        raise LoadBalancerError(
            f"port {port} on {host} is in use by {_holder(port)}. Stop that process, or choose "
            "another --bind address."
        ) from error
    _logger.info("clients can connect to port %d on %s", port, host)


def _holder(port: int) -> str:
    try:
        # This module and psutil, which it needs, are not installed on hosts.
        from rucket_platform.substrates.ports import describe_holder  # noqa: PLC0415
    except ImportError:
        return "another program"
    return describe_holder(port)


def _raise_file_limit(count: int) -> None:
    """Raise the process's limit on open files to at least `count`.

    Raises:
        LoadBalancerError: The hard limit is too low.
    """
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft_limit >= count or soft_limit == resource.RLIM_INFINITY:
        return
    if hard_limit != resource.RLIM_INFINITY and hard_limit < count:
        clients = (hard_limit - _OTHER_FILES) // _FILES_PER_CLIENT
        raise LoadBalancerError(
            f"the open file limit of {hard_limit} (ulimit -Hn) allows only {clients} client "
            "connections. Raise the limit, or lower --clients-max."
        )
    resource.setrlimit(resource.RLIMIT_NOFILE, (count, hard_limit))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m rucket_platform.front", description=__doc__)
    parser.set_defaults(run=_serve)
    add_arguments(parser)
    return parser


if __name__ == "__main__":
    sys.exit(main())
