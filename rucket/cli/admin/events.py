"""``rucket admin event``."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    exit_if_json,
    format_timestamp,
    pages,
    print_table,
    without_none,
)
from rucket.cli.command_group import command_group

_PATH: Final = "set-aside-events"
_COLUMNS: Final[dict[str, Column]] = {
    "TARGET": "target",
    "ID": "id",
    "KEY": lambda each: each["key"] if each["key"].isprintable() else repr(each["key"]),
    "EVENT": "event",
    "NEXT ATTEMPT": lambda each: format_timestamp(each["next_attempt_ms"]),
    "LAST ERROR": lambda each: each["last_error"] or "(waiting for an earlier event)",
}

app = command_group(
    "event", "List, retry and discard the events that notification targets have not accepted."
)

TargetArgument = Annotated[
    str, typer.Argument(metavar="TARGET", help="Notification target, as NAME:TYPE.")
]
KeyOption = Annotated[
    str | None, typer.Option("--key", metavar="BUCKET/KEY", help="Select the events of an object.")
]
IdOption = Annotated[
    str | None, typer.Option("--id", metavar="ID", help="Select the event with this ID.")
]


@app.command("list")
def list_events(
    target: Annotated[
        str | None, typer.Argument(metavar="[TARGET]", help="List only this target (NAME:TYPE).")
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """List the set-aside events with their last errors."""
    client = common.connect()
    targets = (
        [target] if target else [each["target"] for each in client.request("GET", _PATH)["targets"]]
    )
    events = [
        event for each in targets for page in pages(client, _PATH, each) for event in page["events"]
    ]
    exit_if_json({"events": events}, common.output)
    print_table(events, _COLUMNS)


@app.command()
def retry(target: TargetArgument, key: KeyOption = None, *, common: CommonOptions) -> None:
    """Send a target's set-aside events now instead of waiting for their next attempts."""
    body = without_none(key=key) or {"all": True}
    response = common.connect().request("POST", _PATH, target, "retry", body=body)
    exit_if_json(response, common.output)
    typer.echo(f"Events to retry: {response['count']}. Check with `rucket admin event list`.")


@app.command()
def discard(
    target: TargetArgument,
    *,
    event_id: IdOption = None,
    key: KeyOption = None,
    is_all: Annotated[bool, typer.Option("--all", help="Select all set-aside events.")] = False,
    common: CommonOptions,
) -> None:
    """Delete set-aside events permanently. Later events of the same keys are then sent."""
    if is_all == bool(event_id or key) or "" in (event_id, key):
        raise typer.BadParameter("select events either with --id or --key, or with --all")
    body = {"all": is_all, **without_none(key=key, id=event_id)}
    response = common.connect().request("POST", _PATH, target, "discard", body=body)
    exit_if_json(response, common.output)
    typer.echo(f"Events discarded: {response['count']}")
