"""The ``rucket cluster`` commands that check the redundancy of stored data."""

from __future__ import annotations

from typing import Annotated, Any, Final

import typer

from rucket.cli.admin.client import CLUSTER_PREFIX, FULL_SCAN_TIMEOUT_S
from rucket.cli.admin.options import Column, CommonOptions, Format, print_json, print_table
from rucket.cli.output.tolerance_text import print_tolerance

OK_TO_STOP_EPILOG: Final = """\b
  rucket cluster ok-to-stop node-2
  rucket cluster ok-to-stop node-2 node-5 -f json
  rucket cluster ok-to-stop node-2:/data3
"""

SAFE_TO_DESTROY_EPILOG: Final = """\b
  rucket cluster safe-to-destroy node-2
  rucket cluster safe-to-destroy node-2 --strict
  rucket cluster safe-to-destroy node-2:1
"""

NodesArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="NODE[:DEVICE]...",
        help="The names of nodes, each optionally with the number or path of one of its devices.",
    ),
]


def ok_to_stop(names: NodesArgument, common: CommonOptions) -> None:
    """Check whether the cluster can serve reads and writes without these nodes or devices.

    The exit code is 0 if it can, and 1 if it cannot or if the check fails.
    """
    response = common.connect().request(
        "GET",
        "ok-to-stop",
        prefix=CLUSTER_PREFIX,
        query={"nodes": ",".join(names)},
        timeout_s=FULL_SCAN_TIMEOUT_S,
    )
    _print_verdict(response, "OK to stop", common.output)


def safe_to_destroy(
    names: NodesArgument,
    *,
    is_strict: Annotated[
        bool,
        typer.Option(
            "--strict",
            help=(
                "Also check that every object would keep full redundancy if these nodes lost "
                "their data."
            ),
        ),
    ] = False,
    common: CommonOptions,
) -> None:
    """Check whether the data on these nodes or devices can be erased.

    Erasing it is safe if a quorum would remain and every object would still have a spare fragment
    or replica elsewhere. The exit code is 0 if it is safe, and 1 if it is not or if the check
    fails.
    """
    response = common.connect().request(
        "GET",
        "safe-to-destroy",
        prefix=CLUSTER_PREFIX,
        query={"nodes": ",".join(names), "strict": str(is_strict).lower()},
        timeout_s=FULL_SCAN_TIMEOUT_S,
    )
    _print_verdict(response, "safe to destroy", common.output)


def lost_objects(common: CommonOptions) -> None:
    """List the objects that have too few fragments or replicas to be read.

    Such an object is reported as lost if all nodes have responded, and as unavailable if a node
    that is down may hold the missing data. The exit code is 0 if there are no such objects, and 1
    otherwise.
    """
    client, after = common.connect(), ""
    found: dict[tuple[str, ...], dict[str, Any]] = {}
    while True:
        page = client.request(
            "GET",
            "lost-objects",
            prefix=CLUSTER_PREFIX,
            query={"after": after},
            timeout_s=FULL_SCAN_TIMEOUT_S,
        )
        for entry in page["objects"]:  # A multipart object can appear on several pages.
            found.setdefault((entry["bucket"], _describe(entry), entry["version_id"]), entry)
        if not (after := page["next"]):
            break
    objects = [found[name] for name in sorted(found)]
    if common.output is Format.JSON:
        print_json({"objects": objects})
    elif objects:
        print_table(objects, _columns() | {"state": _state})
    else:
        typer.echo("No objects are lost.")
    raise typer.Exit(1 if objects else 0)


def _print_verdict(response: dict[str, Any], action: str, output: Format) -> None:
    nodes = ", ".join([*response["nodes"], *response.get("devices", ())])
    if output is Format.JSON:
        print_json(response)
    elif response["is_safe"]:
        typer.echo(f"It is {action} {nodes}. Blobs checked: {response['checked_blobs']:,}.")
    else:
        typer.echo("\n".join([f"It is NOT {action} {nodes}.", *response["reasons"]]))
        if response["objects"]:
            typer.echo()
            print_table(response["objects"], _columns() | {"remaining": "remaining_count"})
    if output is not Format.JSON:
        for note in response.get("notes", ()):
            typer.echo(note)
        print_tolerance(response.get("tolerance"))
    raise typer.Exit(0 if response["is_safe"] else 1)


def _columns() -> dict[str, Column]:
    return {
        "bucket": "bucket",
        "key": _describe,
        "version": "version_id",
        "required": "required_count",
        "present": "present_count",
    }


def _describe(entry: dict[str, Any]) -> str:
    if entry["upload_id"]:
        return f"(part {entry['part_number']} of upload {entry['upload_id']})"
    key: str = entry["key"]
    return key if key.isprintable() else repr(key)


def _state(entry: dict[str, Any]) -> str:
    down = ", ".join(entry["unreachable"])
    return f"unavailable (down: {down})" if down else "lost"
