"""``rucket serve``."""

from __future__ import annotations

import contextlib
import os
import shlex
import sys
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.cli.credentials import shell_lines
from rucket.cli.server_options import DataDirOption, SettingsFileOption
from rucket.config.sources import load_settings
from rucket.daemon.server import run_server
from rucket.daemon.startup.root_key import check_root_key, local_server_of
from rucket.daemon.startup.start_checks import check_start
from rucket.daemon.supervising.service_manager import report_ready
from rucket.daemon.version import VERSION
from rucket.datadir.machine_disks import format_paths
from rucket.model.errors import ConfigurationError
from rucket.observe.log import configure_logging, get_logger

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from rucket.config.settings import Settings

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_log = get_logger(__name__)

_HELP: Final = """Start a server in the foreground.

This process supervises the gateways that serve S3, the node process that owns the data, and the
maintenance process. All of them stop together. SIGTERM or Ctrl-C lets the requests in flight
finish, and a second signal stops the server immediately.

Settings are read from a file (-c FILE, ./rucket.toml or /etc/rucket/rucket.toml), then from
environment variables, and then from the options below. Later sources take precedence. An unknown
key is an error. For example:

\b
  [server]
  bind = "0.0.0.0:9000"      RUCKET__SERVER__BIND=0.0.0.0:9000     -b 0.0.0.0:9000
  region = "us-east-1"       RUCKET__SERVER__REGION=us-east-1
  [storage]
  data_dir = "./data"        RUCKET__STORAGE__DATA_DIR=./data      -d ./data
  [auth]                     # of the root user
  access_key = "..."         RUCKET__AUTH__ACCESS_KEY=...
  secret_key = "..."         RUCKET__AUTH__SECRET_KEY=...

By default, the server listens on 127.0.0.1:9000. Unless you set auth.secret_key, the first start
generates the root key. The server prints that key only to a terminal, and `rucket credentials`
prints it again.
"""

_EPILOG: Final = """Examples:

\b
  rucket serve
  rucket serve --console
  rucket serve -b 127.0.0.1:9100 -d /srv/rucket
  rucket serve -c /etc/rucket/rucket.toml
  rucket serve --check && systemctl restart rucket
  RUCKET__LOGGING__FORMAT=json rucket serve
"""


@app.command(
    help=_HELP,
    epilog=_EPILOG,
)
def serve(
    config: SettingsFileOption = None,
    bind: Annotated[
        str | None,
        typer.Option(
            "-b", "--bind", metavar="HOST:PORT", help="Address to listen on (server.bind)."
        ),
    ] = None,
    data_dir: DataDirOption = None,
    node_id: Annotated[
        str | None,
        typer.Option("--node-id", metavar="NAME", help="Name of this node (cluster.node_id)."),
    ] = None,
    peers: Annotated[
        str | None,
        typer.Option(
            "--peers",
            metavar="NAME=HOST:PORT,...",
            help="All nodes of the cluster (cluster.peers).",
        ),
    ] = None,
    discover: Annotated[
        str | None,
        typer.Option(
            "--discover",
            metavar="WHERE",
            help="Discovery source to use instead of --peers: dns:NAME, dns:NAME:PORT, "
            "hosts:NAME=HOST:PORT,... or ec2:TAG=VALUE (cluster.discover).",
        ),
    ] = None,
    expect_nodes: Annotated[
        int | None,
        typer.Option(
            "--expect-nodes",
            metavar="COUNT",
            help="Number of nodes that --discover must find (cluster.expect_nodes).",
        ),
    ] = None,
    cluster_bind: Annotated[
        str | None,
        typer.Option(
            "--cluster-bind",
            metavar="HOST:PORT",
            help="Address to listen on for other nodes (cluster.bind).",
        ),
    ] = None,
    console_address: Annotated[
        str | None,
        typer.Option(
            "--console-address",
            metavar="HOST:PORT",
            help="Serve the web console on this address (console.bind). The form :PORT "
            "listens on all interfaces.",
        ),
    ] = None,
    *,
    console: Annotated[
        bool,
        typer.Option(
            "--console",
            help=(
                "Enable the web console (console.enabled). By default, its port number is 80 "
                "higher than the S3 port."
            ),
        ),
    ] = False,
    check: Annotated[
        bool,
        typer.Option(
            "--check",
            help="Validate the settings and exit without starting the server. This is safe to run "
            "while a server is running.",
        ),
    ] = False,
) -> None:
    """Start a server in the foreground."""
    if console_address is not None and console_address.startswith(":"):
        console_address = f"0.0.0.0{console_address}"  # noqa: S104 - as in MinIO
    flags: dict[str, dict[str, object]] = {
        "server": {"bind": bind},
        "console": {"enabled": bool(console or console_address) or None, "bind": console_address},
        "storage": {"data_dir": data_dir},
        "cluster": {
            "node_id": node_id,
            "peers": None if peers is None else peers.split(","),
            "discover": discover,
            "expect_nodes": expect_nodes,
            "bind": cluster_bind,
        },
    }
    start_or_check(load_settings(config, flags), check=check, config=config)


def start_or_check(settings: Settings, *, check: bool, config: Path | None = None) -> None:
    """Runs a server until it stops, or only checks whether a server could start."""
    machine = settings.machine
    if (machine.convert or machine.grow_to or machine.peer_bind) and not settings.is_one_machine:
        raise ConfigurationError(
            "machine.convert, machine.grow_to and machine.peer_bind apply only to a store with "
            "parity. Set machine.disks, or remove these settings"
        )
    check_root_key(settings)
    check_only: Callable[[Settings], bool] = check_start
    run: Callable[[Settings, Callable[[Settings], None]], int] = run_server
    if settings.is_one_machine:
        from rucket.daemon.machine.start import check_machine_start, run_machine

        check_only, run = partial(check_machine_start, preview=typer.echo), run_machine
    if check:
        configure_logging("warning", pretty=True, process="check")
        is_running = check_only(settings)
        state = f"a server {'is running' if is_running else 'can start'} on {_data_paths(settings)}"
        typer.echo(f"the settings are valid; {state}")
        return

    def announce(running: Settings) -> None:
        command = _credentials_command(running, config)
        if running.logging.format == "pretty":
            _print_banner(running, command)
        elif not running.auth.has_configured_secret:
            _log.info("the root key was generated. To print the key, run this", command=command)
        report_ready()

    raise typer.Exit(run(settings, announce))


def _data_paths(settings: Settings) -> str:
    return format_paths(settings.machine.disks or [settings.storage.data_dir])


def _credentials_command(settings: Settings, config: Path | None) -> str:
    words = ["rucket", "credentials"]
    if config is not None:
        words += ["-c", str(config.absolute())]
    if not settings.is_one_machine:
        words += ["-d", str(settings.storage.data_dir)]
    return shlex.join(words)


def _is_output_private() -> bool:
    """Whether standard output is no log. A container's engine records even its terminal."""
    is_container = os.getpid() == 1 or "RUCKET_ENDPOINT_FILE" in os.environ
    return sys.stdout is not None and sys.stdout.isatty() and not is_container


def _print_banner(settings: Settings, credentials_command: str) -> None:
    """Prints the startup banner with the endpoints and suggested next commands."""
    server = settings.server
    origin, setup = "the secret from your settings", ""
    if not settings.auth.has_configured_secret:
        origin = f"a generated secret\n  print the key      {credentials_command}"
        if _is_output_private():
            lines = "\n".join(shell_lines(local_server_of(settings)))
            setup = f"\nTo connect as the root user, paste these lines into a shell:\n\n{lines}\n"
    metrics = "off"
    if settings.metrics.enabled:
        address = settings.metrics_address
        metrics = f"http://{address.endpoint_host}:{address.port}/metrics"
    console = (
        settings.console_url if settings.console.enabled else "off (turn it on with --console)"
    )
    text = f"""
Rucket {VERSION} is ready.

  S3 and admin API   {server.endpoint}
  web console        {console}
  metrics            {metrics}
  region             {server.region}
  data               {_data_paths(settings)}
  root user          access key {settings.auth.access_key}, {origin}

  try                aws --endpoint-url {server.endpoint} s3 ls
  create an account  rucket admin user create NAME -e {server.endpoint}
  stop               Ctrl-C
{setup}"""
    with contextlib.suppress(OSError):  # standard output may be closed
        typer.echo(text)
