"""The parts of ``rucket geo status`` that show the backlogs and the effects of an outage."""

from __future__ import annotations

from typing import Any

import typer

from rucket.cli.admin.options import Column, print_table
from rucket.cli.geo.comparison import format_time
from rucket.cli.output.terminal_text import one_line

_BOUNDS = {"at-least": "at least ", "at-most": "at most "}
_DIRECTIONS = {"outgoing": "to", "incoming": "from"}


def outgoing_amount(peer: dict[str, Any], field: str) -> str:
    """Formats a value of the outgoing backlog."""
    return _amount(peer["outgoing"], field)


def print_backlogs(peers: list[dict[str, Any]]) -> None:
    """Prints both directions for each peer, and the buckets that lag most, unless nothing waits."""
    rows = []
    for peer in peers:
        for field, preposition in _DIRECTIONS.items():
            if (report := peer.get(field)) is not None:
                place = {"backlog": f"{preposition} {peer['name']}", "accuracy": report["accuracy"]}
                rows += [report | place | {"bucket": "(all)"}]
                rows += [each | place for each in report["buckets"]]
    if any(row["objects"] != 0 or row["age_s"] != 0 for row in rows):
        typer.echo()
        columns: dict[str, Column] = {
            "backlog": "backlog",
            "bucket": "bucket",
            "age": lambda row: _amount(row, "age_s"),
            "objects": lambda row: _amount(row, "objects"),
            "bytes": lambda row: _amount(row, "size_bytes"),
        }
        print_table(rows, columns)


def print_outage(peer: dict[str, Any]) -> None:
    """Prints whether a peer confirms changes or is away, and what waits for it."""
    name, since_ms = peer["name"], peer.get("away_since_ms")
    if since_ms is not None:
        typer.echo(
            f"\n{name} has been away since {format_time(since_ms)}. Changes succeed without it, so "
            "keep clients out of that region until it has caught up."
        )
    if obstacle := peer.get("obstacle"):
        typer.echo(
            f"\nChanges to buckets and identities can get 503 because of {name}. "
            f"{one_line(obstacle)}"
        )
    if count := peer.get("unconfirmed_changes"):
        items = "1 bucket or identity" if count == 1 else f"{count:,} buckets or identities"
        typer.echo(f"\nChanges to {items} are in force here, but {name} has not confirmed them.")
    if count := peer.get("held_buckets"):
        buckets = "1 bucket" if count == 1 else f"{count:,} buckets"
        typer.echo(
            f"\nObjects in {buckets} may not expire without {name}, so this region can fill up. "
            f"For a long outage, run `rucket geo away {name}`"
        )


def _amount(report: dict[str, Any], field: str) -> str:
    if (value := report[field]) is None:
        return "unknown"
    if field == "age_s":
        return f"{value:.1f} s"
    return f"{_BOUNDS.get(report.get('accuracy', ''), '')}{value:,}"
