"""Options and output helpers shared by the administrative commands."""

from __future__ import annotations

import enum
import json
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from rucket.cli.admin.target import DEFAULT_ENDPOINT, open_admin_client
from rucket.cli.command_group import OptionGroup
from rucket.cli.output.terminal_text import one_line
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from rucket.cli.admin.client import AdminClient


@enum.unique
class Format(enum.StrEnum):
    """The output format of a command."""

    TEXT = "text"
    JSON = "json"


type Column = str | Callable[[dict[str, Any]], object]

UserArgument = Annotated[str, typer.Argument(metavar="USER", help="Name of the user.")]
AccessKeyIdOption = Annotated[
    str | None,
    typer.Option(
        "--access-key-id", metavar="ID", help="ID of the new access key.  [default: generated]"
    ),
]
SecretOption = Annotated[
    bool,
    typer.Option(
        "--secret-from-stdin", help="Read the secret from the first line of standard input."
    ),
]


@dataclass(frozen=True)
class ConnectionOptions(OptionGroup):
    """The options that select a server and its credentials."""

    endpoint: Annotated[
        str | None,
        typer.Option(
            "-e",
            "--endpoint",
            metavar="URL",
            help=f"Server URL.  [default: from the settings, or {DEFAULT_ENDPOINT}]",
        ),
    ] = None
    config: Annotated[
        Path | None,
        typer.Option(
            "-c",
            "--config",
            metavar="FILE",
            help="Settings file that contains the server's address and root credentials.  "
            "[default: ./rucket.toml, else /etc/rucket/rucket.toml]",
        ),
    ] = None

    def connect(self) -> AdminClient:
        """Creates a client for the selected server."""
        return open_admin_client(self.endpoint, self.config, SystemClock())


@dataclass(frozen=True)
class CommonOptions(ConnectionOptions):
    """The options of a command that sends requests to a server and prints the result."""

    output: Annotated[Format, typer.Option("-f", "--format", help="Output format.")] = Format.TEXT


def read_secret(is_requested: bool) -> dict[str, str]:  # noqa: FBT001 -- a CLI flag
    """Reads a secret key from standard input and returns it as a request field.

    If `is_requested` is false, reads nothing and returns an empty dictionary.
    """
    if not is_requested:
        return {}
    secret = typer.get_text_stream("stdin").readline().rstrip("\r\n")
    if not secret:
        raise ConfigurationError("--secret-from-stdin: the first line of standard input is empty")
    return {"secret_access_key": secret}


def without_none(**fields: str | None) -> dict[str, Any]:
    """Returns the fields that are not None."""
    return {name: value for name, value in fields.items() if value is not None}


def pages(
    client: AdminClient, *path: str, query: Mapping[str, str] | None = None
) -> Iterator[dict[str, Any]]:
    """Yields every page of a paginated response.

    Raises:
        OperatingError: the server repeated a marker, so the listing would never end.
    """
    after = ""
    seen: set[str] = set()
    while True:
        response = client.request("GET", *path, query={**(query or {}), "after": after})
        yield response
        after = response["next"]
        if not after:
            return
        if after in seen:
            raise OperatingError(
                f"the listing of {'/'.join(path)} is incomplete: the server returned the same "
                "pagination marker twice. Check for a proxy that drops query parameters or "
                "caches responses."
            )
        seen.add(after)


def format_timestamp(milliseconds: int | None) -> str:
    """Formats a timestamp for a table. Returns an empty string for None."""
    if milliseconds is None:
        return ""
    return f"{datetime.fromtimestamp(milliseconds / 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"


def print_json(response: object) -> None:
    """Prints a response as indented JSON."""
    typer.echo(json.dumps(response, indent=2, ensure_ascii=False))


def exit_if_json(response: object, output: Format) -> None:
    """If the output format is JSON, prints the response and exits the command."""
    if output is Format.JSON:
        print_json(response)
        raise typer.Exit


def print_fields(fields: Mapping[str, str]) -> None:
    """Prints a line for each name and value, omitting empty values."""
    width = max(map(len, fields))
    for name, value in fields.items():
        if value:
            typer.echo(f"{name:<{width}}  {one_line(value)}")


def print_table(rows: Iterable[dict[str, Any]], columns: Mapping[str, Column]) -> None:
    """Prints rows as an aligned table.

    `columns` maps each title to a field name, or to a function that computes the cell from the row.
    Unknown values are left blank.
    """
    lines = [list(columns)]
    for row in rows:
        found = (row.get(each) if isinstance(each, str) else each(row) for each in columns.values())
        lines.append(["" if each is None else one_line(str(each)) for each in found])
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        cells = (f"{cell:<{width}}" for cell, width in zip(line, widths, strict=True))
        typer.echo("  ".join(cells).rstrip())


def print_new_access_key(response: dict[str, Any]) -> None:
    """Prints a new access key and its secret, which is shown only once."""
    print_fields(
        {"access key": response["access_key_id"], "secret key": response["secret_access_key"]}
    )
    typer.echo("Save the secret now: it can't be shown again.", err=True)
