"""``rucket admin objects``, which counts, deletes, restores and shares objects as the caller."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.object_restore import restore
from rucket.cli.admin.options import (
    CommonOptions,
    Format,
    exit_if_json,
    print_fields,
    print_json,
    without_none,
)
from rucket.cli.admin.prefix_steps import BucketPrefixArgument, numbers_of, prefix_steps
from rucket.cli.command_group import command_group
from rucket.model.errors import ConfigurationError, OperatingError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.cli.admin.client import AdminClient

_EPILOG: Final = """These commands need only S3 permissions, so any user's key works. Examples:

\b
  rucket admin objects usage photos/2024/
  rucket admin objects empty photos/tmp/ --all-versions
  rucket admin objects restore photos/2024/ --to 2h
  rucket admin objects share photos/2024/a.jpg --expires 3600
"""
_FAILURES_SHOWN_MAX: Final = 20

app = command_group(
    "objects", "Count, delete, restore or share the objects in a bucket.", epilog=_EPILOG
)
app.command()(restore)

VersionsOption = Annotated[
    bool, typer.Option("--all-versions", help="Include noncurrent versions and delete markers.")
]


@app.command()
def usage(
    place: BucketPrefixArgument, *, all_versions: VersionsOption = False, common: CommonOptions
) -> None:
    """Show the number and size of the objects in a bucket or under a prefix."""
    totals, _ = _count(common.connect(), place, all_versions=all_versions)
    exit_if_json(totals, common.output)
    fields = {"objects": totals["object_count"], "bytes": totals["size_bytes"]}
    if all_versions:
        fields["noncurrent versions"] = totals["noncurrent_count"]
        fields["noncurrent bytes"] = totals["noncurrent_size_bytes"]
        fields["delete markers"] = totals["delete_marker_count"]
    print_fields({name: str(value) for name, value in fields.items()})


@app.command()
def empty(
    place: BucketPrefixArgument,
    *,
    all_versions: VersionsOption = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")] = False,
    common: CommonOptions,
) -> None:
    """Delete the objects in a bucket or under a prefix. Press Ctrl-C to stop.

    Locked versions, and objects that are written after the command starts, are kept.
    """
    client = common.connect()
    found, token = _count(client, place, all_versions=all_versions)
    count = found["object_count"] + found["noncurrent_count"] + found["delete_marker_count"]
    size_bytes = found["size_bytes"] + found["noncurrent_size_bytes"]
    noun = "versions and delete markers" if all_versions else "objects"
    prompt = f"Delete {count} {noun} ({size_bytes} bytes) from {place}?"
    if count and not yes and not typer.confirm(prompt, err=True):
        raise OperatingError("nothing was deleted")
    totals: Counter[str] = Counter()
    failures: list[dict[str, Any]] = []
    reported_count = 0
    for step in _steps(client, "x-rucket-empty", place, token, all_versions=all_versions):
        totals.update(numbers_of(step))
        failures = [*failures, *step["failures"]][:_FAILURES_SHOWN_MAX]
        if step["next_token"] and totals["deleted_count"] > reported_count:
            reported_count = totals["deleted_count"]
            typer.echo(f"Deleted {reported_count} of {count}.", err=True)
    if common.output is Format.JSON:
        print_json({**totals, "failures": failures})
    else:
        typer.echo(f"Deleted {totals['deleted_count']} and kept {totals['kept_count']} {noun}.")
        for failure in failures:
            typer.echo(f"{failure['key']!r}: {failure['message']} ({failure['code']})", err=True)
    if totals["failed_count"]:
        raise OperatingError(
            f"{totals['failed_count']} {noun} could not be deleted. Check your permissions and "
            "any Object Lock settings, and run the command again"
        )


@app.command()
def share(
    place: Annotated[str, typer.Argument(metavar="BUCKET/KEY", help="The object to share.")],
    expires: Annotated[
        int, typer.Option(metavar="SECONDS", help="How long the link stays valid, up to 7 days.")
    ] = 24 * 3600,
    version_id: Annotated[
        str | None, typer.Option(metavar="ID", help="Share this version of the object.")
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """Print a link that lets anyone download an object."""
    bucket, _, key = place.partition("/")
    if not key:
        raise ConfigurationError(
            f"{place} does not include an object key. Specify the object as BUCKET/KEY"
        )
    query = {"x-rucket-share": "", "expires": str(expires), **without_none(versionId=version_id)}
    link = common.connect().request("POST", bucket, key, prefix="", query=query)
    exit_if_json(link, common.output)
    typer.echo(link["url"])


@app.command()
def links(*, common: CommonOptions) -> None:
    """List the share links that you have created in this region and that have not ended."""
    client, found = common.connect(), list[dict[str, Any]]()
    after: str | None = ""
    while after is not None:
        page = client.request("GET", "", prefix="", query={"x-rucket-share": "", "after": after})
        found, after = found + page["links"], page["next"]
    exit_if_json({"links": found}, common.output)
    for link in found:
        typer.echo(f"{link['id']}  {link['expiration']}  {link['bucket'] + '/' + link['key']!r}")


@app.command()
def unshare(
    link_id: Annotated[
        str, typer.Argument(metavar="ID", help="An ID from `rucket admin objects links`.")
    ],
    *,
    common: CommonOptions,
) -> None:
    """Withdraw one of your share links."""
    common.connect().request("DELETE", "", prefix="", query={"x-rucket-share": "", "id": link_id})
    exit_if_json({"withdrawn": link_id}, common.output)
    typer.echo("The link no longer works.")


def _count(client: AdminClient, path: str, *, all_versions: bool) -> tuple[Counter[str], str]:
    """Returns the totals for a prefix, and a token that limits deletion to the counted objects."""
    totals: Counter[str] = Counter()
    token = ""
    for step in _steps(client, "x-rucket-usage", path, None, all_versions=all_versions):
        totals.update(numbers_of(step))
        token = step["empty_token"]
    return totals, token


def _steps(
    client: AdminClient, operation: str, path: str, token: str | None, *, all_versions: bool
) -> Iterator[dict[str, Any]]:
    method = "GET" if operation == "x-rucket-usage" else "POST"
    query = {operation: "", "all-versions": str(all_versions).lower()}
    return prefix_steps(client, method, path, query, token)
