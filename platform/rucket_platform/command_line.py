"""Exit codes, error reporting and signal handling for the test harness commands."""

from __future__ import annotations

import argparse
import signal
import sys
import threading
import traceback
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import TYPE_CHECKING, NoReturn

from rucket_platform.errors import PlatformError
from rucket_platform.terminal_text import escaping_output

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from types import FrameType

_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class ExitCode(IntEnum):
    """The exit code of a test harness.

    Attributes:
        PASSED: All checks passed.
        FAILED: At least one check failed.
        UNJUDGED: There is no result, for example because of an invalid argument, an unreachable
            server or a bug in the harness.
        INTERRUPTED: The run was interrupted. Shells use the same code for Ctrl-C.
    """

    PASSED = 0
    FAILED = 1
    UNJUDGED = 2
    INTERRUPTED = 130


def run_command(parser: argparse.ArgumentParser, arguments: Sequence[str] | None) -> ExitCode:
    """Parse `arguments` and call the function that the parser sets as `run`.

    The first SIGINT, SIGTERM or SIGHUP starts the cleanup. Further signals do not interrupt it.
    """
    with escaping_output():
        return _run(parser.parse_args(arguments))


def _run(options: argparse.Namespace) -> ExitCode:
    previous_handlers = {number: signal.signal(number, _interrupt) for number in _SIGNALS}
    try:
        return ExitCode(options.run(options))
    except PlatformError as error:
        _notify(f"error: {error}")
        return ExitCode.UNJUDGED
    except KeyboardInterrupt:
        _notify("the run was interrupted. Cleanup is complete, and no report was written")
        return ExitCode.INTERRUPTED
    except OSError as error:
        _notify(f"error: an operating system call failed: {error}")
        return ExitCode.UNJUDGED
    except Exception:  # noqa: BLE001 -- Python's exit code 1 would look like a failed check
        traceback.print_exc()
        _notify(
            "error: the test harness itself has failed, so there is no test result. See the "
            "traceback above."
        )
        return ExitCode.UNJUDGED
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


@contextmanager
def interrupts_deferred() -> Iterator[None]:
    """Defer SIGINT, SIGTERM and SIGHUP until the block has finished."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    deferred: list[int] = []

    def defer(number: int, _: FrameType | None) -> None:
        deferred.append(number)

    previous_handlers = {number: signal.signal(number, defer) for number in _SIGNALS}
    try:
        yield
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
        if deferred:
            signal.raise_signal(deferred[0])


def number(minimum: float, maximum: float) -> Callable[[str], float]:
    """Return a parser for option values within the given limits."""

    def parse(text: str) -> float:
        with suppress(ValueError):
            if minimum <= float(text) <= maximum:
                return float(text)
        raise argparse.ArgumentTypeError(f"expected a number from {minimum:,} to {maximum:,}")

    return parse


def positive_int(text: str) -> int:
    """Parse an option value as a positive integer."""
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("the value must be at least 1")
    return number


def _interrupt(*_: object) -> NoReturn:
    for number in _SIGNALS:
        signal.signal(number, _already_interrupted)
    _notify("interrupted: cleaning up …")
    raise KeyboardInterrupt


def _already_interrupted(*_: object) -> None:
    _notify("still cleaning up …")


def _notify(line: str) -> None:
    print(line, file=sys.stderr, flush=True)  # noqa: T201 -- a command's output
