"""Options shared by the commands that work directly on a server's files."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

SettingsFileOption = Annotated[
    Path | None, typer.Option("-c", "--config", metavar="FILE", help="Configuration file.")
]
DataDirOption = Annotated[
    Path | None,
    typer.Option("-d", "--data-dir", metavar="DIR", help="Data directory (storage.data_dir)."),
]
ConfirmedOption = Annotated[
    bool, typer.Option("--yes", help="Apply the change. Without this option, only show the plan.")
]
