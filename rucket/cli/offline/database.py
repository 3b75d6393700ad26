"""``rucket database``: the offline commands for metadata in a database."""

from __future__ import annotations

import asyncio
import socket
from contextlib import closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

import typer

from rucket.cli.command_group import command_group
from rucket.cli.output.progress_bars import ProgressBars
from rucket.cli.server_options import ConfirmedOption, DataDirOption, SettingsFileOption
from rucket.config.sources import load_settings
from rucket.daemon.wiring.database import connect, owner_of
from rucket.model.errors import ConfigurationError
from rucket.observe.log import configure_logging
from rucket.recovery.database.move_in import move_in
from rucket.recovery.database.move_out import move_out
from rucket.recovery.database.rollback import recover
from rucket.recovery.database.stopped_node import StoppedNode
from rucket.recovery.exclusive_access import offline
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.index.sqlite_index import SqliteIndex

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

_HELP: Final = """Move a cluster's metadata into or out of PostgreSQL, or recover the database.

Stop all nodes first. Then run the same command on each node in turn, with settings that include
database.url. No blobs are copied. Repeat a command if it was interrupted.
"""

app = command_group("database", _HELP)


@app.command("move-in")
def move_into_database(
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    *,
    yes: ConfirmedOption = False,
) -> None:
    """Move the metadata from the nodes into an empty database.

    When all nodes are prepared, a node with the newest metadata copies and verifies the rows. The
    output names the nodes that are still needed. No node can start until the move is finished.
    """
    _run(move_in, config, data_dir, is_confirmed=yes)


@app.command("move-out")
def move_out_of_database(
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    *,
    yes: ConfirmedOption = False,
) -> None:
    """Move the metadata from the database back to the nodes, or cancel `move-in`.

    The first node copies and verifies the rows. The other nodes receive them when they start.
    """
    _run(move_out, config, data_dir, is_confirmed=yes)


@app.command("recover")
def recover_database(
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    *,
    yes: ConfirmedOption = False,
) -> None:
    """Accept a database that has gone back in time, and give up the changes that it lacks.

    The jobs that delete data stay paused until you resume them.
    """
    _run(recover, config, data_dir, is_confirmed=yes)


@contextmanager
def offline_tasks() -> Iterator[AsyncioTasks]:
    """Yields tasks for code that only blocks. A running event loop would postpone Ctrl-C."""

    async def create() -> AsyncioTasks:
        return AsyncioTasks(1)

    with asyncio.Runner() as runner, closing(runner.run(create())) as tasks:
        yield tasks


def _run(
    action: Callable[..., str], config: Path | None, data_dir: Path | None, *, is_confirmed: bool
) -> None:
    settings = load_settings(config, {"storage": {"data_dir": data_dir}})
    configure_logging("warning", pretty=True, process="database")
    if not settings.database.is_enabled:
        raise ConfigurationError(
            "database.url is not set. Add it to the settings file, and pass the file with -c"
        )
    directory = settings.storage.directory
    with (
        offline(settings.storage.data_dir, is_any_mode=True),
        closing(connect(settings)) as database,
        offline_tasks() as tasks,
        ProgressBars() as bars,
    ):
        node = StoppedNode(
            settings.cluster.node_id or socket.gethostname().partition(".")[0].lower(),
            directory,
            database,
            owner_of(settings),
            partial(SqliteIndex, disk=directory.disk),
            tasks,
            SystemClock(),
            SystemRandom(),
            bars.show,
        )
        result = action(node, is_confirmed=is_confirmed)
    typer.echo(result)
    if not is_confirmed:
        typer.echo("nothing was changed: pass --yes to proceed")
        raise typer.Exit(1)
