"""Command groups with a consistent help layout, and options that their commands share."""

from __future__ import annotations

import functools
import inspect
from typing import TYPE_CHECKING, Any, get_type_hints, override

import typer
from typer.core import TyperGroup

if TYPE_CHECKING:
    from collections.abc import Callable


class OptionGroup:
    """The base of a dataclass whose fields are options that several commands share.

    A command of a `CommandApp` declares one parameter of the dataclass's type. On the command line,
    the fields take the place of that parameter.
    """


class CommandApp(typer.Typer):
    """An application whose commands can have `OptionGroup` parameters."""

    @override
    def command[Command: Callable[..., Any]](
        self, name: str | None = None, **settings: Any
    ) -> Callable[[Command], Command]:
        register = super().command(name, **settings)

        def declare(function: Command) -> Command:
            register(_expand_option_groups(function))
            return function

        return declare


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
    group = CommandApp(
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


def _expand_option_groups(function: Callable[..., Any]) -> Callable[..., Any]:
    """Returns a function that takes the fields of each `OptionGroup` as separate parameters."""
    parameters: list[inspect.Parameter] = []
    groups: dict[str, type] = {}
    for each in inspect.signature(function, eval_str=True).parameters.values():
        if inspect.isclass(each.annotation) and issubclass(each.annotation, OptionGroup):
            groups[each.name] = each.annotation
            parameters += _fields_of(groups[each.name])
        else:
            parameters.append(each)

    @functools.wraps(function)
    def run(**values: Any) -> Any:
        for name, group in groups.items():
            values[name] = group(**{each.name: values.pop(each.name) for each in _fields_of(group)})
        return function(**values)

    keywords = [each.replace(kind=each.KEYWORD_ONLY) for each in parameters]
    run.__signature__ = inspect.Signature(keywords)  # type: ignore[attr-defined]
    run.__annotations__ = {each.name: each.annotation for each in parameters}
    return run


@functools.cache
def _fields_of(group: type) -> tuple[inspect.Parameter, ...]:
    hints = get_type_hints(group, include_extras=True)
    fields = inspect.signature(group).parameters.values()
    return tuple(each.replace(annotation=hints[each.name]) for each in fields)
