"""Finds out whether the engine is destroying the stack.

The provider protocol sends the same `Delete` request for `pulumi destroy` and for a resource that
the program no longer declares. Only the engine's command line distinguishes them.
"""

from __future__ import annotations

from pathlib import PurePath
from typing import TYPE_CHECKING

import psutil

if TYPE_CHECKING:
    from collections.abc import Sequence

_DESTROY_COMMANDS = ("destroy", "down", "dn")
_OPTIONS_WITH_VALUES = (
    *("-C", "--cwd", "-s", "--stack", "--color", "-v", "--verbose"),
    *("--profiling", "--tracing", "--memprofilerate", "-m", "--message"),
)


def is_destroying() -> bool:
    """Whether `pulumi destroy` started this provider. False if that cannot be determined."""
    try:
        for ancestor in psutil.Process().parents():
            program, *arguments = ancestor.cmdline() or [""]
            name = PurePath(program).name
            if name.startswith("pulumi") and not name.startswith("pulumi-resource-"):
                return is_destroy_command(arguments)
    except psutil.Error:
        return False
    return False


def is_destroy_command(arguments: Sequence[str]) -> bool:
    """Whether the arguments of `pulumi` select its `destroy` command."""
    words = iter(arguments)
    for word in words:
        if word in _OPTIONS_WITH_VALUES:
            next(words, None)
        elif not word.startswith("-"):
            return word in _DESTROY_COMMANDS
    return False
