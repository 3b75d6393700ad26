"""Keeps text from users and other stores from controlling the operator's terminal.

`escaping_output` covers everything that a command prints. It cannot tell a line break in a name
from the end of a line, so code that prints a name within a line also calls `one_line`.
"""

from __future__ import annotations

import codecs
import io
import os
import re
import sys
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import TYPE_CHECKING, Any, Final, TextIO, cast

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_CONTROLS: Final = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def escape_controls(text: str) -> str:
    """Escapes control characters other than line feeds and tabs, in a way that keeps JSON valid."""
    return _CONTROLS.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def one_line(text: str) -> str:
    """Escapes all control characters."""
    return escape_controls(text).replace("\n", "\\n").replace("\t", "\\t")


class _EscapingStream:
    def __init__(self, stream: TextIO) -> None:
        if isinstance(stream, io.TextIOWrapper) and codecs.lookup(stream.encoding).name == "ascii":
            # Typer would write UTF-8 directly to the buffer of such a stream, without escaping.
            stream.reconfigure(encoding="utf-8", errors="replace")
        self.unescaped = stream

    def write(self, text: str) -> int:
        self.unescaped.write(escape_controls(text))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        self.write("".join(lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self.unescaped, name)


@contextmanager
def escaping_output() -> Iterator[None]:
    """Escapes the control characters in standard output and standard error."""
    output, errors = (
        cast("TextIO", each and _EscapingStream(unescaped(each)))
        for each in (sys.stdout, sys.stderr)
    )
    with redirect_stdout(output), redirect_stderr(errors):
        try:
            yield
        finally:
            _flush_quietly(output)


def _flush_quietly(stream: TextIO | None) -> None:
    """Keeps Python from printing an error at exit if the reader, such as `head`, has exited."""
    if stream is None:
        return
    try:
        stream.flush()
    except BrokenPipeError:
        descriptor = os.open(os.devnull, os.O_WRONLY)
        os.dup2(descriptor, stream.fileno())
        os.close(descriptor)
    except OSError, ValueError:
        return  # Python reports these errors when it exits.


def unescaped(stream: TextIO) -> TextIO:
    """Returns the stream for colors and progress bars. The caller escapes its own text."""
    return stream.unescaped if isinstance(stream, _EscapingStream) else stream
