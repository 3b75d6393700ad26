"""``rucket admin status``, ``problems`` and ``history``."""

from __future__ import annotations

import re
import shlex
from typing import Annotated, Any, Final

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    ConnectionOptions,
    Format,
    exit_if_json,
    format_timestamp,
    print_fields,
    print_json,
    print_table,
)
from rucket.cli.command_group import CommandApp
from rucket.cli.output.terminal_text import one_line
from rucket.cli.output.tolerance_text import tolerance_fields

_GIB: Final = 1024**3
_MIB: Final = 1024**2
_REMOTE_COMMAND: Final = re.compile(
    r"`(rucket (?:admin|cluster|geo|import) [^`]+)(?<!--help)`(?! on the node)"
)

app = CommandApp()


@app.command()
def status(common: CommonOptions) -> None:
    """Show the state, load and disk usage of all nodes, and the lag of other regions."""
    overview = common.connect().request("GET", "overview")
    exit_if_json(overview, common.output)
    disks = overview.get("disks", ())
    lags = [f"{each['name']} {each['lag_s']:.0f} s" for each in overview["regions"]]
    print_fields(
        {
            "region": overview["region"],
            "state": overview["state"],
            "problems": str(sum(not each.get("cause") for each in overview["problems"])),
            "lag": ", ".join(lags),
            "usable": _describe_usable(overview.get("usable"), is_one_machine=bool(disks)),
            "compression": _describe_compression(overview.get("compression_saved_bytes", 0)),
            "unencrypted": _describe_unencrypted(overview["nodes"]),
            **tolerance_fields(overview.get("tolerance")),
        }
    )
    columns: dict[str, Column] = {
        "NODE": "name",
        "STATE": "state",
        "ROLE": "role",
        "ZONE": "zone",
        "REQUESTS/S": _number("requests_per_s"),
        "USED GiB": _number("used_bytes", 1 / _GIB),
        "CAPACITY GiB": _number("capacity_bytes", 1 / _GIB),
        "REASON": "reason",
    }
    nodes = overview["nodes"]
    if disks:
        typer.echo()
        _print_disks(disks)
        # The nodes of a machine are of interest only if no disk explains their state.
        explained = {each["node"] for each in disks if each["state"] in ("failed", "full")}
        own = {each["node"] for each in disks}
        nodes = [
            each
            for each in nodes
            if each["name"] not in own
            or (each["state"] != "healthy" and each["name"] not in explained)
        ]
    if nodes:
        typer.echo()
        print_table(nodes, columns)


def _print_disks(disks: list[dict[str, Any]]) -> None:
    columns: dict[str, Column] = {
        "DISK": "path",
        "STATE": "state",
        "NODE": "node",
        "USED GiB": _number("used_bytes", 1 / _GIB),
        "FREE GiB": _number("free_bytes", 1 / _GIB),
        "REASON": "reason",
    }
    print_table(disks, columns)


def _describe_compression(saved_bytes: int) -> str:
    size = (
        f"{saved_bytes / _GIB:.1f} GiB" if saved_bytes >= _GIB else f"{saved_bytes / _MIB:.1f} MiB"
    )
    return f"saves {size} before redundancy" if saved_bytes else ""


def _describe_unencrypted(nodes: list[dict[str, Any]]) -> str:
    names = [node["name"] for node in nodes if node.get("encrypts_bulk_data") is False]
    return f"bulk data is permitted by {', '.join(names)}" if names else ""


def _describe_usable(usable: dict[str, Any] | None, *, is_one_machine: bool) -> str:
    if usable is None:
        return ""
    limit = "a disk" if is_one_machine else usable["limiting_node"]
    return (
        f"{usable['total_bytes'] / _GIB:.1f} GiB of large objects, with "
        f"{usable['free_bytes'] / _GIB:.1f} GiB free until {limit} is full"
    )


@app.command()
def problems(common: CommonOptions) -> None:
    """List the current problems of all nodes, each with the steps that fix it.

    Each cause comes before its symptoms. Notices follow, and need no action. The exit code is 0 if
    all nodes were checked and there is no problem, and 1 otherwise. A node that is down for
    maintenance is no problem.
    """
    response = common.connect().request("GET", "problems")
    state, unchecked = response["state"], response["unchecked_nodes"]
    is_fine = state in ("healthy", "maintenance") and not unchecked and not response["problems"]
    if common.output is Format.JSON:
        print_json(response)
    else:
        _print_problems([*response["problems"], *response.get("notices", ())], common)
        if unchecked:
            typer.echo(f"These nodes were not checked: {', '.join(unchecked)}")
        elif is_fine:
            typer.echo("No problems were found.")
        elif not response["problems"]:
            advice = f"The state is {state}. Run `rucket admin status` to see the reason."
            typer.echo(_with_connection(advice, common))
    raise typer.Exit(int(not is_fine))


def _print_problems(listed: list[dict[str, Any]], options: ConnectionOptions) -> None:
    for problem in (each for each in listed if not each.get("cause")):
        since = f", since {format_timestamp(problem['since_ms'])}" if problem["since_ms"] else ""
        summary = one_line(problem["summary"])
        typer.echo(f"{problem['severity'].upper()}: {summary} ({problem['name']}{since})")
        typer.echo(f"  {_with_connection(one_line(problem['description']), options)}")
        for symptom in (each for each in listed if each.get("cause") == problem["summary"]):
            typer.echo(f"  Symptom: {one_line(symptom['summary'])} ({symptom['name']})")
        for number, step in enumerate(problem["runbook"]["steps"], 1):
            typer.echo(f"  {number}. {_with_connection(one_line(step), options)}")
        typer.echo(f"  Manual: {problem['runbook']['manual']}\n")


def _with_connection(text: str, options: ConnectionOptions) -> str:
    """Makes the commands in a text address the same server as this command."""
    given = {"-c": options.config, "-e": options.endpoint}
    suffix = "".join(f" {flag} {shlex.quote(str(it))}" for flag, it in given.items() if it)
    return _REMOTE_COMMAND.sub(lambda found: f"`{found[1]}{suffix}`", text)


@app.command()
def history(
    time_range: Annotated[
        str, typer.Option("--range", metavar="RANGE", help="Period to show: 1h, 24h, 7d or 30d.")
    ] = "24h",
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="NAME", help="Show a single node.  [default: all nodes]"),
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """Show the recorded requests, errors, latency and disk usage."""
    query = {"range": time_range, "node": node or ""}
    response = common.connect().request("GET", "history", query=query)
    exit_if_json(response, common.output)
    rows = [
        {"time": format_timestamp(time_s * 1000)}
        | {name: each[i] for name, each in response["series"].items()}
        for i, time_s in enumerate(response["times"])
    ]
    columns: dict[str, Column] = {
        "TIME": "time",
        "REQUESTS/S": _number("requests_per_s"),
        "4XX/S": _number("client_errors_per_s"),
        "5XX/S": _number("server_errors_per_s"),
        "P50 ms": _number("latency_p50_s", 1000),
        "P99 ms": _number("latency_p99_s", 1000),
        "IN MiB/S": _number("received_bytes_per_s", 1 / _MIB),
        "OUT MiB/S": _number("sent_bytes_per_s", 1 / _MIB),
        "USED GiB": _number("used_bytes", 1 / _GIB),
    }
    print_table((row for row in rows if row["requests_per_s"] is not None), columns)
    if response["missing_nodes"]:
        names = ", ".join(response["missing_nodes"])
        typer.echo(
            f"The figures above exclude these nodes, which did not report their history: {names}",
            err=True,
        )


def _number(field: str, factor: float = 1) -> Column:
    return lambda row: "" if row[field] is None else f"{row[field] * factor:,.1f}"
