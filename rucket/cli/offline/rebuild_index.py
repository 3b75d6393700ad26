"""``rucket rebuild-index``."""

from __future__ import annotations

from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import Annotated, Final

import typer

from rucket.cli.output.progress_bars import ProgressBars
from rucket.cli.server_options import DataDirOption, SettingsFileOption
from rucket.config.sources import load_settings
from rucket.observe.log import configure_logging
from rucket.recovery.rebuild_index import RebuildOptions, rebuild_index

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_HELP: Final = """Rebuild the index of a stopped server from a checkpoint and the log.

Use this command if the index is damaged or lost. The new index has the same rows. It is built next
to the old index and replaces it only when it is complete and durable, so an interruption leaves the
old index in place.

The command refuses to proceed if the new index would lack acknowledged records.
"""

_EPILOG: Final = """Examples:

\b
  rucket rebuild-index -d /srv/rucket
  rucket rebuild-index -d /srv/rucket --from-log

Exit codes: 0 on success, 1 if the checkpoints and log are insufficient or the disk failed, 2 if the
data directory is missing or in use or the command line is invalid.
"""


@app.command(help=_HELP, epilog=_EPILOG)
def rebuild(
    config: SettingsFileOption = None,
    data_dir: DataDirOption = None,
    checkpoint: Annotated[
        Path | None,
        typer.Option("--from-checkpoint", metavar="FILE", help="Start from this checkpoint."),
    ] = None,
    *,
    from_log: Annotated[
        bool,
        typer.Option(
            "--from-log",
            help="Rebuild from the write-ahead log alone. The log must start at record 1.",
        ),
    ] = False,
    accept_loss: Annotated[
        bool,
        typer.Option(
            "--accept-loss", help="Rebuild the index even if acknowledged records would be lost."
        ),
    ] = False,
) -> None:
    """Rebuild the index of a stopped server."""
    settings = load_settings(config, {"storage": {"data_dir": data_dir}})
    configure_logging("warning", pretty=True, process="rebuild-index")
    if checkpoint is not None and from_log:
        raise typer.BadParameter("--from-checkpoint and --from-log cannot be combined")
    choice = RebuildOptions(checkpoint, from_log, accept_loss)
    with ProgressBars() as bars:
        rebuilt = rebuild_index(settings.storage.data_dir, choice, bars.show)
    checkpoint_position = rebuilt.checkpoint_position
    source = (
        f"the checkpoint at record {checkpoint_position} and the log"
        if checkpoint_position
        else "the log"
    )
    typer.echo(f"rebuilt the index from {source}, up to record {rebuilt.position}")
    if rebuilt.old_position is not None and rebuilt.old_position > rebuilt.position:
        lost_range = f"{rebuilt.position + 1} to {rebuilt.old_position}"
        typer.echo(
            f"LOST records {lost_range}: the old index contained them, but the rebuilt index "
            "does not"
        )
