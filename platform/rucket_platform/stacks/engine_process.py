"""Runs one update, preview or destroy, and passes the engine's events on.

The Automation API starts Pulumi up to five more times for each operation, and importing it costs as
much as a small program. The events are those of `--event-log`, as in that API.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

Event = dict[str, Any]

_POLL_PERIOD_S: Final = 0.1


@dataclass(frozen=True, slots=True)
class EngineProcess:
    """How Pulumi runs for a stack.

    Attributes:
        variables: The additions to this process's environment.
        log: The file that gets the engine's complete output.
    """

    executable: Path
    directory: Path
    variables: Mapping[str, str]
    log: Path

    def run(self, arguments: Sequence[str], on_event: Callable[[Event], None]) -> str | None:
        """Run a command. Returns None if it succeeds, and its error output otherwise."""
        self.log.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (
            tempfile.NamedTemporaryFile(prefix="rucket-events-") as events,
            tempfile.TemporaryFile() as errors,
            self.log.open("wb", buffering=0) as log,
        ):
            self.log.chmod(0o600)
            with subprocess.Popen(
                [self.executable, *arguments, "--non-interactive", "--event-log", events.name],
                cwd=self.directory,
                # Some releases of Pulumi hide `--event-log` without this variable.
                env={**os.environ, **self.variables, "PULUMI_DEBUG_COMMANDS": "true"},
                stdout=log,
                stderr=errors,
            ) as process:
                _follow(process, events.read, on_event)
            errors.seek(0)
            log.write(text := errors.read())
        if process.returncode == 0:
            return None
        return text.decode(errors="replace").strip() or f"Pulumi exited with {process.returncode}"


def _follow(
    process: subprocess.Popen[bytes], read: Callable[[], bytes], on_event: Callable[[Event], None]
) -> None:
    """Pass on each complete line. A killed engine can leave an incomplete line at the end."""
    rest, has_ended = b"", False
    while not has_ended:
        with suppress(subprocess.TimeoutExpired):
            process.wait(_POLL_PERIOD_S)
            has_ended = True
        *lines, rest = (rest + read()).split(b"\n")
        for line in lines:
            on_event(json.loads(line))
