"""Evaluates a stack without the Pulumi engine, and returns the inputs of its resources."""

import json
from typing import Any

from tests.unit.platform.forked_programs import run_engineless


def given(stack: str, **changes: Any) -> dict[str, dict[str, Any]]:
    """What each resource of a stack of `infra/` is given, with `changes` of its topology."""
    return run_engineless("deployment", stack, json.dumps(changes))


def up_and_preview(stack: str, **changes: Any) -> list[Any]:
    """Return the resource inputs and stack outputs of an `up`, and of the preview that follows."""
    return run_engineless("deployment", stack, json.dumps(changes), "again")


def chart_values(resources: dict[str, dict[str, Any]], region: str) -> dict[str, Any]:
    """Return the values of a region's Helm release. A private key makes all of them a secret."""
    values = resources[f"HelmRelease {region}-pods"]["values"]
    return dict(values.get("value", values))
