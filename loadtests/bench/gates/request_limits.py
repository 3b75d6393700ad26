"""The regression gate for the number of system calls, messages and syncs per cluster request."""

import json
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError

FORMAT_VERSION = 1

Limits = dict[str, dict[str, float]]
"""Counts indexed by request type, then column."""


def find_violations(measured: Limits, limits: Limits, tolerance: float) -> list[str]:
    """Return a message for each count that exceeds its limit by more than the tolerance.

    An excess of 1 is always tolerated.
    """
    lines = []
    for kind, columns in measured.items():
        for column, count in columns.items():
            limit = limits.get(kind, {}).get(column, 0.0)
            if count > max(limit * (1 + tolerance), limit + 1):
                lines.append(
                    f"{kind} is over budget: measured {count:.1f} {column}, but the limit is "
                    f"{limit:.1f}"
                )
    return lines


def read_limits(path: Path) -> Limits:
    """Read the limits saved by `write_limits`.

    Raises:
        EndpointError: The file is missing or invalid.
    """
    try:
        document = json.loads(path.read_text(encoding="utf-8"))
        if document["format_version"] != FORMAT_VERSION:
            raise EndpointError(
                f"{path} has format version {document['format_version']}, but only version 1 is "
                "supported"
            )
        limits: Limits = document["requests"]
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise EndpointError(f"cannot read limits from {path}: {error!r}") from error
    return limits


def write_limits(path: Path, measured: Limits) -> None:
    """Store these counts as the new limits."""
    document = {"format_version": FORMAT_VERSION, "requests": measured}
    path.write_text(json.dumps(document, indent=2) + "\n", encoding="utf-8")
