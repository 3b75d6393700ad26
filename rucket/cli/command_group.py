"""Command groups with a consistent help layout."""

from __future__ import annotations

from typing import Any

import typer
from typer.core import TyperGroup
from typing_extensions import override


class CommandGroup(TyperGroup):
    """Lists each subcommand with its full summary, however narrow the terminal is."""

    @override
    def format_commands(self, ctx: Any, formatter: Any) -> None:
        rows = []
        for name in self.list_commands(ctx):
            command = self.get_command(ctx, name)
            if command is not None and not command.hidden:
                text = command.short_help or command.help or ""
                rows.append((name, " ".join(text.split("\n\n")[0].split())))
        with formatter.section("Commands"):
            formatter.write_dl(rows)


def command_group(
    name: str, description: str, *, epilog: str | None = None, has_completion: bool = False
) -> typer.Typer:
    """Creates a command group that shows its help when it is run without a subcommand."""
    group = typer.Typer(
        name=name,
        help=description,
        epilog=epilog,
        cls=CommandGroup,
        no_args_is_help=True,
        add_completion=has_completion,
        rich_markup_mode=None,
    )
    group.callback()(lambda: None)  # otherwise typer collapses a single-command group
    return group
