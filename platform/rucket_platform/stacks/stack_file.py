"""Keeps Pulumi's encryption salt out of checked-in stack files.

The engine writes a salt into every stack file that it reads. The salt belongs to this machine's
passphrase and is useless elsewhere. The state also holds the salt, and `rucketctl env` makes Pulumi
read it from there. A file that contains encrypted values keeps its salt.
"""

from __future__ import annotations

import json
import re
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket_platform.stacks.workspace import Workspace

_SALT_LINE = re.compile(r"^encryptionsalt: *(\S+) *(\n|\Z)", re.MULTILINE)
_ENCRYPTED_VALUE = re.compile(r"\bsecure:")


@contextmanager
def engine_stack_file(
    workspace: Workspace, fetch_salt: Callable[[], str | None] | None = None
) -> Iterator[str | None]:
    """Yield the path of a temporary copy of the stack file, which the engine may rewrite.

    Yields None if the engine must use the original. A salt that plain `pulumi` has left in the
    original is removed if the state has the same salt.

    Args:
        workspace: The workspace that owns the stack file.
        fetch_salt: Fetches the salt from the backend if the state is not stored locally.

    Raises:
        UnreadableFile: The stack file has an encoding that the engine cannot read.
    """
    file = workspace.stack_file
    if file.exists():
        read_text(file)  # Pulumi's own error does not explain a wrong encoding.
    if workspace.uses_login:  # plain `pulumi` needs the salt in the stack file
        yield None
        return
    if _SALT_LINE.search(read_text(file)):
        salt = _state_salt(workspace) or (fetch_salt() if fetch_salt is not None else None)
        text = read_text(file)  # The user may have saved the file while the salt was fetched.
        if (stripped := remove_salt(text, salt)) != text:
            file.write_bytes(stripped.encode())
    with tempfile.TemporaryDirectory(prefix="rucket-stack-") as directory:
        copy = Path(directory) / f"Pulumi.{workspace.stack}.yaml"
        copy.write_bytes(file.read_bytes())
        yield str(copy)


def remove_salt(text: str, state_salt: str | None) -> str:
    """Remove the salt from a stack file if the Pulumi state stores the same salt.

    A file that contains encrypted values keeps its salt.
    """
    found = _SALT_LINE.search(text)
    if found is None or found[1] != state_salt or _ENCRYPTED_VALUE.search(text):
        return text
    return text[: found.start()] + text[found.end() :]


def _state_salt(workspace: Workspace) -> str | None:
    try:
        checkpoint = json.loads(workspace.checkpoint.read_text(encoding="utf-8"))
    except FileNotFoundError, ValueError:
        return None
    latest = checkpoint.get("checkpoint", {}).get("latest") or {}
    providers = latest.get("secrets_providers") or {}
    salt = (providers.get("state") or {}).get("salt")
    return None if salt is None else str(salt)
