"""Runs the scratch server of a rehearsal, and removes its data."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from typing import TYPE_CHECKING

import msgspec

from rucket_platform.child_process import child_process
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import PlatformError
from rucket_platform.rehearse.outcome import Outcome

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rucket_platform.rehearse.secrets_file import SavedRegion

_INHERITED = re.compile(r"PATH|HOME|LD_LIBRARY_PATH|SSL_CERT_(FILE|DIR)|PYTHON\w+")
"""The variables that Python needs to start and to find the system's CAs."""


def rehearse_region(
    region: SavedRegion, backup: str, parent: Path, flags: Sequence[str] = ()
) -> Outcome:
    """Rehearse the named backup, or the newest backup if the name is empty.

    Args:
        flags: Further options for `rucket restore`.

    Raises:
        PlatformError: No directory can be created in `parent`.
    """
    started_s = time.monotonic()
    with ExitStack() as stack:
        with interrupts_deferred():
            directory = _create_directory(parent)
            stack.callback(_remove_directory, directory)
        outcome = _run_server(region, backup, directory, flags)
    outcome.total_s = time.monotonic() - started_s
    return outcome


def _create_directory(parent: Path) -> str:
    try:
        return tempfile.mkdtemp(prefix="rucket-rehearsal-", dir=parent.absolute())
    except OSError as error:
        raise PlatformError(
            f"cannot create a directory in {parent}: {error.strerror}. Choose another "
            "--scratch-dir."
        ) from error


def _remove_directory(directory: str) -> None:
    with interrupts_deferred():
        shutil.rmtree(directory)


def _run_server(region: SavedRegion, backup: str, directory: str, flags: Sequence[str]) -> Outcome:
    # The settings go through a pipe, so that no file or process list shows the saved keys.
    command = [sys.executable, "-P", "-X", "utf8", "-m", "rucket", "restore", "-c", "/dev/stdin"]
    command += [f"--rehearse-in={directory}", f"--backup={backup}", *flags]
    command += ["--", region.backup_target]
    environment = {name: value for name, value in os.environ.items() if _INHERITED.fullmatch(name)}
    pipe = subprocess.PIPE
    with child_process(command, env=environment, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        output, errors = process.communicate(region.restore_settings().encode())
    try:
        return msgspec.json.decode(output, type=Outcome)
    except msgspec.DecodeError:
        reason = errors.decode(errors="replace").strip().rpartition("\n")[2]
    if not reason.startswith("rucket: "):
        reason = f"the scratch server exited with code {process.returncode}. {reason}".strip()
    reason = re.sub(r"/dev/stdin(, line \d+)?", "the secrets file", reason)
    return Outcome([reason.removeprefix("rucket: ")])
