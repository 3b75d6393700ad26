"""Describes how many more nodes and disks a cluster can lose (`rucket.cluster.tolerance`)."""

from __future__ import annotations

from typing import Any

import typer


def describe_margin(margin: dict[str, Any], *, is_one_machine: bool, adjective: str = "") -> str:
    """Returns a phrase such as ``1 node or 4 data disks``."""
    if is_one_machine:
        return _counted(margin["disks"], f"{adjective}disk")
    nodes = _counted(margin["nodes"], f"{adjective}node")
    return f"{nodes} or {_counted(margin['disks'], f'{adjective}data disk')}"


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def tolerance_fields(tolerance: dict[str, Any] | None) -> dict[str, str]:
    """Returns the lines for `print_fields`."""
    if tolerance is None:
        return {}
    is_one_machine = tolerance["is_one_machine"]
    fields = {
        "can lose": describe_margin(tolerance, is_one_machine=is_one_machine, adjective="more ")
    }
    for label, kind in ("  erasure-coded", "erasure_coded"), ("  replicated", "replicated"):
        if tolerance[kind]:
            fields[label] = describe_margin(tolerance[kind], is_one_machine=is_one_machine)
    fields["  metadata"] = _counted(
        tolerance["metadata_nodes"], "disk" if is_one_machine else "node"
    )
    if tolerance["unverified_nodes"]:
        names = "the disks" if is_one_machine else ", ".join(tolerance["unverified_nodes"])
        fields["  note"] = f"The true figures may be higher until repair has checked {names}."
        if not tolerance["disks"]:
            fields["  note"] += " Until then, only `rucket cluster lost-objects` shows any loss."
    return fields


def print_tolerance(tolerance: dict[str, Any] | None, *, err: bool = False) -> None:
    """Prints the figures below the output of a command."""
    if fields := tolerance_fields(tolerance):
        width = max(map(len, fields))
        typer.echo("".join(f"\n{name:<{width}}  {text}" for name, text in fields.items()), err=err)
