"""``rucket admin bucket`` and ``rucket admin replication``."""

from __future__ import annotations

from typing import Annotated

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    ConnectionOptions,
    exit_if_json,
    format_timestamp,
    pages,
    print_table,
)
from rucket.cli.command_group import command_group

app = command_group(
    "bucket", "List the buckets of all users, transfer them, or change their behavior."
)
replication = command_group(
    "replication", "Show the status of bucket replication, or retry rejected objects."
)

BucketArgument = Annotated[
    str, typer.Argument(metavar="BUCKET", help="A bucket with replication rules.")
]


@app.command("list")
def list_buckets(common: CommonOptions) -> None:
    """List all buckets with their owners, object counts and sizes."""
    responses = pages(common.connect(), "buckets")
    buckets = [each for response in responses for each in response["buckets"]]
    exit_if_json({"buckets": buckets}, common.output)
    columns: dict[str, Column] = {
        "BUCKET": "name",
        "OWNER": lambda each: each["owner"] or f"(deleted: {each['owner_id'][:16]})",
        "OBJECTS": "object_count",
        "BYTES": "size_bytes",
        "OLD VERSIONS": "noncurrent_count",
        "OLD VERSION BYTES": "noncurrent_size_bytes",
        "ACLS": "acls",
    }
    print_table(buckets, columns)


@app.command("give")
def give(
    name: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")],
    user: Annotated[str, typer.Argument(metavar="USER", help="Name of the new owner.")],
    common: ConnectionOptions,
) -> None:
    """Transfer a bucket and all its objects to another user. This revokes all ACL grants."""
    common.connect().request("PUT", "buckets", name, "owner", body={"user": user})
    typer.echo(f"bucket {name} now belongs to {user}")


@app.command("ignore-acls")
def ignore_acls(
    names: Annotated[
        list[str] | None, typer.Argument(metavar="[BUCKET]...", help="Names of the buckets.")
    ] = None,
    *,
    all_buckets: Annotated[
        bool, typer.Option("--all", help="Convert every bucket that has ACLs enabled.")
    ] = False,
    common: ConnectionOptions,
) -> None:
    """Make buckets accept and ignore ACLs, as MinIO does.

    Existing ACLs stop granting access. The bucket's owner owns every object, so the bucket's policy
    also applies to objects that others have uploaded.
    """
    if bool(names) == all_buckets:
        raise typer.BadParameter("pass either the names of the buckets or --all")
    client = common.connect()
    names = names or [
        bucket["name"]
        for response in pages(client, "buckets")
        for bucket in response["buckets"]
        if bucket.get("acls", "enabled") == "enabled"
    ]
    for name in names:
        client.request("POST", "buckets", name, "ignore-acls")
        typer.echo(f"bucket {name} now ignores ACLs")
    if not names:
        typer.echo("no bucket has ACLs enabled")


@app.command("compatibility")
def compatibility(
    name: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")],
    *,
    strip_slashes: Annotated[
        bool | None,
        typer.Option(
            "--strip-slashes/--keep-slashes", help="Whether the key /a addresses the object a."
        ),
    ] = None,
    expire_uploads: Annotated[
        bool | None,
        typer.Option(
            "--expire-uploads/--keep-uploads",
            help="Whether idle multipart uploads, including existing uploads, are aborted.",
        ),
    ] = None,
    common: CommonOptions,
) -> None:
    """Show or change the ways in which a bucket behaves like MinIO."""
    client, path = common.connect(), ("buckets", name, "compatibility")
    if strip_slashes is None and expire_uploads is None:
        found = client.request("GET", *path)
    else:
        change = {"strip_leading_slashes": strip_slashes, "expire_uploads": expire_uploads}
        found = client.request("PATCH", *path, body=change)
    exit_if_json(found, common.output)
    slashes = "strips" if found["strip_leading_slashes"] else "keeps"
    uploads = "expires" if found["expire_uploads"] else "keeps"
    typer.echo(f"bucket {name} {slashes} leading slashes and {uploads} idle uploads")


@replication.command("status")
def status(bucket: BucketArgument, common: CommonOptions) -> None:
    """Show the replication progress of each target and the objects that it has rejected."""
    response = common.connect().request("GET", "replication", bucket)
    exit_if_json(response, common.output)
    columns: dict[str, Column] = {
        "TARGET": lambda target: target["target"] or "this server",
        "CAUGHT UP": lambda target: "yes" if target["is_caught_up"] else "no",
        "UP TO": lambda target: format_timestamp(target["done_until_ms"]),
        "COMPARING": lambda target: "yes" if target["is_comparing"] else "no",
        "REFUSED": lambda target: len(target["failures"]),
        "RUNS AS": lambda target: target.get("runs_as") or "the account",
    }
    print_table(response["targets"], columns)
    failures = [failure for target in response["targets"] for failure in target["failures"]]
    if failures:
        typer.echo()
        columns = {
            "KEY": "key",
            "VERSION": "version_id",
            "TARGET BUCKET": "bucket",
            "SINCE": lambda failure: format_timestamp(failure["failed_ms"]),
            "REASON": "reason",
        }
        print_table(failures, columns)


@replication.command("retry")
def retry(
    bucket: BucketArgument,
    *,
    compare_all: Annotated[
        bool,
        typer.Option(
            "--all", help="Compare all versions with the targets and send any that are missing."
        ),
    ] = False,
    common: CommonOptions,
) -> None:
    """Resend the objects that a replication target has rejected."""
    response = common.connect().request(
        "POST", "replication", bucket, "retry", body={"all": compare_all}
    )
    exit_if_json(response, common.output)
    targets = ", ".join(target or "this server" for target in response["targets"])
    typer.echo(
        f"retry requested for: {targets}"
        if targets
        else f"bucket {bucket} has no replication rules"
    )
