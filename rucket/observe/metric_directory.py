"""Manages the directory in which the server's processes store their metric files.

Each process maps its own files, which are named after its slot (``gateway-0``) instead of its PID.
A restarted process therefore continues from its predecessor's values, so counters never decrease
and files do not accumulate. When a process exits, only its live gauges are removed. These are the
gauges with a mode such as ``livesum``, which covers only running processes.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

DIRECTORY: Final = Path("run", "metrics")
"""The path of the directory, relative to the data directory."""

_logger = logging.getLogger(__name__)


def empty_metric_directory(directory: Path) -> None:
    """Creates the directory and deletes the metrics and the status of a previous server run."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for path in (*directory.glob("*.db"), *directory.glob("*.json")):
        path.unlink()


def remove_live_gauges(directory: Path, name: str) -> None:
    """Deletes the live gauges of the exited process `name`.

    If a file cannot be deleted, the stale values remain until the replacement process overwrites
    them. The error is only logged, because the supervisor must keep running.
    """
    for path in directory.glob(f"gauge_live*_{name}.db"):
        try:
            path.unlink(missing_ok=True)
        except OSError as error:
            _logger.warning("cannot remove a stale metric file of process %s: %s", name, error)
