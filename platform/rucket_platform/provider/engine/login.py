"""Finds the user's selected Pulumi backend and stored logins."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

_PULUMI_CLOUD = "https://api.pulumi.com"


def selected_backend(project: Mapping[str, Any]) -> str | None:
    """Return the backend that plain `pulumi` would use for a project, or None if none is set."""
    declared = project.get("backend")
    choices = (
        os.environ.get("PULUMI_BACKEND_URL"),
        declared.get("url") if isinstance(declared, dict) else None,
        _credentials(credentials_directory()).get("current"),
        _PULUMI_CLOUD if os.environ.get("PULUMI_ACCESS_TOKEN") else None,
    )
    return next((str(choice) for choice in choices if choice), None)


def credentials_directory() -> Path:
    """Return the directory in which `pulumi login` stores the user's logins."""
    override = os.environ.get("PULUMI_CREDENTIALS_PATH") or os.environ.get("PULUMI_HOME")
    return Path(override) if override else Path.home() / ".pulumi"


def has_login(directory: Path, backend_url: str) -> bool:
    """Return whether `directory` stores a login for the backend."""
    return backend_url in (_credentials(directory).get("accessTokens") or {})


def without_secrets(backend_url: str) -> str:
    """Return the URL without its user information and query, which may contain a password."""
    return re.sub(r"(?<=://)[^/]*@", "", backend_url.partition("?")[0])


def _credentials(directory: Path) -> dict[str, Any]:
    try:
        stored = json.loads((directory / "credentials.json").read_text(encoding="utf-8"))
    except OSError, ValueError:
        return {}
    return stored if isinstance(stored, dict) else {}
