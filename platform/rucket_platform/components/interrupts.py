"""Keeps a traceback from hiding the reason why the engine stopped the Pulumi program."""

from __future__ import annotations

import os
import signal
import sys
import threading

# With this exit code, the language host reports a failure without adding a message.
_EXIT_ALREADY_REPORTED = 32


def exit_quietly_when_interrupted() -> None:
    """Exit on the SIGINT that follows a failed update, unless the program handles the signal."""
    if (
        any(word.endswith("pulumi-language-python-exec") for word in sys.orig_argv)
        and threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    ):
        signal.signal(signal.SIGINT, lambda *_: os._exit(_EXIT_ALREADY_REPORTED))
