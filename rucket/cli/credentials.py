"""``rucket credentials``."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import urlsplit

import typer

from rucket.cli.local_server import default_server, server_at, server_of_settings
from rucket.cli.server_options import DataDirOption, SettingsFileOption
from rucket.config.root_key import machine_secret, with_existing_secret, with_generated_secret
from rucket.config.sources import load_settings
from rucket.daemon.startup.root_key import local_server_of
from rucket.datadir.machine_disks import DiskSurvey, find_store, format_paths
from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.datadir.local_servers import LocalServer

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_HELP: Final = """Print the root key as shell commands.

The commands set the variables that the AWS CLI and the SDKs read. Run this command on the server's
machine, as the server's user. Without options, it finds your running server. For a stopped server,
pass the options with which you start that server.
"""

_EPILOG: Final = """Examples:

\b
  eval "$(rucket credentials)"
  rucket credentials -d /srv/rucket
  docker exec rucket rucket credentials
"""


@app.command(help=_HELP, epilog=_EPILOG)
def credentials(
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    endpoint: Annotated[
        str | None,
        typer.Option(
            "-e", "--endpoint", metavar="URL", help="Choose among several running servers."
        ),
    ] = None,
) -> None:
    """Print the root key as shell commands."""
    if endpoint is not None:
        if config is not None or data_dir is not None:
            raise ConfigurationError("--endpoint cannot be combined with --config or --data-dir")
        server = _running_at(endpoint)
    else:
        settings = load_settings(config, {"storage": {"data_dir": data_dir}})
        server = _find(settings, may_search=config is None)
    typer.echo("\n".join(shell_lines(server)))


def shell_lines(server: LocalServer) -> list[str]:
    """Returns the commands that point a shell's S3 clients at a server, as its root user."""
    variables = {
        "AWS_ENDPOINT_URL": server.endpoint,
        "AWS_REGION": server.region,
        "AWS_DEFAULT_REGION": server.region,
        "AWS_ACCESS_KEY_ID": server.access_key,
        "AWS_SECRET_ACCESS_KEY": server.secret_key,
    }
    exports = [f"export {name}={shlex.quote(value)}" for name, value in variables.items()]
    return [*exports, "unset AWS_SESSION_TOKEN"]  # The token of another key would be refused.


def _running_at(endpoint: str) -> LocalServer:
    try:
        server = server_at(urlsplit(endpoint))
    except ValueError:
        server = None
    if server is None:
        raise ConfigurationError(
            f"none of your servers with a generated root key is running at {endpoint}. Specify "
            "the server with --config or --data-dir"
        )
    return server


def _find(settings: Settings, *, may_search: bool) -> LocalServer:
    if settings.auth.has_configured_secret:
        return local_server_of(settings)
    if server := server_of_settings(settings) or (may_search and default_server(settings)):
        return server
    settings, disks = with_existing_secret(settings), settings.machine.disks
    if disks and (store := find_store(DiskSurvey(disks, SystemClock()).poll_at_startup())):
        settings = with_generated_secret(settings, machine_secret(store))
    if not settings.auth.secret_key:
        raise ConfigurationError(
            "auth.secret_key is not set, and there is no generated root key in "
            f"{format_paths(disks or [settings.storage.data_dir])}. Start the server first, or "
            "specify it with --config or --data-dir"
        )
    return local_server_of(settings)
