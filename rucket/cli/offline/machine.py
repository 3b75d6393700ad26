"""``rucket machine``, the commands for the disks of a stopped machine with parity."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.cli.command_group import CommandGroup
from rucket.cli.server_options import ConfirmedOption, SettingsFileOption
from rucket.config.from_minio.minio import expand_directories
from rucket.config.sources import load_settings
from rucket.daemon.machine.recovery import plan_recovery, recover
from rucket.datadir.machine_disks import DiskSurvey, format_paths
from rucket.model.errors import ConfigurationError
from rucket.observe.log import configure_logging
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.daemon.machine.recovery import RecoveryPlan

_EPILOG: Final = """Examples:

\b
  rucket machine recover /data{1...4}         show what a recovery would do
  rucket machine recover /data{1...4} --yes
  rucket machine recover -c rucket.toml       use the directories in machine.disks
"""

app = typer.Typer(
    cls=CommandGroup, add_completion=False, rich_markup_mode=None, no_args_is_help=True
)


@app.callback(epilog=_EPILOG)
def machine() -> None:
    """Work on the disks of a stopped machine with parity."""


@app.command("recover", epilog=_EPILOG)
def recover_machine(
    directories: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[DIRECTORY]...", help="All directories of the server. Default: machine.disks."
        ),
    ] = None,
    config: SettingsFileOption = None,
    *,
    is_confirmed: ConfirmedOption = False,
) -> None:
    """Recover a machine that has lost too many disks to start.

    Stop the server, and mount an empty disk in place of each lost disk. Also list any old disk
    that is still readable. The command continues with the newest copy of the metadata, so writes
    that only the lost disks had are lost. You can repeat the command after an interruption.
    """
    settings = load_settings(config, {})
    paths = expand_directories(directories) if directories else list(settings.machine.disks)
    if not paths:
        raise ConfigurationError(
            "no directories were given. List them as for `rucket server`, or pass a settings file "
            "that has machine.disks"
        )
    configure_logging("error", pretty=True, process="recover")
    states = DiskSurvey(paths, SystemClock()).poll()
    plan = plan_recovery(states, assumes_separate_disks=settings.storage.assume_separate_disks)
    for path in paths:
        typer.echo(f"{path}: {_describe_disk(plan, path)}")
    typer.echo("\n".join(_summary(plan)))
    if not is_confirmed:
        typer.echo("nothing was changed: pass --yes to proceed")
        raise typer.Exit(1)
    recover(plan)
    typer.echo("the recovery is complete. Start the server with the same directories")


def _describe_disk(plan: RecoveryPlan, path: Path) -> str:
    disks = plan.disks
    if path in disks.replacements:
        return "an empty disk, which replaces a lost disk"
    if path in disks.old:
        role = "an old disk, which is only read"
    elif path in plan.reinstated:
        role = "an old disk, which takes its place again"
    elif path in disks.problems:
        return f"not used, because {disks.problems[path]}"
    else:
        role = "a disk of the store"
    copies = [
        f"unreadable metadata ({each.failure})"
        if each.failure
        else f"{'archived ' * each.is_archive}metadata with {each.command_count:,} commands"
        for each in plan.copies
        if each.disk == path
    ]
    return f"{role}. It has {' and '.join(copies) or 'no metadata'}"


def _summary(plan: RecoveryPlan) -> list[str]:
    lines = [f"The store continues with the metadata in {plan.chosen.directory}."]
    if diverged := dict.fromkeys(each.disk for each in plan.copies if each.has_diverged):
        lines.append(
            f"An earlier recovery lacked {format_paths(diverged)}, which may have writes that the "
            "store does not have. Those writes cannot be merged, and stay on those disks."
        )
    if plan.lost_count:
        lines.append(
            f"{plan.lost_count:,} of {plan.blob_count:,} blobs have too few fragments on these "
            "disks. Attach any other disk that is still readable. After the recovery, `rucket "
            "cluster lost-objects` lists the affected objects."
        )
    else:
        lines.append(f"All {plan.blob_count:,} blobs have enough fragments on these disks.")
    if plan.has_majority and not plan.chosen.is_standalone:
        lines.append("The server may not need a recovery. Try to start it first.")
    if plan.vacant:
        lines.append(f"Mount an empty disk in place of {format_paths(plan.vacant)}.")
    return lines
