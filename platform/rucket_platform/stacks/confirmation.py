"""Asks the operator before `up` erases data or replaces a machine."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from rucket_platform.errors import StackError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.stacks.workspace import Workspace

_QUESTION = "Type yes to continue: "


def confirm(
    workspace: Workspace, find_destructive: Callable[[], Sequence[str]], log: Callable[[str], None]
) -> None:
    """Return if the update may proceed. Only a project that opts in asks, and only on a terminal.

    Args:
        find_destructive: Previews the update, and describes its destructive changes.

    Raises:
        StackError: The operator has declined, or has edited the stack file in the meantime.
    """
    if not workspace.confirms or not _is_interactive():
        return
    previewed = _content(workspace)
    changes = find_destructive()
    if changes:
        log(f"This update of stack {workspace.stack} will:")
        for change in changes:
            log(f"  - {change}")
        sys.stderr.write(_QUESTION)
        sys.stderr.flush()
        if sys.stdin.readline().strip().lower() != "yes":
            raise StackError(
                "the update was not confirmed, so nothing was changed. Edit the stack file, or "
                "repeat the command and type yes. The option --yes skips this question."
            )
    if _content(workspace) != previewed:
        raise StackError(
            f"{workspace.stack_file} has changed since the preview, so nothing was deployed. "
            "Repeat the command."
        )


def _is_interactive() -> bool:
    # Some CI systems give their jobs a terminal.
    is_ci = os.environ.get("CI", "").lower() not in ("", "0", "false")
    return not is_ci and all(one is not None and one.isatty() for one in (sys.stdin, sys.stderr))


def _content(workspace: Workspace) -> bytes | None:
    return workspace.stack_file.read_bytes() if workspace.stack_file.exists() else None
