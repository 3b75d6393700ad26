"""Gets the operator's consent before `up` or `down` erases data or replaces a machine."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from rucket_platform.errors import StackError
from rucket_platform.invocation import confirmed_command
from rucket_platform.provider.erasure import CONSENT, has_consent

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.stacks.workspace import Workspace

_QUESTION = "Type yes to continue: "


def give_consent() -> None:
    """Let the engine erase data for the rest of this process."""
    os.environ[CONSENT] = "yes"


def withhold_consent() -> None:
    """Keep the engine from erasing data, even if the operator has consented."""
    os.environ.pop(CONSENT, None)


def is_interactive() -> bool:
    """Whether somebody can answer a question."""
    # Some CI systems give their jobs a terminal.
    is_ci = os.environ.get("CI", "").lower() not in ("", "0", "false")
    return not is_ci and all(one is not None and one.isatty() for one in (sys.stdin, sys.stderr))


def confirm(
    workspace: Workspace,
    name: str,
    find_destructive: Callable[[], Sequence[str]],
    log: Callable[[str], None],
) -> None:
    """Return if the command `name` may proceed, and give the consent if it is destructive.

    Args:
        find_destructive: Describes the destructive changes.

    Raises:
        StackError: Nobody has confirmed the changes, or the stack file has changed meanwhile.
    """
    if has_consent():
        return
    previewed = _content(workspace)
    changes = find_destructive()
    if changes:
        log(f"In stack {workspace.stack}, `{name}` will:")
        for change in changes:
            log(f"  - {change}")
        if not (is_interactive() and _answers_yes()):
            raise StackError(
                f"these steps were not confirmed, so `{name}` has stopped. Type yes on a terminal, "
                f"or run `{confirmed_command(name, workspace.stack)}`."
            )
    if _content(workspace) != previewed:
        raise StackError(
            f"{workspace.stack_file} has changed since the preview, so `{name}` has stopped. "
            "Repeat the command."
        )
    if changes:
        give_consent()


def _answers_yes() -> bool:
    sys.stderr.write(_QUESTION)
    sys.stderr.flush()
    return sys.stdin.readline().strip().lower() == "yes"


def _content(workspace: Workspace) -> bytes | None:
    return workspace.stack_file.read_bytes() if workspace.stack_file.exists() else None
