"""``rucket admin service-key``."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any

import typer

from rucket.cli.admin.options import (
    AccessKeyIdOption,
    Column,
    CommonOptions,
    ConnectionOptions,
    Format,
    SecretOption,
    exit_if_json,
    pages,
    print_fields,
    print_table,
    read_secret,
    without_none,
)
from rucket.cli.command_group import command_group
from rucket.runtime.system import SystemClock
from rucket.validation.units import parse_quantity

app = command_group(
    "service-key",
    "Manage service keys. A service key can expire, and never has more permissions than its "
    "owner. Users can run these commands with their own access key.",
)

_PATH = "service-keys"

_Key = Annotated[str, typer.Argument(metavar="ACCESS_KEY_ID", help="ID of the key.")]
_User = Annotated[
    str | None,
    typer.Option(
        "--user",
        metavar="USER",
        help="User who owns the key. Specify an IAM user as ACCOUNT/NAME.  [default: you]",
    ),
]
_Name = Annotated[str | None, typer.Option("--name", help="Name of the key.")]
_Description = Annotated[str | None, typer.Option("--description", help="Purpose of the key.")]
_Policy = Annotated[
    Path | None,
    typer.Option(
        "--policy",
        metavar="FILE",
        help="JSON policy that limits the key to a subset of its owner's permissions.",
    ),
]
_Expires = Annotated[
    str | None,
    typer.Option(
        "--expires",
        metavar="WHEN",
        help="When the key expires: a duration such as 30d, a time such as 2030-01-31T12:00:00Z, "
        "or 'never'.",
    ),
]


@app.command("create")
def create_key(
    *,
    user: _User = None,
    name: _Name = None,
    description: _Description = None,
    policy: _Policy = None,
    expires: _Expires = None,
    access_key_id: AccessKeyIdOption = None,
    secret_from_stdin: SecretOption = False,
    common: CommonOptions,
) -> None:
    """Create a service key. The secret key is shown only once.

    Only administrators can choose the ID and the secret.
    """
    body = without_none(user=user, name=name, description=description, access_key_id=access_key_id)
    body |= _restrictions(policy, expires) | read_secret(secret_from_stdin)
    _print_key(common.connect().request("POST", _PATH, body=body), common.output)
    typer.echo("Save the secret now: it can't be shown again.", err=True)


@app.command("list")
def list_keys(
    *,
    user: _User = None,
    of_all: Annotated[bool, typer.Option("--all", help="List the keys of all users.")] = False,
    common: CommonOptions,
) -> None:
    """List service keys."""
    if of_all and user:
        raise typer.BadParameter("pass either --user or --all, but not both")
    query = without_none(user=user, all="true" if of_all else None)
    found = pages(common.connect(), _PATH, query=query)
    keys = [key for page in found for key in page["service_keys"]]
    exit_if_json({"service_keys": keys}, common.output)
    columns: dict[str, Column] = {
        "ACCESS KEY": "access_key_id",
        "USER": "user",
        "NAME": "name",
        "STATUS": "status",
        "POLICY": lambda key: "narrowed" if key["policy"] else "inherited",
        "EXPIRES": "expiration",
        "LAST USED": "last_used",
    }
    print_table(keys, columns)


@app.command("show")
def show_key(key: _Key, common: CommonOptions) -> None:
    """Show a service key."""
    _print_key(common.connect().request("GET", _PATH, key), common.output)


@app.command("update")
def update_key(
    key: _Key,
    *,
    name: _Name = None,
    description: _Description = None,
    policy: _Policy = None,
    no_policy: Annotated[
        bool,
        typer.Option(
            "--no-policy",
            help="Remove the key's policy, so that the key has all of its owner's permissions.",
        ),
    ] = False,
    expires: _Expires = None,
    secret_from_stdin: SecretOption = False,
    common: CommonOptions,
) -> None:
    """Change a service key. Only administrators can change the secret."""
    if no_policy and policy:
        raise typer.BadParameter("pass either --policy or --no-policy, but not both")
    body = without_none(name=name, description=description) | _restrictions(policy, expires)
    body |= read_secret(secret_from_stdin) | ({"policy": None} if no_policy else {})
    if not body:
        raise typer.BadParameter("nothing to change: pass at least one option")
    _print_key(common.connect().request("PATCH", _PATH, key, body=body), common.output)


@app.command("disable")
def disable_key(key: _Key, common: ConnectionOptions) -> None:
    """Disable a service key and the sessions that it has started."""
    common.connect().request("PATCH", _PATH, key, body={"disabled": True})
    typer.echo(
        f"Service key {key} is disabled. To undo this, run `rucket admin service-key enable {key}`"
    )


@app.command("enable")
def enable_key(key: _Key, common: ConnectionOptions) -> None:
    """Enable a disabled service key."""
    common.connect().request("PATCH", _PATH, key, body={"disabled": False})
    typer.echo(f"Service key {key} is enabled.")


@app.command("delete")
def delete_key(key: _Key, common: ConnectionOptions) -> None:
    """Delete a service key."""
    common.connect().request("DELETE", _PATH, key)
    typer.echo(f"Service key {key} was deleted.")


def _restrictions(policy: Path | None, expires: str | None) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    if policy is not None:
        try:
            fields["policy"] = json.loads(policy.read_bytes())
        except (OSError, ValueError) as error:
            raise typer.BadParameter(f"cannot read a JSON policy from {policy}: {error}") from error
        if not isinstance(fields["policy"], dict):
            raise typer.BadParameter(f"{policy} must contain a JSON object")
    if expires is not None:
        fields["expiration"] = None if expires == "never" else _expiration(expires).isoformat()
    return fields


def _expiration(text: str) -> datetime:
    try:
        if isinstance(duration_s := parse_quantity("duration_s", text), int | float):
            return datetime.fromtimestamp(SystemClock().wall_ms() // 1000 + duration_s, UTC)
        time = datetime.fromisoformat(text)
        return time if time.tzinfo else time.replace(tzinfo=UTC)
    except (ValueError, OverflowError, OSError) as error:
        raise typer.BadParameter(
            f"{text!r} is not a valid value for --expires. Use a duration such as 30d, a time "
            "such as 2030-01-31T12:00:00Z, or the word `never`"
        ) from error


def _print_key(key: dict[str, Any], output: Format) -> None:
    exit_if_json(key, output)
    print_fields(
        {
            "access key": key["access_key_id"],
            "secret key": key.get("secret_access_key", ""),
            "user": key["user"],
            "name": key["name"],
            "description": key["description"],
            "status": key["status"],
            "policy": json.dumps(key["policy"]) if key["policy"] else "inherited from the user",
            "created": key["created"],
            "expires": key["expiration"] or "never",
            "last used": key["last_used"] or "never",
        }
    )
