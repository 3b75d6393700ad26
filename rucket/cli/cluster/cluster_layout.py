"""``rucket cluster layout``."""

from __future__ import annotations

import enum
from typing import Annotated, Any, Final

import typer

from rucket.cli.admin.client import CLUSTER_PREFIX, FULL_SCAN_TIMEOUT_S
from rucket.cli.admin.options import Column, CommonOptions, exit_if_json, print_table
from rucket.cli.output.tolerance_text import describe_margin
from rucket.console.formatting import format_bytes

EPILOG: Final = """\b
  rucket cluster layout
  rucket cluster layout --fragments-per disk
"""

_UNKNOWN: Final = "unknown"


@enum.unique
class Unit(enum.StrEnum):
    """The values of `cluster.fragments_per` that select a layout."""

    DISK = "disk"
    NODE = "node"


def layout(
    unit: Annotated[
        Unit | None,
        typer.Option("--fragments-per", help="The value of cluster.fragments_per to preview."),
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """Preview a change of cluster.fragments_per, or show the progress of a conversion.

    The command changes nothing. It shows the usable space, the data to rewrite, the failures that a
    healthy cluster survives, and the next step. It reads the metadata of all objects.
    """
    plan = common.connect().request(
        "GET",
        "layout",
        prefix=CLUSTER_PREFIX,
        query={"fragments_per": unit or ""},
        timeout_s=FULL_SCAN_TIMEOUT_S,
    )
    exit_if_json(plan, common.output)
    is_change = plan["before"]["fragments_per"] != plan["after"]["fragments_per"]
    before, after = _describe(plan["before"]), _describe(plan["after"])
    rows = [{"property": name, "now": before[name], "after": after[name]} for name in before]
    print_table(rows, {title: title for title in ("property", "now", *["after"] * is_change)})
    if not plan["after"]["tolerance"]["is_one_machine"]:
        columns: dict[str, Column] = {
            "node": "name",
            "disks": "disk_count",
            "fragments per": lambda node: node["fragments_per"] or _UNKNOWN,
        }
        typer.echo()
        print_table(plan["nodes"], columns)
    typer.echo(f"\n{_describe_data(plan, is_change=is_change)}")
    if stored := plan.get("stored"):
        layouts = (f"{format_bytes(size_bytes)} as {name}" for name, size_bytes in stored.items())
        typer.echo(f"Stored now: {', '.join(layouts)}.")
    for warning in plan["warnings"]:
        typer.echo(f"Warning: {warning}")
    typer.echo(f"Next step: {plan['next_step']}")


def _describe(view: dict[str, Any]) -> dict[str, str]:
    usable, tolerance = view["usable"], view["tolerance"]
    margins = {
        "large objects survive": tolerance["erasure_coded"] or tolerance["replicated"],
        "small objects survive": tolerance["replicated"],
        "service survives": tolerance,
    }
    return {
        "fragments per": view["fragments_per"],
        "large objects": f"{view['large_objects']} ({view['overhead']:.2f}x)",
        "usable space": format_bytes(usable["total_bytes"]) if usable else _UNKNOWN,
    } | {
        name: describe_margin(margin, is_one_machine=tolerance["is_one_machine"])
        for name, margin in margins.items()
    }


def _describe_data(plan: dict[str, Any], *, is_change: bool) -> str:
    total_bytes, pending_bytes = plan["large_bytes"], plan["pending_bytes"]
    text = (
        f"Data to rewrite: {format_bytes(pending_bytes)} of the {format_bytes(total_bytes)} in "
        f"objects and parts of {format_bytes(plan['from_bytes'])} or more."
    )
    if not pending_bytes:
        return text
    if not is_change:
        text += f" The rewrite is {100 * (total_bytes - pending_bytes) // total_bytes}% complete."
    change_bytes = plan["stored_change_bytes"]
    verb = "needs another" if change_bytes > 0 else "frees"
    return f"{text}\nThe rewrite {verb} {format_bytes(abs(change_bytes))} of disk space."
