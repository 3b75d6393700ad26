"""Lets the Automation API run a Pulumi executable at any path."""

from __future__ import annotations

import tempfile
from pathlib import Path

from pulumi import automation


class PulumiExecutable(automation.PulumiCommand):
    """A Pulumi executable. The SDK's class requires it to be in `bin/`."""

    def __init__(self, executable: Path) -> None:
        with tempfile.TemporaryDirectory(prefix="rucket-pulumi-") as root:
            (Path(root) / "bin").symlink_to(executable.parent)
            super().__init__(root=root)
        self.command = str(executable)
