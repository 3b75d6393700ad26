"""Builds variations of a minimal topology."""

import copy
from typing import Any

NODE = {"name": "eu-1", "port": 9000, "metrics_port": 9001}
REGION = {"name": "eu", "nodes": [NODE]}


def topology(**changes: Any) -> dict[str, Any]:
    return copy.deepcopy({"regions": [REGION], **changes})


def contained(**changes: Any) -> dict[str, Any]:
    return topology(substrate="containers", **changes)


def region(**changes: Any) -> dict[str, Any]:
    return topology(regions=[{**REGION, **changes}])


def node(**changes: Any) -> dict[str, Any]:
    return region(nodes=[{**NODE, **changes}])


def replicating(second: dict[str, Any] | None = None, **changes: Any) -> dict[str, Any]:
    """Two regions that replicate, the second one with changes of its own."""
    us = {"name": "us", "nodes": [{"name": "us-1", "port": 9100, "metrics_port": 9101}]}
    return topology(**{"replicate": True, "regions": [REGION, us | (second or {})], **changes})


def members(*numbers: int, **changes: Any) -> list[dict[str, Any]]:
    """Nodes eu-1 … on ports 9010 …; the first one with `changes`."""
    nodes = [
        {"name": f"eu-{number}", "port": 9000 + 10 * number, "metrics_port": 9001 + 10 * number}
        for number in numbers
    ]
    return [{**nodes[0], **changes}, *nodes[1:]]
