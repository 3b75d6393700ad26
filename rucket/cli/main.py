"""The ``rucket`` command. Each subcommand is a module that is loaded on demand.

Subcommands raise errors, and only this module converts them to a message and an exit code::

    0  success, or a clean shutdown
    1  an operational error that the operator must fix
    2  an invalid setting or command line

``RUCKET_DEBUG=1`` adds a traceback.
"""

from __future__ import annotations

import gc
import importlib
import os
import platform
import sys
from typing import Annotated, Any, Final

import typer

from rucket.cli.command_group import CommandGroup
from rucket.cli.output.terminal_text import escaping_output
from rucket.model.errors import ConfigurationError, RucketError

_COMMANDS: Final = {
    "serve": "rucket.cli.serve",
    "server": "rucket.cli.server",
    "credentials": "rucket.cli.credentials",
    "login": "rucket.cli.login.commands",
    "admin": "rucket.cli.admin.commands",
    "cluster": "rucket.cli.cluster.commands",
    "machine": "rucket.cli.offline.machine",
    "database": "rucket.cli.offline.database",
    "geo": "rucket.cli.geo.commands",
    "verify": "rucket.cli.offline.verify",
    "inspect": "rucket.cli.inspection.commands",
    "backup": "rucket.cli.backups.backup",
    "restore": "rucket.cli.backups.restore",
    "import": "rucket.cli.imports.commands",
    "rebuild-index": "rucket.cli.offline.rebuild_index",
    "repair": "rucket.cli.offline.repair",
    "version": "rucket.cli.version",
}
"""Maps each subcommand to the module that defines its ``app``.

Modules are loaded on demand, because loading all of them takes as long as running a short command.
"""

_LINUX_COMMANDS: Final = frozenset(
    {
        "serve",
        "server",
        "credentials",
        "verify",
        "inspect",
        "backup",
        "restore",
        "rebuild-index",
        "repair",
        "database",
        "machine",
    }
)

_EXIT_OPERATING_ERROR: Final = 1
_EXIT_CONFIGURATION_ERROR: Final = 2

_HELP: Final = """Rucket, an S3-compatible object store.

Start a server with `rucket serve` and connect with any S3 client. Use `rucket admin` to create
users, and `rucket verify` and `rucket inspect` to examine the data on disk. For help on a command,
run `rucket COMMAND --help`.
"""

_EPILOG: Final = """Examples:

\b
  rucket serve -d ./data                           start a server on http://127.0.0.1:9000
  eval "$(rucket credentials)"                     put the root key into the environment
  rucket admin user create alice                   create a user with an access key
  aws --endpoint-url http://127.0.0.1:9000 s3 ls   connect with any S3 client
  rucket verify -d ./data                          check a stopped server for corruption

Exit codes: 0 on success, 1 for an operational error, 2 for an invalid setting or command line.
RUCKET_DEBUG=1 adds a traceback to errors.
"""


class _LazyCommandGroup(CommandGroup):
    """A command group that imports each module in `_COMMANDS` on first use."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        names: dict[str, Any] = dict.fromkeys(_COMMANDS)
        self.commands = names  # used for suggestions after a typo

    def list_commands(self, ctx: object) -> list[str]:  # noqa: ARG002 -- the base class's signature
        return list(_COMMANDS)

    def get_command(self, ctx: object, cmd_name: str) -> Any:  # noqa: ARG002
        if cmd_name not in _COMMANDS:
            return None
        return typer.main.get_command(_load(_COMMANDS[cmd_name]).app)


def _load(module: str) -> Any:
    """Imports a module with the cyclic garbage collector disabled. The collector would take a fifth
    of the import time and free nothing.
    """
    gc.disable()
    try:
        return importlib.import_module(module)
    finally:
        gc.enable()


app = typer.Typer(
    cls=_LazyCommandGroup,
    help=_HELP,
    epilog=_EPILOG,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)


def _print_version(is_requested: bool) -> None:  # noqa: FBT001 -- a CLI flag
    if is_requested:
        _load(_COMMANDS["version"]).version()
        raise typer.Exit


@app.callback()
def rucket(
    context: typer.Context,
    *,
    version: Annotated[  # noqa: ARG001 -- handled by its callback
        bool,
        typer.Option(
            "--version", help="Print the version.", callback=_print_version, is_eager=True
        ),
    ] = False,
) -> None:
    """The root command, which holds the global options."""
    if context.invoked_subcommand in _LINUX_COMMANDS and platform.system() != "Linux":
        raise ConfigurationError(
            f"`rucket {context.invoked_subcommand}` needs Linux. Run it in Rucket's container image"
        )


def translate_minio_arguments(arguments: list[str]) -> list[str]:
    """Converts ``minio [OPTION...] server ...`` to the arguments of ``rucket server``.

    Containers are commonly started with that command.

    Raises:
        ConfigurationError: the arguments specify a MinIO command other than ``server``.
    """
    if arguments[:1] != ["minio"]:
        return arguments
    rest = arguments[1:]
    if rest in (["--version"], ["--help"]):
        return rest
    if "server" not in rest:
        raise ConfigurationError(
            "`server` is the only MinIO command that Rucket supports. See `rucket server --help`"
        )
    rest.remove("server")
    return ["server", *rest]


def main() -> None:
    """Runs the command line and exits the process."""
    with escaping_output():
        _run()


def _run() -> None:
    try:
        app(translate_minio_arguments(sys.argv[1:]), prog_name="rucket")
    except ConfigurationError as error:
        _fail(error, _EXIT_CONFIGURATION_ERROR)
    except (RucketError, OSError) as error:
        _fail(error, _EXIT_OPERATING_ERROR)


def _fail(error: RucketError | OSError, exit_code: int) -> None:
    if os.environ.get("RUCKET_DEBUG"):
        raise error
    typer.echo(f"rucket: {' '.join(str(error).split())}", err=True)
    sys.exit(exit_code)
