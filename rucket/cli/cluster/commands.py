"""``rucket cluster``."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import Annotated, Any, Final

import typer

from rucket.cli.admin.client import CLUSTER_PREFIX, FULL_SCAN_TIMEOUT_S
from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    Format,
    exit_if_json,
    print_fields,
    print_json,
    print_table,
)
from rucket.cli.cluster import cluster_layout, cluster_safety
from rucket.cli.command_group import command_group
from rucket.cli.output.tolerance_text import print_tolerance
from rucket.cli.server_options import ConfirmedOption
from rucket.console.formatting import format_bytes, format_duration
from rucket.model.encoding.bind_address import BindAddress, parse_peer_address
from rucket.model.errors import ConfigurationError
from rucket.net.cluster.host_members import resolve
from rucket.recovery.leave_cluster import keep_only_blobs, leave_cluster

app = command_group(
    "cluster",
    "Show a cluster's state, add and remove nodes, and recover from the loss of a majority.",
    has_completion=True,
)

_EPILOG = """\b
  rucket cluster status
  rucket cluster status -e http://127.0.0.1:9010 -f json
"""


_NO_LEADER: Final = "unknown to this node"

_RECOVER_EPILOG = """\b
  rucket cluster recover -d /var/lib/rucket
  rucket cluster recover -d /var/lib/rucket --yes
"""


_ADD_EPILOG = """\b
  rucket cluster add-node node-4=10.0.0.4:9002
  rucket cluster add-node node-4=10.0.0.4:9002 --dry-run
"""

_REMOVE_EPILOG = """\b
  rucket cluster remove-node node-4
  rucket cluster remove-node node-4 --force
"""

_REBALANCE_EPILOG = """\b
  rucket cluster rebalance
  rucket cluster rebalance --pause
"""

_MAINTENANCE_EPILOG = """\b
  rucket cluster maintenance node-2 --for 2h
  rucket cluster maintenance node-2 --end
"""

_FINISH_EPILOG = """\b
  rucket cluster finish-upgrade --dry-run
  rucket cluster finish-upgrade
"""

_LOCATE_EPILOG = """\b
  rucket cluster locate photos 2024/cat.jpg
"""

_KEEP_EPILOG = """\b
  rucket cluster keep-blobs -d /var/lib/rucket --yes
"""

_UNKNOWN: Final = "unknown"
_BACKLOG: Final = ("missing", "bytes", "surplus", "unseen")
_SECONDS: Final = {"s": 1, "m": 60, "h": 60 * 60, "d": 24 * 60 * 60}

NodeArgument = Annotated[str, typer.Argument(metavar="NAME", help="The node's name.")]
DryRunOption = Annotated[
    bool,
    typer.Option("--dry-run", help="Show how much data would move, without changing anything."),
]


@app.command(epilog=_EPILOG)
def status(common: CommonOptions) -> None:
    """Show the leader and each node's role and clock offset, as seen by the queried node.

    Only the leader knows how many log entries each node is behind, so query the leader for that.
    """
    response = common.connect().request("GET", "status", prefix=CLUSTER_PREFIX)
    exit_if_json(response, common.output)
    fields = {
        "queried": response["node"],
        "leader": response["leader"] or _NO_LEADER,
        "term": str(response["term"]),
        "version": str(response.get("cluster_version", "")),
        "upgrade": response.get("upgrade", ""),
        "ready": "yes" if response["is_ready"] else "no",
        "reason": response.get("trouble", ""),
        "out": ", ".join(response.get("out", ())),
        "maintenance": ", ".join(map(_format_maintenance, response.get("maintenance", {}).items())),
    }
    print_fields(fields)
    typer.echo()
    columns: dict[str, Column] = {
        "node": "name",
        "role": "role",
        "behind": "behind_entries",
        "clock": _format_clock_offset,
    }
    print_table(response["members"], columns)


@app.command("list-nodes")
def list_nodes(common: CommonOptions) -> None:
    """List the nodes of the cluster with their missing and surplus replicas and fragments.

    Only the leader knows how many log entries each node is behind, so query the leader for that.
    """
    response = common.connect().request("GET", "nodes", prefix=CLUSTER_PREFIX)
    exit_if_json(response, common.output)
    columns: dict[str, Column] = {
        "node": "name",
        "address": "address",
        "state": lambda node: "out" if node.get("is_out") else node["state"],
        "role": "role",
        "health": "health",
        "behind": "behind_entries",
        "location": "location",
        "missing": lambda node: _format_missing(
            node["work"], is_counting=node.get("is_counting", False)
        ),
        "surplus": lambda node: node["work"][2] if node["work"] else _UNKNOWN,
    }
    print_table(response["nodes"], columns)
    print_tolerance(response.get("tolerance"), err=True)
    for node in response["nodes"]:
        if node["work"] and node["work"][0]:
            figures = _format_repair(node.get("repair", {}))
            typer.echo(
                f"repair of {node['name']}: remaining data {figures['remaining']}, "
                f"estimated time {figures['time left']}",
                err=True,
            )
    placement = response.get("placement", {})
    for name, choice in sorted(placement.get("differing", {}).items()):
        typer.echo(
            f"node {name} is configured with the placement {choice}, but the cluster uses "
            f"{placement['agreed'] or 'its previous placement'}. Changes to cluster.copies, "
            "cluster.placement and cluster.fragments_per take effect only after you apply them "
            "to all nodes"
            + ("" if placement["agreed"] else ". Start any node that has not reported its setting"),
            err=True,
        )


@app.command("add-node", epilog=_ADD_EPILOG)
def add_node(
    node: Annotated[
        str,
        typer.Argument(metavar="NAME=HOST:PORT", help="Name and cluster address of the new node."),
    ],
    *,
    may_vote: Annotated[
        bool,
        typer.Option(
            "--voter/--no-voter", help="Whether the node is eligible to vote in Raft elections."
        ),
    ] = True,
    is_planned: DryRunOption = False,
    common: CommonOptions,
) -> None:
    """Add a node to the cluster.

    Start the new server with the same settings as the other nodes, and make sure that its
    cluster.peers also lists the new server itself. The node receives its share of the objects in
    the background. A host name is resolved on this machine.
    """
    name, equals, address = node.partition("=")
    if not equals:
        raise ConfigurationError(
            f"{node!r} must have the form NAME=HOST:PORT. Use a value such as node-4=10.0.0.4:9002"
        )
    body = {
        "name": name,
        "address": _resolved(address),
        "may_vote": may_vote,
        "dry_run": is_planned,
    }
    response = common.connect().request("POST", "nodes", body=body, prefix=CLUSTER_PREFIX)
    _print_change(response, "has been added to the cluster", common.output)


def _resolved(address: str) -> str:
    """Replaces a host name with its IP address. The server reports any other error."""
    try:
        host, port, is_name = parse_peer_address(address)
    except ValueError:
        return address
    if not is_name:
        return address
    if not (found := resolve(host)):
        raise ConfigurationError(
            f"{host} has no address on this machine. Start the new server first, and copy the "
            "add-node command from its log"
        )
    return str(BindAddress(found[0], port))


@app.command("remove-node", epilog=_REMOVE_EPILOG)
def remove_node(
    name: NodeArgument,
    *,
    is_lost: Annotated[
        bool,
        typer.Option("--force", help="Remove a lost node. Data stored only on that node is lost."),
    ] = False,
    is_planned: DryRunOption = False,
    common: CommonOptions,
) -> None:
    """Remove a node from the cluster.

    The node's data moves to other nodes first, so keep it running until `list-nodes` no longer
    shows it. Use --force for a lost node. If the node is reachable, --force is refused unless three
    other nodes are reachable and the `safe-to-destroy` check passes.
    """
    query = {"force": str(is_lost).lower(), "dry_run": str(is_planned).lower()}
    client = common.connect()
    response = client.request(
        "DELETE",
        "nodes",
        name,
        prefix=CLUSTER_PREFIX,
        query=query,
        timeout_s=FULL_SCAN_TIMEOUT_S if is_lost else None,
    )
    _print_change(
        response,
        "has been removed" if is_lost else "is leaving the cluster",
        common.output,
    )
    if not (is_lost or response.get("is_there", True)):
        typer.echo(
            f"node {name} is not responding, so its data cannot be copied. Start it, or use "
            "--force if it is lost",
            err=True,
        )


app.command("ok-to-stop", epilog=cluster_safety.OK_TO_STOP_EPILOG)(cluster_safety.ok_to_stop)
app.command("safe-to-destroy", epilog=cluster_safety.SAFE_TO_DESTROY_EPILOG)(
    cluster_safety.safe_to_destroy
)
app.command("lost-objects")(cluster_safety.lost_objects)
app.command(epilog=cluster_layout.EPILOG)(cluster_layout.layout)


@app.command(epilog=_MAINTENANCE_EPILOG)
def maintenance(
    name: NodeArgument,
    *,
    duration: Annotated[
        str,
        typer.Option(
            "--for", metavar="TIME", help="Length of the maintenance window, such as 90m, 2h or 1d."
        ),
    ] = "",
    is_over: Annotated[bool, typer.Option("--end", help="End the maintenance window.")] = False,
    common: CommonOptions,
) -> None:
    """Start a maintenance window for a node, so that its replicas are not rebuilt elsewhere.

    Outside a maintenance window, the other nodes rebuild the replicas of a node that has been down
    for cluster.out_after_s.
    """
    if bool(duration) == is_over:
        raise ConfigurationError(
            "pass either the length of the maintenance window (--for 2h) or --end"
        )
    body = {"duration_s": 0 if is_over else _parse_duration_s(duration)}
    response = common.connect().request(
        "POST", "nodes", name, "maintenance", body=body, prefix=CLUSTER_PREFIX
    )
    exit_if_json(response, common.output)
    if is_over:
        typer.echo(f"{name} is no longer in maintenance")
    else:
        typer.echo(
            f"in maintenance: {_format_maintenance((name, response['maintenance_until_ms']))}"
        )


@app.command("finish-upgrade", epilog=_FINISH_EPILOG)
def finish_upgrade(
    common: CommonOptions,
    *,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run",
            help="Check whether the upgrade can be finalized, without changing anything.",
        ),
    ] = False,
) -> None:
    """Finalize an upgrade of a cluster or standalone server, enabling the new on-disk formats.

    You can roll back to the previous release until you run this command, but not afterwards. The
    command is needed only if storage.finish_upgrades is manual.
    """
    method = "GET" if dry_run else "POST"
    response = common.connect().request(method, "upgrade", prefix=CLUSTER_PREFIX)
    exit_if_json(response, common.output)
    if response["is_finished"]:
        typer.echo(
            f"the upgrade is finalized, and the cluster version is {response['cluster_version']}"
        )
    else:
        typer.echo(
            f"the upgrade isn't finalized: {response['hindrance'] or 'you can finalize it now'}"
        )


@app.command(epilog=_LOCATE_EPILOG)
def locate(
    bucket: Annotated[str, typer.Argument(metavar="BUCKET")],
    key: Annotated[str, typer.Argument(metavar="KEY")],
    *,
    version_id: Annotated[
        str | None,
        typer.Option("--version-id", help="Version ID of the object.  [default: the newest]"),
    ] = None,
    common: CommonOptions,
) -> None:
    """Show which nodes store an object's replicas or fragments, and which nodes should."""
    query = {"bucket": bucket, "key": key}
    if version_id is not None:
        query["version_id"] = version_id
    client = common.connect()
    response = client.request("GET", "objects", prefix=CLUSTER_PREFIX, query=query)
    exit_if_json(response, common.output)
    if response["is_inline"]:
        typer.echo("the object is stored inline with the metadata, on all nodes")
        return
    columns: dict[str, Column] = {
        "blob": "blob_id",
        "stored as": "kept_as",
        "fragment": "fragment",
        "node": lambda holder: holder["node"] or "-",
        "state": "state",
    }
    print_table(
        [{**blob, **holder} for blob in response["blobs"] for holder in blob["holders"]], columns
    )
    remaining_count = response["blob_count"] - len(response["blobs"])
    if remaining_count:
        typer.echo(f"and {remaining_count:,} more blobs", err=True)


@app.command(epilog=_REBALANCE_EPILOG)
def rebalance(
    *,
    is_paused: Annotated[
        bool | None,
        typer.Option("--pause/--resume", help="Pause or resume moving replicas between nodes."),
    ] = None,
    common: CommonOptions,
) -> None:
    """Show the rebalancing and repair backlog, or pause and resume rebalancing.

    REMAINING estimates all the data that a node still lacks. TIME LEFT assumes the rate of the last
    five minutes. MISSING and BYTES cover at most 10,000 blobs.

    While rebalancing is paused, under-replicated objects are still repaired.
    """
    client = common.connect()
    if is_paused is None:
        response = client.request("GET", "rebalance", prefix=CLUSTER_PREFIX)
    else:
        body = {"paused": is_paused}
        response = client.request("POST", "rebalance", body=body, prefix=CLUSTER_PREFIX)
    exit_if_json(response, common.output)
    print_fields({"moving": "paused" if response["is_paused"] else "active"})
    typer.echo()
    rows = [
        {title: f"{count:,}" for title, count in zip(_BACKLOG, backlog, strict=True)}
        | {
            "node": name,
            "missing": _format_missing(backlog, is_counting=name in response.get("counting", ())),
        }
        | _format_repair(response.get("repair", {}).get(name, {}))
        for name, backlog in response["nodes"].items()
    ]
    print_table(rows, {title: title for title in ("node", *_BACKLOG, "remaining", "time left")})


@app.command(epilog=_RECOVER_EPILOG)
def recover(
    data_dir: Annotated[
        Path,
        typer.Option(
            "-d", "--data-dir", metavar="DIR", help="Data directory of the surviving node."
        ),
    ],
    *,
    is_confirmed: ConfirmedOption = False,
) -> None:
    """Turn a node into a standalone server after its cluster has permanently lost its majority.

    First run this command without --yes on each surviving node. Choose the node with the highest
    command count, because writes that it lacks are lost. Keep the old data of the other nodes, but
    never start them with it again. To rebuild the cluster, run `rucket cluster keep-blobs` on
    those nodes, and restore the cluster settings on all nodes.
    """
    recovery = leave_cluster(data_dir, is_confirmed=is_confirmed)
    fields = {
        "cluster": ", ".join(recovery.members),
        "commands": f"{recovery.command_count:,}",
        "including": f"{recovery.added_count:,} that may never have been acknowledged",
    }
    print_fields(fields)
    if not is_confirmed:
        typer.echo("nothing was changed: pass --yes to proceed")
        raise typer.Exit(1)
    typer.echo(f"the recovery is complete. The node's Raft log is kept in {recovery.journal}")
    if recovery.has_only_share:
        typer.echo(
            "This node stores only some of the cluster's objects. To recover the remaining "
            "objects, run `rucket cluster keep-blobs` on the other surviving nodes, and then "
            "start all nodes as a cluster."
        )


@app.command("keep-blobs", epilog=_KEEP_EPILOG)
def keep_blobs(
    data_dir: Annotated[
        Path,
        typer.Option(
            "-d",
            "--data-dir",
            metavar="DIR",
            help="Data directory of the surviving node whose blobs you want to keep.",
        ),
    ],
    *,
    is_confirmed: ConfirmedOption = False,
) -> None:
    """Archive a node's metadata, so that the node can join a recovered cluster with its blobs.

    If a cluster has more than three nodes or uses erasure coding, the node on which you ran
    `recover` lacks some blobs. Run this command on the other surviving nodes. They then join as new
    nodes and keep their blobs.
    """
    archive_path = keep_only_blobs(data_dir, is_confirmed=is_confirmed)
    if not is_confirmed:
        typer.echo("nothing was changed: pass --yes to proceed")
        raise typer.Exit(1)
    typer.echo(f"kept the node's blobs, and archived its other files in {archive_path}")


def _format_repair(forecast: dict[str, int | None]) -> dict[str, str]:
    size_bytes, duration_s = forecast.get("remaining_bytes"), forecast.get("remaining_s")
    return {
        "remaining": _UNKNOWN if size_bytes is None else format_bytes(size_bytes),
        "time left": _UNKNOWN if duration_s is None else format_duration(duration_s),
    }


def _format_missing(backlog: list[int] | None, *, is_counting: bool) -> str:
    """Formats the number of missing blobs.

    While counting is in progress, the number is shown as a lower bound, or as unknown if it is 0.
    """
    if backlog is None or (is_counting and not backlog[0]):
        return _UNKNOWN
    return f"{backlog[0]}+" if is_counting else str(backlog[0])


def _parse_duration_s(text: str) -> int:
    """Converts a duration such as ``2h`` to seconds."""
    number, unit = text[:-1], text[-1:]
    if unit not in _SECONDS or not (number.isascii() and number.isdecimal() and int(number)):
        raise ConfigurationError(
            f"{text!r} is not a valid duration. Use a value such as 90m, 2h or 1d"
        )
    return int(number) * _SECONDS[unit]


def _format_maintenance(maintenance: tuple[str, int]) -> str:
    name, until_ms = maintenance
    until = datetime.fromtimestamp(until_ms / 1000, UTC)
    return f"{name} until {until.isoformat(sep=' ', timespec='minutes')}"


def _print_change(response: dict[str, Any], outcome: str, output: Format) -> None:
    if output is Format.JSON:
        print_json(response)
        return
    share = f"{response['moved_share']:.0%} of all data"
    if response["is_planned"]:
        typer.echo(f"nothing was changed. This operation would move {share}")
    else:
        typer.echo(f"{response['name']} {outcome}, and {share} will move")
    if plan := response.get("reencoding"):
        verb = "would" if response["is_planned"] else "will"
        typer.echo(
            f"in addition, the leader {verb} re-encode all objects and parts of "
            f"{plan['from_bytes'] / 2**20:g} MiB or more from {plan['current']} to "
            f"{plan['wanted']}. This reads and rewrites up to 100% of the data "
            f"({plan['size_bytes_max'] / 2**30:.1f} GiB)"
        )


def _format_clock_offset(member: dict[str, Any]) -> str:
    clock_ms = member.get("clock_ms")
    return "" if clock_ms is None else f"{clock_ms / 1000:+.1f} s"
