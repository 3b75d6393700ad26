"""Builds the command line of MinIO's warp, and reads its request log."""

from __future__ import annotations

import csv
import os
from compression import zstd
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from loadtests.errors import LoadTestError

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection


class WarpRequest(NamedTuple):
    """A successful operation. `end_s` is a Unix time, and a listing includes all of its pages."""

    operation: str
    end_s: float
    duration_s: float


def warp_options(connection: Connection, bucket: str, log: Path) -> list[str]:
    """Return the options that select a bucket, keep its objects and log each request."""
    return [
        *(f"--host={urlsplit(connection.endpoint).netloc}", f"--region={connection.s3_region}"),
        *(f"--bucket={bucket}", "--noclear", "--full", f"--benchdata={log}"),
    ]


def warp_environment(connection: Connection) -> dict[str, str]:
    """Return warp's environment, which keeps the credentials out of the process list."""
    return {
        "PATH": os.environ.get("PATH", os.defpath),
        "HOME": str(Path.home()),
        "WARP_ACCESS_KEY": connection.access_key_id,
        "WARP_SECRET_KEY": connection.secret_access_key,
    }


def read_warp_log(log: Path) -> list[WarpRequest]:
    """Return all operations, including the uploads that prepared the run.

    Raises:
        LoadTestError: An operation failed, or the log is empty.
    """
    with zstd.open(f"{log}.csv.zst", "rt", encoding="utf-8") as lines:
        rows = [row for row in csv.DictReader(lines, delimiter="\t") if row["end"]]
    if not rows:
        raise LoadTestError("warp recorded no requests")
    if failed := [row for row in rows if row["error"]]:
        first = failed[0]
        raise LoadTestError(
            f"warp recorded {len(failed):,} failed requests, such as {first['op']} at "
            f"{first['endpoint']}: {first['error']}"
        )
    return [
        WarpRequest(
            row["op"], datetime.fromisoformat(row["end"]).timestamp(), int(row["duration_ns"]) / 1e9
        )
        for row in rows
    ]
