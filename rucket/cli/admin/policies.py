"""``rucket admin policy``."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any, Final

import typer

from rucket.cli.admin.options import CommonOptions, Format, print_fields, print_json
from rucket.cli.command_group import command_group
from rucket.model.errors import ConfigurationError

app = command_group(
    "policy",
    "Check whether a request would be allowed, and show which policy or ACL decides the result.",
)

PolicyOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Test this bucket policy instead of the bucket's current policy."
    ),
]

_EXIT_REFUSED: Final = 3

_EPILOG = """\b
  rucket admin policy simulate s3:GetObject photos/2026/a.jpg --user alice
  rucket admin policy simulate s3:PutObject photos/new --user bob --header x-amz-acl=public-read
  rucket admin policy simulate s3:ListBucket photos --query prefix=2026/ --policy new-policy.json
"""


@app.command("simulate", epilog=_EPILOG)
def simulate(
    action: Annotated[
        str, typer.Argument(metavar="ACTION", help="S3 action, such as s3:GetObject.")
    ],
    resource: Annotated[
        str,
        typer.Argument(
            metavar="BUCKET[/KEY]", help="Bucket or object that the simulated request accesses."
        ),
    ],
    *,
    user: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="User who sends the request. Specify an IAM user as ACCOUNT/NAME.  "
            "[default: anonymous]",
        ),
    ] = "",
    version_id: Annotated[str, typer.Option(metavar="ID", help="Version ID of the object.")] = "",
    source_ip: Annotated[
        str, typer.Option(metavar="ADDRESS", help="The client's address.")
    ] = "127.0.0.1",
    no_tls: Annotated[
        bool, typer.Option("--no-tls", help="Simulate a request over plain HTTP.")
    ] = False,
    header: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=VALUE", help="Request header. Can be repeated."),
    ] = None,
    query: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=VALUE", help="Query parameter. Can be repeated."),
    ] = None,
    policy: PolicyOption = None,
    exit_code: Annotated[
        bool,
        typer.Option("--exit-code", help="Exit with status 3 if the request would be refused."),
    ] = False,
    common: CommonOptions,
) -> None:
    """Show whether a request would be allowed and which rule applies. Changes nothing."""
    bucket, _, key = resource.partition("/")
    body: dict[str, Any] = {
        "action": action,
        "bucket": bucket,
        "key": key,
        "version_id": version_id,
        "user": user,
        "source_ip": source_ip,
        "secure_transport": not no_tls,
        "headers": _pairs("--header", header),
        "query": _pairs("--query", query),
    }
    if policy is not None:
        try:
            body["policy"] = policy.read_text("utf-8-sig")
        except (OSError, UnicodeDecodeError) as error:
            raise ConfigurationError(
                f"cannot read the file for --policy {policy}: {error}"
            ) from error
    response = common.connect().request("POST", "policy", "simulate", body=body)
    _print_decision(response, common.output)
    if exit_code and not response["allowed"]:
        raise typer.Exit(_EXIT_REFUSED)


def _print_decision(response: dict[str, Any], output: Format) -> None:
    if output is Format.JSON:
        print_json(response)
        return
    fields = {
        "allowed" if response["allowed"] else "refused": response["reason"],
        "statement": _statement(response.get("statement")),
        "grant": _grant(response.get("grant")),
    }
    print_fields(fields)
    if not response.get("object_exists", True):
        typer.echo(
            "The object doesn't exist. Users with permission to list the bucket get 404, and all "
            "other users get 403."
        )


def _pairs(option: str, texts: list[str] | None) -> dict[str, str]:
    found = {}
    for text in texts or ():
        name, separator, value = text.partition("=")
        if not separator or not name:
            raise typer.BadParameter(f"{option} {text}: expected NAME=VALUE")
        found[name] = value
    return found


def _statement(statement: dict[str, Any] | None) -> str:
    if statement is None:
        return ""
    sid = f" {statement['sid']}" if statement["sid"] else ""
    return f"{statement['number']}{sid} ({statement['effect']})"


def _grant(grant: dict[str, str] | None) -> str:
    return "" if grant is None else f"{grant['permission']} to {grant['grantee']}"
