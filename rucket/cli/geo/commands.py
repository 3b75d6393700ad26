"""``rucket geo``."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    ConnectionOptions,
    Format,
    exit_if_json,
    print_fields,
    print_json,
    print_table,
    without_none,
)
from rucket.cli.command_group import command_group
from rucket.cli.geo.absence import AWAY_EPILOG, away
from rucket.cli.geo.backlogs import outgoing_amount, print_backlogs, print_outage
from rucket.cli.geo.comparison import (
    PREFIX,
    RESOLVE_EPILOG,
    VERIFY_EPILOG,
    describe_metadata_result,
    format_time,
    resolve,
    verify,
)
from rucket.cli.geo.erasure import ERASE_EPILOG, erase
from rucket.cli.geo.serving import SERVE_EPILOG, print_waits, serve, serving_fields
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import ConfirmedOption

app = command_group(
    "geo",
    "Show replication status, compare regions, join a deployment, and resolve conflicts.",
    has_completion=True,
)

_STATUS_EPILOG = """\b
  rucket geo status
  rucket geo status -e http://127.0.0.1:9010 -f json
"""

_JOIN_EPILOG = """\b
  rucket geo join          show what would change
  rucket geo join --yes
"""

_RESTORE_EPILOG = """\b
  rucket geo conflicts --bucket photos
  rucket geo restore photos cat.jpg 0190…
"""


_BUCKET_EPILOG = """\b
  rucket geo bucket photos
  rucket geo bucket photos --reads LocalFirst --consistency Global
"""


@app.command(epilog=_STATUS_EPILOG)
def status(common: CommonOptions) -> None:
    """Show the replication backlog and lag between this region and each of the other regions.

    When the column `permissions` shows `current`, your changes to users, keys and policies work in
    that region.
    """
    response = common.connect().request("GET", "status", prefix=PREFIX, query={"incoming": "true"})
    exit_if_json(response, common.output)
    region = response["region"]
    joined = (
        "yes"
        if response["is_joined"]
        else (
            f"{region} hasn't joined because it already has objects. Merge them with `rucket geo "
            "join`."
        )
    )
    fields = {
        "region": region,
        "joined": joined,
        **serving_fields(response.get("serving")),
        "guarantees": _guarantees(response),
        "conflicts": str(response["conflict_count"] or ""),
        "hidden data": _hidden_data(response),
        "setting conflicts": str(response.get("setting_conflict_count") or ""),
        "pending grants": str(response.get("pending_grants") or ""),
    }
    print_fields(fields)
    print_waits(response.get("serving"))
    if response["regions"]:
        typer.echo()
        columns: dict[str, Column] = {
            "to region": "name",
            "state": "state",
            "lag": lambda peer: outgoing_amount(peer, "age_s"),
            "changes waiting": lambda peer: f"{peer['waiting_records']:,}",
            "bytes": lambda peer: outgoing_amount(peer, "size_bytes"),
            "sent": lambda peer: f"{peer['sent_objects']:,}",
            "last comparison": _last_comparison,
            "permissions": _permissions,
        }
        print_table(response["regions"], columns)
        print_backlogs(response["regions"])
    for region in response["regions"]:
        print_outage(region)
        if region["reason"]:
            typer.echo(f"\n{region['name']}: {one_line(region['reason'])}")
        elif reason := region["comparison"].get("reason"):
            typer.echo(f"\ncomparison with {region['name']}: {one_line(reason)}")


def _guarantees(response: dict[str, Any]) -> str:
    guarantees = response["guarantees"]
    if guarantees is None:
        return ""
    return "in force" if guarantees["in_force"] else f"not in force, because {guarantees['reason']}"


def _hidden_data(response: dict[str, Any]) -> str:
    if not response["conflict_count"]:
        return ""
    prefix = "" if response["is_conflict_count_exact"] else "at least "
    return f"{prefix}{response['hidden_bytes']:,} bytes"


def _permissions(peer: dict[str, Any]) -> str:
    permissions = peer["permissions"]
    state, time_ms = permissions["state"], permissions.get("effective_before_ms")
    if state in ("sending", "pending") and time_ms:
        return f"{state} (current until {format_time(time_ms)})"
    return str(state)


def _last_comparison(peer: dict[str, Any]) -> str:
    comparison = peer["comparison"]
    result = describe_metadata_result(comparison["result"])
    time_ms = comparison.get("compared_ms")
    return f"{result} ({format_time(time_ms)})" if time_ms else result


app.command(epilog=VERIFY_EPILOG)(verify)
app.command(epilog=RESOLVE_EPILOG)(resolve)
app.command(epilog=SERVE_EPILOG)(serve)


@app.command(epilog=_JOIN_EPILOG)
def join(*, is_confirmed: ConfirmedOption = False, common: CommonOptions) -> None:
    """Merge this region's existing objects with the objects of the other regions.

    Buckets with the same name and owner are merged. If a key exists on both sides, the newer object
    becomes current and the older object is kept. See `rucket geo conflicts`.
    """
    body = {"dry_run": not is_confirmed}
    response = common.connect().request("POST", "join", body=body, prefix=PREFIX)
    exit_if_json(response, common.output)
    fields = {
        "region": response["region"],
        "buckets": ", ".join(response["buckets"]) or "none",
        "users": ", ".join(response["users"]) or "none",
    }
    print_fields(fields)
    if response["is_planned"]:
        typer.echo("nothing was changed: pass --yes to proceed")
        raise typer.Exit(1)
    typer.echo(
        "this region has joined the deployment. Run `rucket geo status` to follow the progress "
        "of replication"
    )


@app.command()
def conflicts(
    bucket: Annotated[
        str,
        typer.Option("--bucket", metavar="NAME", help="List only the conflicts in this bucket."),
    ] = "",
    *,
    common: CommonOptions,
) -> None:
    """List the object versions and settings that conflicted with a request in another region."""
    client = common.connect()
    versions: list[dict[str, Any]] = []
    settings: list[dict[str, Any]] = []
    after = ""
    while True:
        query = {"bucket": bucket, "after": after}
        response = client.request("GET", "conflicts", prefix=PREFIX, query=query)
        versions += response["versions"]
        settings += response["settings"]
        after = response["next_after"]
        if not after:
            break
    if common.output is Format.JSON:
        renames = {kind: response.get(kind, []) for kind in ("buckets", "users")}
        print_json({"versions": versions, **renames, "settings": settings})
        return
    for renamed in response["buckets"]:
        typer.echo(
            f"bucket {renamed['name']} was created in two regions by different owners, so the "
            f"newer bucket was renamed to {renamed['renamed_to']}"
        )
    for renamed in response.get("users", []):
        typer.echo(
            f"two users were created with the name {renamed['name']}, so the newer user was "
            f"renamed to {renamed['renamed_to']}"
        )
    for setting in settings:
        typer.echo(_describe_setting_conflict(setting))
    if not versions:
        typer.echo("No conflicting object versions.")
        return
    columns: dict[str, Column] = {
        "bucket": "bucket",
        "key": "key",
        "written in": "region",
        "at": lambda version: format_time(version["written_ms"]),
        "bytes": lambda version: f"{version['size_bytes']:,}",
        "kept as": _kept_as,
        "id": "id",
    }
    print_table(versions, columns)
    for version in versions:
        if version.get("is_kept_by_lock"):
            typer.echo(
                f"Object Lock kept version {version['id']} in bucket {version['bucket']}, which a "
                "region had deleted or overwritten without having seen the lock"
            )


def _kept_as(version: dict[str, Any]) -> str:
    if version.get("is_preserved"):
        return "hidden until erased"
    if region := version.get("deleted_in"):
        return f"deleted, awaiting writes from {region}"
    return "hidden" if version["is_hidden"] else "a version"


def _describe_setting_conflict(conflict: dict[str, Any]) -> str:
    request = f"request in {conflict['region']} at {format_time(conflict['changed_ms'])}"
    result = "its rules do not run" if conflict["setting"] == "lifecycle" else "both values apply"
    effect = {
        "overwritten": f"a change in another region has prevailed over the {request}",
        "both-apply": f"the {request} had not seen the current value, so {result}",
        "suspended": "the bucket has merged with another bucket, so this setting is suspended",
    }[conflict["reason"]]
    return (
        f"{one_line(' '.join([conflict['kind'], conflict['name']]))}, "
        f"{one_line(conflict['setting'])}: {effect}. Store the value that you want:\n"
        f"  {one_line(conflict['resolution'])}"
    )


@app.command(epilog=_RESTORE_EPILOG)
def restore(
    bucket: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")],
    key: Annotated[str, typer.Argument(metavar="KEY", help="Object key.")],
    conflict_id: Annotated[
        str, typer.Argument(metavar="ID", help="Conflict ID, as shown by `rucket geo conflicts`.")
    ],
    common: ConnectionOptions,
) -> None:
    """Make a conflicting version the current version in all regions."""
    body = {"bucket": bucket, "key": key, "id": conflict_id}
    common.connect().request("POST", "conflicts", "restore", body=body, prefix=PREFIX)
    typer.echo(f"{bucket}/{key} has been restored")


app.command(epilog=ERASE_EPILOG)(erase)
app.command(epilog=AWAY_EPILOG)(away)


@app.command(epilog=_BUCKET_EPILOG)
def bucket(
    name: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")],
    home: Annotated[
        str | None, typer.Option("--home", metavar="REGION", help="The bucket's home region.")
    ] = None,
    consistency: Annotated[
        str | None,
        typer.Option(
            metavar="Local|Regional|Global",
            help="Consistency level. With Global, writes wait for a majority of regions.",
        ),
    ] = None,
    reads: Annotated[
        str | None,
        typer.Option(
            metavar="Nearest|LocalFirst|Any|HomeRegion",
            help="Read routing policy, which determines the region that serves each read.",
        ),
    ] = None,
    conditional_writes: Annotated[
        str | None,
        typer.Option(
            metavar="Home|PerRegion",
            help="The region that decides conditional writes. With PerRegion, they work without "
            "the home region, but each region can have its own winner, which breaks locks.",
        ),
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """Show or change a bucket's home region, consistency level and request routing.

    With `--consistency Global`, the command fails unless every region has confirmed the change.
    """
    client = common.connect()
    change = without_none(
        home_region=home,
        consistency=consistency,
        reads=reads,
        conditional_writes=conditional_writes,
    )
    if change:
        response = client.request("PUT", "buckets", name, body=change, prefix=PREFIX)
    else:
        response = client.request("GET", "buckets", name, prefix=PREFIX)
    if common.output is Format.JSON:
        print_json(response)
    else:
        names = ("bucket", "home region", "consistency", "reads", "conditional writes")
        print_fields({name: response.get(name.replace(" ", "_"), "-") for name in names})
