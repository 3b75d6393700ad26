"""The command line of `rucketctl watch`."""

from __future__ import annotations

import argparse
import hashlib
import json
import logging
import os
import signal
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, get_args

from msgspec.structs import replace
from prometheus_client import start_http_server

from rucket_platform.clients.connection import AddressingStyle
from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import TargetError
from rucket_platform.watch.canary import INTERVAL_S, Canary
from rucket_platform.watch.config import Config, parse_config

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_ENDPOINT_OPTIONS = ("users", "aws_profile", "s3_region", "addressing_style")
_SELECTION_OPTIONS = (*_ENDPOINT_OPTIONS, "ca_bundle", "bucket", "prefix")

_logger = logging.getLogger(__name__)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the canary until it receives a signal."""
    return run_command(_parser(), arguments)


def _watch(options: argparse.Namespace) -> ExitCode:
    config = _load_config(options)
    if config is None:
        return ExitCode.UNJUDGED
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s", datefmt="%F %T")
    state = options.state or _default_state(config)
    if options.name is not None:
        config = replace(config, regions=(replace(config.regions[0], name=options.name),))
    canary = Canary(config, state, options.interval, allows_renaming=options.endpoint is not None)
    with closing(canary), _serving(canary, options):
        # A service or a resumed canary must also start during an outage, to report that outage.
        if options.config is None and not canary.manifest.entries():
            canary.check_access(creates_bucket=options.bucket is None)
        _logger.info("Watching s3://%s/%s", config.bucket, canary.manifest.prefix)
        _logger.info("The manifest is in %s", state)
        for entry in canary.manifest.entries():
            if entry.damage:
                _logger.warning("%s in %s was %s", entry.name, entry.region, entry.damage)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.default_int_handler)
        with suppress(KeyboardInterrupt), canary.running():
            canary.stopping.wait()
    return ExitCode.PASSED


def _load_config(options: argparse.Namespace) -> Config | None:
    """Return the configuration, or None if the child process has reported an error."""
    if options.endpoint is None:
        unsuitable = _ENDPOINT_OPTIONS if options.config is None else _SELECTION_OPTIONS
        for name in ("name", *unsuitable):
            if getattr(options, name) is not None:
                raise TargetError(
                    f"--{name.replace('_', '-')} cannot be combined with "
                    f"--{'stack' if options.config is None else 'config'}. Remove the option."
                )
    if options.config == "-":
        return parse_config(sys.stdin.buffer.read(), "standard input")
    if options.config is not None:
        return parse_config(Path(options.config).read_bytes(), options.config)
    # Pulumi and botocore would triple the memory of this long-lived process.
    given = {name: getattr(options, name) for name in ("endpoint", "stack", *_SELECTION_OPTIONS)}
    command = [sys.executable, "-P", "-m", "rucket_platform.watch.selection", json.dumps(given)]
    child = subprocess.run(command, stdout=subprocess.PIPE, check=False)
    return None if child.returncode else parse_config(child.stdout, "the command line")


def _default_state(config: Config) -> Path:
    identity = json.dumps([config.regions[0].endpoints[0], config.bucket, config.prefix])
    root = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    return root / "rucket" / "watch" / hashlib.sha256(identity.encode()).hexdigest()[:12]


@contextmanager
def _serving(canary: Canary, options: argparse.Namespace) -> Iterator[None]:
    host, port = options.listen
    try:
        server, _ = start_http_server(port, host.strip("[]"), canary.metrics.registry)
    except OSError as error:
        raise TargetError(
            f"cannot serve metrics on {host}:{port}: {error}. Choose another address with --listen."
        ) from error
    _logger.info("Serving metrics at http://%s:%d/metrics", host, server.server_port)
    try:
        yield
    finally:
        server.shutdown()
        server.server_close()


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65535:
        raise argparse.ArgumentTypeError("use an address such as 127.0.0.1:9089")
    return host, int(port)


def _interval(text: str) -> float:
    with suppress(ValueError):
        if 0.1 <= float(text) <= 3600:
            return float(text)
    raise argparse.ArgumentTypeError("use a number of seconds from 0.1 to 3600")


def _name(text: str) -> str:
    if not text.strip() or not text.isprintable():
        raise argparse.ArgumentTypeError("use a name such as minio-eu")
    return text


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="rucketctl watch",
        description="Keep checking the availability, integrity and replication of an S3 store, and "
        "export the results to Prometheus.",
    )
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("--endpoint", metavar="URL", help="any S3 server")
    target.add_argument("--stack", metavar="NAME|FILE", help="all regions of a deployed stack")
    target.add_argument(
        "--config", metavar="FILE", help="JSON file with the stores, or - for standard input"
    )
    for flag, metavar, description in (
        ("--bucket", "NAME", "existing bucket (default: rucket-canary, created if necessary)"),
        ("--prefix", "PREFIX", "prefix of all keys that the canary touches (default: canary/)"),
        ("--users", "FILE", "TOML file whose first [[users]] entry has the key for --endpoint"),
        ("--aws-profile", "NAME", "AWS profile for --endpoint (default: AWS_PROFILE)"),
        ("--s3-region", "NAME", "signing region for --endpoint (default: as in the AWS CLI)"),
        ("--ca-bundle", "FILE", "CA certificates in PEM format"),
    ):
        parser.add_argument(flag, metavar=metavar, help=description)
    parser.add_argument(
        "--addressing-style",
        choices=get_args(AddressingStyle),
        help="whether the path or the host name of --endpoint has the bucket (default: the "
        "profile's, or auto)",
    )
    parser.add_argument(
        "--name",
        metavar="NAME",
        type=_name,
        help="value of the label `region` for --endpoint (default: default)",
    )
    parser.add_argument(
        "--state",
        metavar="DIRECTORY",
        type=Path,
        help="directory for the manifest (default: a directory in ~/.local/state/rucket/watch)",
    )
    parser.add_argument(
        "--listen",
        metavar="ADDRESS:PORT",
        type=_address,
        default="127.0.0.1:9089",
        help="address that serves /metrics (default: %(default)s)",
    )
    parser.add_argument(
        "--interval",
        metavar="SECONDS",
        type=_interval,
        default=INTERVAL_S,
        help="time between two rounds of checks (default: %(default)g)",
    )
    parser.set_defaults(run=_watch)
    return parser


if __name__ == "__main__":
    sys.exit(main())
