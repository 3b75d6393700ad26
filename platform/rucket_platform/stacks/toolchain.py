"""Selects the Python toolchain of a project that does not name one.

Without that option, Pulumi 3.227 and later search the program's directory and all its parents for
`uv.lock` and `poetry.lock`. Inside an application's repository, Pulumi would then run the program
in the application's environment, or install the application's packages into Rucket's environment.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import yaml

from rucket_platform.errors import StackError
from rucket_platform.installation import project_file
from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from pathlib import Path

GENERATED: Final = "Created with Rucket"
"""The start of the description of every project that `rucketctl init` has written."""

_LOCK_FILES: Final = ("uv.lock", "poetry.lock")
_OPTION: Final = "toolchain: pip"


def select_toolchain(directory: Path) -> Path | None:
    """Add `toolchain: pip` to a project that needs it, and return the file if it was changed.

    A project is left alone if its lock file provides the packages that its program imports.

    Raises:
        StackError: A lock file would select the wrong environment, and the edit is not possible.
    """
    file = project_file(directory)
    if file is None:
        return None
    project = yaml.safe_load(read_text(file))
    runtime = _runtime_of(project)
    if runtime.get("name") != "python" or "toolchain" in runtime["options"]:
        return None
    is_generated = str(project.get("description")).startswith(GENERATED)
    lock = _find_lock(directory / str(project.get("main") or ""))
    if lock is None and not is_generated:
        return None
    if lock is not None and _provides(lock, "rucket" if is_generated else "pulumi"):
        return None
    runtime["options"]["toolchain"] = "pip"
    with suppress(OSError, UnicodeError, yaml.YAMLError):
        edited = _with_option(file.read_bytes().decode())
        if yaml.safe_load(edited) == {**project, "runtime": runtime}:
            file.write_bytes(edited.encode())
            return file
    if lock is None:
        return None
    raise StackError(
        f"Pulumi would run the program in the environment of {lock}, and {file} could not be "
        f"changed to prevent that. Add `{_OPTION}` to `runtime.options` in that file."
    )


def _runtime_of(project: dict[str, Any]) -> dict[str, Any]:
    runtime = project.get("runtime")
    if not isinstance(runtime, dict):
        return {"name": runtime, "options": {}}
    return {**runtime, "options": dict(runtime.get("options") or {})}


def _find_lock(program: Path) -> Path | None:
    """Search in the order in which Pulumi does."""
    program = program.resolve()
    locks = (folder / name for name in _LOCK_FILES for folder in (program, *program.parents))
    return next((lock for lock in locks if lock.exists()), None)


def _provides(lock: Path, package: str) -> bool:
    text = lock.read_text(encoding="utf-8", errors="replace")
    return re.search(rf'^name = "{package}"$', text, re.MULTILINE) is not None


def _with_option(text: str) -> str:
    """Insert the option as text, which preserves the file's comments and layout."""
    newline = "\r\n" if "\r\n" in text else "\n"
    root = yaml.compose(text)
    assert root is not None
    runtime = next(value for key, value in root.value if key.value == "runtime")
    if isinstance(runtime, yaml.ScalarNode):
        before, after = text[: runtime.start_mark.index], text[runtime.end_mark.index :]
        lines = (before.rstrip(), "  name: python", "  options:", f"    {_OPTION}{after}")
        return newline.join(lines)
    options = next((value for key, value in runtime.value if key.value == "options"), None)
    if isinstance(options, yaml.MappingNode) and options.value:
        mapping, entry = options, _OPTION
    else:
        mapping, entry = runtime, f"options: {{{_OPTION}}}"
    first = mapping.value[0][0].start_mark
    separator = ", " if mapping.flow_style else newline + " " * first.column
    return f"{text[: first.index]}{entry}{separator}{text[first.index :]}"
