"""``rucket admin user`` and ``rucket admin access-key``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from rucket.cli.admin.options import (
    AccessKeyIdOption,
    Column,
    CommonOptions,
    ConnectionOptions,
    Format,
    SecretOption,
    UserArgument,
    exit_if_json,
    print_fields,
    print_json,
    print_new_access_key,
    print_table,
    read_secret,
    without_none,
)
from rucket.cli.command_group import command_group
from rucket.model.errors import NoSuchUser, OperatingError

if TYPE_CHECKING:
    from rucket.cli.admin.client import AdminClient

app = command_group("user", "List, create, change and delete users.")
access_keys = command_group("access-key", "List, create and delete the access keys of a user.")


@app.command("list")
def list_users(common: CommonOptions) -> None:
    """List all users, starting with the users in the configuration file."""
    response = common.connect().request("GET", "users")
    exit_if_json(response, common.output)
    columns: dict[str, Column] = {
        "NAME": "name",
        "SOURCE": lambda user: user["source"] + (" (disabled)" if user.get("disabled") else ""),
        "DISPLAY NAME": "display_name",
        "E-MAIL": "email",
        "ACCOUNT": "account_id",
        "ACCESS KEYS": _access_keys,
    }
    print_table(response["users"], columns)


@app.command("show")
def show_user(user: UserArgument, common: CommonOptions) -> None:
    """Show a user."""
    _print_user(common.connect().request("GET", "users", user), common.output)


@app.command("create")
def create_user(
    user: UserArgument,
    *,
    display_name: Annotated[str | None, typer.Option(help="Human-readable name.")] = None,
    email: Annotated[str | None, typer.Option(help="Email address, which must be unique.")] = None,
    canonical_id: Annotated[
        str | None,
        typer.Option(
            metavar="ID", help="Canonical ID (64 hexadecimal digits).  [default: generated]"
        ),
    ] = None,
    no_access_key: Annotated[
        bool, typer.Option("--no-access-key", help="Do not create an access key.")
    ] = False,
    access_key_id: AccessKeyIdOption = None,
    secret_from_stdin: SecretOption = False,
    common: CommonOptions,
) -> None:
    """Create a user with an access key. The secret key is shown only once."""
    body = without_none(
        name=user,
        display_name=display_name,
        email=email,
        canonical_id=canonical_id,
        access_key_id=access_key_id,
    )
    body |= read_secret(secret_from_stdin)
    if no_access_key:
        body["create_access_key"] = False
    response = common.connect().request("POST", "users", body=body)
    _print_user(response, common.output)
    if common.output is Format.TEXT and not no_access_key:
        print_new_access_key(response)


@app.command("update")
def update_user(
    user: UserArgument,
    display_name: Annotated[str | None, typer.Option(help="Human-readable name.")] = None,
    email: Annotated[
        str | None, typer.Option(help="Email address, which must be unique. Use '' to remove it.")
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """Change a user's display name or e-mail address."""
    body = without_none(display_name=display_name, email=email)
    if not body:
        raise typer.BadParameter("nothing to change: pass --display-name or --email")
    _print_user(common.connect().request("PATCH", "users", user, body=body), common.output)


@app.command("disable")
def disable_user(user: UserArgument, common: ConnectionOptions) -> None:
    """Disable a whole account, or the IAM user ACCOUNT/NAME.

    Access keys, service keys, sessions and share links stop working. A name that is not an account
    refers to an IAM user in your own account.
    """
    _set_status(common.connect(), user, is_disabled=True)
    typer.echo(f"user {user} is disabled. To undo this, run `rucket admin user enable {user}`")


@app.command("enable")
def enable_user(user: UserArgument, common: ConnectionOptions) -> None:
    """Enable an account, or the IAM user ACCOUNT/NAME.

    Access keys and service keys work again. Earlier sessions and share links stay revoked.
    """
    _set_status(common.connect(), user, is_disabled=False)
    typer.echo(f"user {user} is enabled")


def _set_status(client: AdminClient, user: str, *, is_disabled: bool) -> None:
    account_id, slash, name = user.rpartition("/")
    if not name or (slash and not account_id):
        raise typer.BadParameter("specify the user as NAME or ACCOUNT/NAME")
    if not slash:
        try:
            client.request("PATCH", "users", name, body={"disabled": is_disabled})
        except OperatingError as error:
            if f"({NoSuchUser.code})" not in str(error):
                raise
        else:
            return
    body = {"disabled": is_disabled, "account_id": account_id}
    client.request("PATCH", "account", "users", name, body=body)


@app.command("delete")
def delete_user(user: UserArgument, common: ConnectionOptions) -> None:
    """Delete a user and the user's access keys. The user must not own any buckets."""
    common.connect().request("DELETE", "users", user)
    typer.echo(f"deleted user {user}")


def _print_user(user: dict[str, Any], output: Format) -> None:
    if output is Format.JSON:
        print_json(user)
        return
    fields = {
        "name": user["name"],
        "canonical id": user["canonical_id"],
        "account": user.get("account_id", ""),
        "display name": user["display_name"],
        "e-mail": user["email"],
        "source": user.get("source", ""),
        "access keys": _access_keys(user),
    }
    print_fields(fields)


def _access_keys(user: dict[str, Any]) -> str:
    return " ".join(key["access_key_id"] for key in user.get("access_keys", ()))


@access_keys.command("list")
def list_access_keys(user: UserArgument, common: CommonOptions) -> None:
    """List the access keys of a user."""
    response = common.connect().request("GET", "users", user, "access-keys")
    exit_if_json(response, common.output)
    print_table(response["access_keys"], {"ACCESS KEY": "access_key_id"})


@access_keys.command("create")
def create_access_key(
    user: UserArgument,
    *,
    access_key_id: AccessKeyIdOption = None,
    secret_from_stdin: SecretOption = False,
    common: CommonOptions,
) -> None:
    """Create another access key for a user. The secret key is shown only once."""
    body = without_none(access_key_id=access_key_id) | read_secret(secret_from_stdin)
    response = common.connect().request("POST", "users", user, "access-keys", body=body)
    exit_if_json(response, common.output)
    print_new_access_key(response)


@access_keys.command("delete")
def delete_access_key(
    user: UserArgument,
    access_key_id: Annotated[str, typer.Argument(metavar="ID", help="ID of the access key.")],
    common: ConnectionOptions,
) -> None:
    """Delete an access key. Requests signed with it are then rejected."""
    common.connect().request("DELETE", "users", user, "access-keys", access_key_id)
    typer.echo(f"deleted access key {access_key_id}")
