"""The protocol between a child process and the supervisor.

A child inherits its parameters and settings in memory through the fork, because other users could
read a command line, an environment or a file. The child reports through a pipe with these lines::

    ready               the child is operational
    refused REASON      the child is exiting, and a restart would not help
    detached            the child has shut down, but may be unable to exit (`stuck_readers`)

Finally, the child exits with an `ExitCode`. Unless it has refused to run, a child that exits is
restarted.

The supervisor stops a child with SIGUSR1 instead of SIGTERM. Shells, ``timeout`` and systemd send
SIGTERM to all processes at once, but the node must outlive the gateways that depend on it.
"""

from __future__ import annotations

import enum
import signal
from typing import Final

from rucket.model.errors import (
    ConfigurationError,
    CorruptionError,
    DataDirectoryError,
    OperatingError,
    UnknownFormatError,
)

STOP_SIGNAL: Final = signal.SIGUSR1

READY: Final = b"ready"
REFUSED: Final = b"refused "
DETACHED: Final = b"detached"
LINE_SIZE_BYTES_MAX: Final = 4096


@enum.unique
class ExitCode(enum.IntEnum):
    """The exit codes of server processes. The command line also uses codes 0 to 2."""

    DRAINED = 0
    OPERATING_ERROR = 1
    CONFIGURATION_ERROR = 2
    REFUSED = 3


FINAL_EXIT_CODES: Final = frozenset({ExitCode.CONFIGURATION_ERROR, ExitCode.REFUSED})
"""The exit codes after which restarting the child would not help."""


def exit_code_of(error: OperatingError) -> ExitCode:
    """Returns the exit code for a process that is terminated by `error`."""
    match error:
        case ConfigurationError():
            return ExitCode.CONFIGURATION_ERROR
        case CorruptionError() | UnknownFormatError() | DataDirectoryError():
            return ExitCode.REFUSED
        case _:
            return ExitCode.OPERATING_ERROR
