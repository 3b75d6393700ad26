"""``rucket admin session``."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from rucket.cli.admin.options import CommonOptions, exit_if_json, without_none
from rucket.cli.command_group import command_group

_EPILOG: Final = """Revoking a session also revokes the sessions derived from it. Examples:

\b
  rucket admin session revoke --access-key-id ASIAZ3K7QW2MXN4PL62B
  rucket admin session revoke --user 123456789012/alice
  rucket admin session revoke --role-arn arn:aws:iam::123456789012:role/deploy
  rucket admin session revoke --issuer https://login.example.com --subject alice
"""

app = command_group("session", "Revoke temporary credentials.")


@app.command(epilog=_EPILOG)
def revoke(
    access_key_id: Annotated[
        str | None, typer.Option(metavar="ID", help="Revoke the session with this access key ID.")
    ] = None,
    user: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Revoke all sessions that were started with this user's access keys. "
            "Specify an IAM user as ACCOUNT/NAME.",
        ),
    ] = None,
    role_arn: Annotated[
        str | None, typer.Option(metavar="ARN", help="Revoke all sessions of this role.")
    ] = None,
    issuer: Annotated[
        str | None,
        typer.Option(metavar="URL", help="Revoke all sessions from this OpenID Connect issuer."),
    ] = None,
    subject: Annotated[
        str | None,
        typer.Option(
            metavar="SUB",
            help="With --issuer, revoke only the sessions whose token had exactly this "
            "`sub`, `preferred_username` or `email` claim.",
        ),
    ] = None,
    *,
    common: CommonOptions,
    revokes_all: Annotated[
        bool,
        typer.Option(
            "--all",
            help="Revoke all sessions and share links, and replace the keys of their tokens.",
        ),
    ] = False,
) -> None:
    """End existing sessions. New sessions can still be started."""
    selection = without_none(
        access_key_id=access_key_id, user=user, role_arn=role_arn, issuer=issuer, subject=subject
    )
    if revokes_all:
        selection["all"] = True
    response = common.connect().request("POST", "sessions", "revoke", body=selection)
    exit_if_json(response, common.output)
    typer.echo("The matching sessions have been revoked.")
