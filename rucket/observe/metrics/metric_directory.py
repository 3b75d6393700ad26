"""Manages the directory in which the running server publishes its monitoring status."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from rucket.model import layout

DIRECTORY: Final = Path("run", "metrics")
"""The path of the directory, relative to the data directory."""


def empty_metric_directory(directory: Path) -> None:
    """Creates the directory and deletes the old status and the metric files of earlier releases."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for path in directory.iterdir():
        if layout.METRICS.has_file(path.name) and path.is_file():
            path.unlink()
