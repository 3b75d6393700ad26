"""The pass/fail thresholds of a load test, which are read from a TOML file.

    [total]                  # all operations together
    throughput_min = 500     # successful requests per second
    error_share_max = 0.001

    [operations.GetObject]   # any of these limits, for any operation
    p50_ms_max = 20
    p95_ms_max = 50
    p99_ms_max = 100
    error_share_max = 0
    throughput_min = 100

A threshold fails if its operation never ran, because an untested threshold proves nothing. A read
that returns wrong bytes always fails the run.
"""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Any

from loadtests.errors import LoadTestError
from loadtests.recording import Operation
from rucket_platform.errors import UnreadableFile
from rucket_platform.settings_file.text_file import read_toml

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

TOTAL = "total"


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits for an operation. None disables a limit."""

    p50_ms_max: float | None = None
    p95_ms_max: float | None = None
    p99_ms_max: float | None = None
    error_share_max: float | None = None
    throughput_min: float | None = None


@dataclass(frozen=True, slots=True)
class Check:
    """The result of comparing a measurement with a limit."""

    operation: str
    what: str
    limit: float
    measured: float | None
    kept: bool


def read_thresholds(path: Path) -> dict[str, Limits]:
    """Read the limits by operation name. The key `TOTAL` applies to all operations combined.

    Raises:
        LoadTestError: The file is unreadable or invalid.
    """
    try:
        content = read_toml(path)
    except UnreadableFile as error:
        raise LoadTestError(f"cannot read the thresholds file: {error}") from error
    if unknown := sorted(set(content) - {TOTAL, "operations"}):
        raise LoadTestError(
            f"{path} contains the unsupported table {unknown[0]}. Use only the `total` and "
            "`operations` tables."
        )
    found = {
        name: _limits(path, name, body) for name, body in content.get("operations", {}).items()
    }
    if TOTAL in content:
        found[TOTAL] = _limits(path, TOTAL, content[TOTAL])
    if not found:
        raise LoadTestError(f"{path} has no thresholds")
    return found


def _limits(path: Path, name: str, body: Any) -> Limits:
    known = [entry.name for entry in fields(Limits)]
    if not isinstance(body, dict):
        raise LoadTestError(f"{path}: {name} is not a table")
    if unknown := sorted(set(body) - set(known)):
        raise LoadTestError(
            f"{path}: table {name} contains the unknown threshold {unknown[0]}. Choose from: "
            f"{', '.join(known)}"
        )
    for key, value in body.items():
        if isinstance(value, bool) or not isinstance(value, int | float) or value < 0:
            raise LoadTestError(f"{path}: the threshold {name}.{key} must be a non-negative number")
    return Limits(**body)


def check_thresholds(
    thresholds: Mapping[str, Limits], operations: Mapping[str, Operation], duration_s: float
) -> list[Check]:
    """Check every limit against the operations measured over `duration_s` seconds."""
    total = Operation()
    for operation in operations.values():
        total.add(operation)
    checks = []
    for name, limits in thresholds.items():
        operation = total if name == TOTAL else operations.get(name, Operation())
        checks += _checks(name, limits, operation, duration_s)
    return checks


def _checks(name: str, limits: Limits, operation: Operation, duration_s: float) -> list[Check]:
    latency = operation.latency
    share = operation.errors.total() / operation.count if operation.count else None
    throughput = latency.count / duration_s if duration_s > 0 else None
    measured = {
        "p50_ms_max": latency.percentile_ms(0.50),
        "p95_ms_max": latency.percentile_ms(0.95),
        "p99_ms_max": latency.percentile_ms(0.99),
        "error_share_max": share,
        "throughput_min": throughput,
    }
    found = []
    for threshold, value in measured.items():
        limit = getattr(limits, threshold)
        if limit is not None:
            is_met = value is not None and (
                value >= limit if threshold.endswith("_min") else value <= limit
            )
            found.append(Check(name, threshold, limit, value, is_met))
    return found
