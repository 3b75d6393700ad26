"""``rucket repair``: the recovery commands that may lose data and need an operator's consent."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import typer

from rucket.cli.command_group import command_group
from rucket.cli.offline import repair_log
from rucket.cli.output.progress_bars import ProgressBars
from rucket.cli.server_options import ConfirmedOption, DataDirOption, SettingsFileOption
from rucket.config.sources import load_settings
from rucket.observe.log import configure_logging
from rucket.recovery.accept_index import accept_index

if TYPE_CHECKING:
    from rucket.recovery.accept_index import AcceptResult

_HELP: Final = """Repair a data directory whose log has lost records.

Stop the server first. When a server refuses to start, its error message names the command to use.
Without --yes, these commands only show their plan.
"""

app = command_group("repair", _HELP)
app.command("log", help=repair_log.HELP)(repair_log.repair_log)

_ACCEPT_HELP: Final = """Keep the index and start a new log.

Use this command if the log has lost records that the index has already applied.

The command first verifies the index. It then moves the old segments to wal-replaced/ and starts a
new log after the last applied record. No sequence number is reused. Only records that the index has
not applied are lost, and the command lists them.
"""

_EXIT_NOT_CONFIRMED: Final = 1


@app.command("accept-index", help=_ACCEPT_HELP)
def accept(
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    *,
    yes: ConfirmedOption = False,
) -> None:
    """Accept the index as the current state if the log has lost records that were applied."""
    settings = load_settings(config, {"storage": {"data_dir": data_dir}})
    configure_logging("warning", pretty=True, process="repair")
    key = settings.auth.sealing_key_bytes
    with ProgressBars() as bars:
        acceptance = accept_index(settings.storage.data_dir, key, bars.show, is_confirmed=yes)
    _print(acceptance)
    if not yes:
        typer.echo("nothing was changed: pass --yes to proceed")
        raise typer.Exit(_EXIT_NOT_CONFIRMED)
    typer.echo("done: start the server")


def _print(acceptance: AcceptResult) -> None:
    typer.echo(f"the index is intact and includes log records up to {acceptance.position}")
    if acceptance.log_damage:
        typer.echo(f"the log is damaged: {acceptance.log_damage}")
    elif acceptance.log_last is None:
        typer.echo("the log has no segments")
    else:
        typer.echo(f"the log ends with record {acceptance.log_last}")
    if acceptance.last_discarded:
        first = acceptance.position + 1
        typer.echo(
            f"LOST records {first} to {acceptance.last_discarded}: these writes were "
            "acknowledged, but are not in the index and cannot be replayed from the damaged log. "
            "To find out what was lost, run `rucket inspect log`, which shows the undamaged "
            "parts of the log"
        )
    typer.echo(f"{acceptance.segment_count} segments will be moved to wal-replaced/")
    typer.echo(f"the new log begins with record {acceptance.next_sequence_number}")
