"""The commands ``set``, ``show`` and ``clear`` of each of the `ADMIN_SETTINGS`."""

import enum
from dataclasses import dataclass, make_dataclass
from typing import Annotated, Any, ClassVar, Final
lazy from collections.abc import Callable

import typer

from rucket.cli.admin.options import CommonOptions, ConnectionOptions, exit_if_json, print_fields
from rucket.cli.command_group import OptionGroup, command_group
from rucket.validation.units import parse_quantity
lazy from rucket.model.buckets.admin_setting import AdminSetting, SettingField

_NO_LIMIT: Final = "none"


class Holder(OptionGroup):
    """The parameters that select whose setting a command concerns."""

    wording: ClassVar[str]

    def selected(self) -> tuple[str, str]:
        """Returns the scope and the name."""
        given = [(scope, name) for scope, name in vars(self).items() if name is not None]
        return given[0]

    def path(self) -> tuple[str, ...]:
        """Returns the holder's path in the admin API."""
        scope, name = self.selected()
        return f"{scope}s", name


@dataclass(frozen=True)
class Bucket(Holder):
    """The argument that selects a bucket."""

    wording = "a bucket"

    bucket: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")]


def _print_fields(view: dict[str, Any]) -> None:
    shown = {name: "not set" if it is None else str(it).lower() for name, it in view.items()}
    print_fields({name.replace("_", " "): text for name, text in shown.items()})


def setting_commands(
    setting: AdminSetting[Any],
    holder_type: type[Holder] = Bucket,
    print_view: Callable[[dict[str, Any]], None] = _print_fields,
    group: typer.Typer | None = None,
) -> typer.Typer:
    """Adds the commands of a setting to `group`, or else to the setting's own group."""
    if group is None:
        group = command_group(setting.command, setting.summary)
    parameters = [_parameter(field) for field in setting.fields]
    values_type = make_dataclass("Values", parameters, bases=(OptionGroup,), kw_only=True)
    subject = f"the {setting.noun} of {holder_type.wording}"
    has_limits = any(field.kind is int for field in setting.fields)

    def send(method: str, holder: Holder, common: CommonOptions, body: Any = None) -> None:
        path = holder.path()
        response = common.connect().request(method, *path, setting.name, body=body)
        exit_if_json(response, common.output)
        print_view(response)

    def change(holder: Holder, values: OptionGroup, common: CommonOptions) -> None:
        send("PUT", holder, common, _changes(setting, vars(values)))

    def show(holder: Holder, common: CommonOptions) -> None:
        send("GET", holder, common)

    def clear(holder: Holder, common: ConnectionOptions) -> None:
        path = holder.path()
        common.connect().request("DELETE", *path, setting.name)
        typer.echo(f"removed the {setting.noun} of {' '.join(holder.selected())}")

    change.__annotations__["values"] = values_type
    kept = " A limit that you omit keeps its value." if has_limits else ""
    for name, function, text in (
        ("set", change, f"Set {subject}.{kept}"),
        ("show", show, f"Show {subject}."),
        ("clear", clear, f"Remove {subject}."),
    ):
        function.__annotations__["holder"] = holder_type
        group.command(name, help=text)(function)
    return group


def _parameter(field: SettingField) -> Any:
    """Returns the specification of a dataclass field for the option or argument."""
    text = field.description.replace("`", "")
    if field.kind is bool:
        return field.name, Annotated[bool, typer.Option(field.option, help=text)], False
    kind: Any = str
    if isinstance(field.values, range):
        text += f" Use '{_NO_LIMIT}' to remove the limit."
    else:
        enumeration: Any = enum.StrEnum  # mypy accepts only literal members.
        kind = enumeration("Choice", {word: word for word in field.values})
    if not field.option:
        return field.name, Annotated[kind, typer.Argument(metavar=field.metavar, help=text)]
    option = typer.Option(field.option, metavar=field.metavar, help=text)
    return field.name, Annotated[kind | None, option], None


def _changes(setting: AdminSetting[Any], values: dict[str, Any]) -> dict[str, Any]:
    """Converts the given parameters to the fields of the admin API."""
    changes = {
        field.name: _parse_limit(field, value) if field.kind is int else value
        for field in setting.fields
        if (value := values[field.name]) is not None
    }
    if not changes:
        raise typer.BadParameter(f"specify {' or '.join(it.option for it in setting.fields)}")
    return changes


def _parse_limit(field: SettingField, text: str) -> int | None:
    """Converts an option to a number, or to None if the option removes the limit."""
    if text == _NO_LIMIT:
        return None
    value = parse_quantity(field.name, text)
    if isinstance(value, int | float):
        return int(value)
    if text.isascii() and text.isdecimal():
        return int(text)
    expected = "a size such as 500GiB" if field.is_size else "a whole number"
    raise typer.BadParameter(
        f"{text!r} is not a valid limit. Specify {expected}, or use '{_NO_LIMIT}' to remove the "
        "limit",
        param_hint=field.option,
    )
