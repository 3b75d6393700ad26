"""Reports the current step of a long operation and its usual duration.

On a terminal, a single status line is updated in place. Otherwise, a plain line is printed every 15
seconds, so that a long build does not appear to hang.
"""

from __future__ import annotations

import threading
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING, TextIO, cast

from rucket_platform.terminal_text import escape_controls, one_line, unescaped

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rich.console import Console

_TERMINAL_PERIOD_S = 0.5
_PLAIN_PERIOD_S = 15.0


class Progress:
    """Reports steps on a console."""

    def __init__(self, console: Console, *, plain_period_s: float = _PLAIN_PERIOD_S) -> None:
        self._console = console
        if console.is_terminal:
            console.file = unescaped(cast("TextIO", console.file))
        self._plain_period_s = plain_period_s

    def log(self, line: str) -> None:
        """Print a line."""
        self._console.print(escape_controls(line), markup=False, highlight=False, soft_wrap=True)

    @contextmanager
    def step(
        self, title: str, *, typical_duration: str, keep_detail: bool = False
    ) -> Iterator[Callable[[str], None]]:
        """Show `title` as in progress until the block exits.

        Args:
            keep_detail: Whether the line that reports completion includes the last detail text.

        Yields:
            A function that updates the detail text after the title.
        """
        started = time.monotonic()
        detail = [""]

        def show(text: str) -> None:
            detail[0] = one_line(text)

        def suffix() -> str:
            return f", {detail[0]}" if detail[0] else ""

        def line() -> str:
            return (
                f"{title}: {_format_duration(time.monotonic() - started)} (usually "
                f"{typical_duration}){suffix()}"
            )

        finished = threading.Event()
        live = self._report_on_terminal if self._console.is_terminal else self._report_in_lines
        reporter = threading.Thread(target=live, args=(line, finished), daemon=True)
        reporter.start()
        try:
            yield show
        finally:
            finished.set()
            reporter.join()
        duration = _format_duration(time.monotonic() - started)
        self.log(f"{title}: done in {duration}{suffix() if keep_detail else ''}")

    def _report_on_terminal(self, line: Callable[[], str], finished: threading.Event) -> None:
        with self._console.status(line()) as status:
            while not finished.wait(_TERMINAL_PERIOD_S):
                status.update(line())

    def _report_in_lines(self, line: Callable[[], str], finished: threading.Event) -> None:
        self.log(line())
        while not finished.wait(self._plain_period_s):
            self.log(line())


def _format_duration(seconds: float) -> str:
    minutes, rest = divmod(int(seconds), 60)
    return f"{minutes}:{rest:02d}"
