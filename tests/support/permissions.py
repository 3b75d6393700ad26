"""Makes file permissions apply to Rucket, whether or not the tests run as root."""

from __future__ import annotations

import os
import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.support.server import rucket_command

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


def unprivileged_rucket() -> list[str]:
    """Returns a command that runs `rucket` without root's right to ignore permissions."""
    rights = "-dac_override,-dac_read_search"
    prefix = ["setpriv", f"--bounding-set={rights}", f"--inh-caps={rights}"]
    return [*(prefix if os.geteuid() == 0 else ()), *rucket_command()]


def run_unprivileged(*arguments: str | Path) -> tuple[int, str]:
    """Runs a `rucket` command, and returns its exit code and its output as a single line."""
    command = [*unprivileged_rucket(), *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    return done.returncode, " ".join((done.stdout + done.stderr).split())


@contextmanager
def forbidden(*paths: Path) -> Iterator[None]:
    """Denies all access to the paths inside the context."""
    modes = {path: path.stat().st_mode for path in paths}
    for path in paths:
        path.chmod(0)
    try:
        yield
    finally:
        for path, mode in modes.items():
            path.chmod(mode)
