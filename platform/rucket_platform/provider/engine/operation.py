"""Finds out whether the engine is destroying the stack, and which stack file the engine uses.

The provider protocol sends the same `Delete` request for `pulumi destroy` and for a resource that
the program no longer declares. Only the engine's command line distinguishes them. The protocol does
not include the stack's configuration either.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import pairwise
from pathlib import Path, PurePath
from typing import TYPE_CHECKING

import psutil
import yaml

from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from collections.abc import Sequence

_DESTROY_COMMANDS = ("destroy", "down", "dn")
_SUFFIXES = (".yaml", ".yml", ".json")
_OPTIONS_WITH_VALUES = (
    *("-C", "--cwd", "-s", "--stack", "--color", "-v", "--verbose"),
    *("--profiling", "--tracing", "--memprofilerate", "-m", "--message"),
)


def is_destroying() -> bool:
    """Whether `pulumi destroy` started this provider. False if that cannot be determined."""
    return is_destroy_command(_engine_arguments())


def is_targeted() -> bool:
    """Whether the engine changes only the resources that `--target` selects."""
    return _has_option("--target", "-t")


def is_partial() -> bool:
    """Whether `--target` or `--exclude` keeps the engine from changing some resources."""
    return is_targeted() or _has_option("--exclude")


def _has_option(*names: str) -> bool:
    return any(word.partition("=")[0] in names for word in _engine_arguments())


def current_stack_file(stack: str) -> Path | None:
    """Return the stack file of the engine that started this provider, if there is such a file."""
    return find_stack_file(stack, _engine_arguments(), Path.cwd())


def find_stack_file(stack: str, arguments: Sequence[str], directory: Path) -> Path | None:
    """Return the stack file that `pulumi` selects with these arguments in `directory`."""
    for word, following in pairwise([*arguments, ""]):
        option, _, value = word.partition("=")
        if option == "--config-file":
            return directory / (value or following)
    for parent in (directory, *directory.parents):
        for suffix in _SUFFIXES:
            if (project := parent / f"Pulumi{suffix}").is_file():
                folder = parent / (yaml.safe_load(read_text(project)).get("stackConfigDir") or "")
                file = folder / f"Pulumi.{stack}{suffix}"
                return file if file.exists() else None
    return None


def _engine_arguments() -> list[str]:
    with suppress(psutil.Error):
        for ancestor in psutil.Process().parents():
            program, *arguments = ancestor.cmdline() or [""]
            name = PurePath(program).name
            if name.startswith("pulumi") and not name.startswith("pulumi-resource-"):
                return arguments
    return []


def is_destroy_command(arguments: Sequence[str]) -> bool:
    """Whether the arguments of `pulumi` select its `destroy` command."""
    words = iter(arguments)
    for word in words:
        if word in _OPTIONS_WITH_VALUES:
            next(words, None)
        elif not word.startswith("-"):
            return word in _DESTROY_COMMANDS
    return False
