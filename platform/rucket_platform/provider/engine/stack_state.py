"""Reads the resources in a stack's state.

The provider protocol omits `protect` and `retainOnDelete`. The state has both, whether they come
from a resource option, a parent, a transform or `pulumi state protect`.
"""

from __future__ import annotations

import json
import os
import subprocess
from contextlib import suppress
from typing import Any, Final

import psutil

from rucket_platform.errors import ResourceRefused

Resource = dict[str, Any]

_TIMEOUT_S: Final = 120
_SECRET_SIGNATURE: Final = "4dabf18193072939515e22adb298388d"


def read_resources(stack: str, *, with_secrets: bool = False) -> list[Resource]:
    """Return the resources of the stack `ORGANIZATION/PROJECT/STACK`.

    Raises:
        ResourceRefused: The state cannot be read.
    """
    organization, _, name = stack.split("/")
    # All backends except Pulumi Cloud use this organization, and some of them reject it.
    selected = name if organization == "organization" else stack
    arguments = ["stack", "export", "--non-interactive", "--stack", selected]
    # These variables are options of the running command.
    variables = {key: it for key, it in os.environ.items() if not key.startswith("PULUMI_OPTION_")}
    try:
        result = subprocess.run(
            [_executable(), *arguments, *["--show-secrets"] * with_secrets],
            env=variables | {"PULUMI_SKIP_UPDATE_CHECK": "true"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=_TIMEOUT_S,
            check=True,
        )
        deployment = json.loads(result.stdout).get("deployment") or {}
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        reason = str(getattr(error, "stderr", None) or error).strip().rstrip(".")
        raise ResourceRefused(
            f"Rucket cannot read the state of stack {name}, which records what is protected: "
            f"{reason}. No bucket or identity was removed. Make sure that `pulumi stack export` "
            "works without a prompt, and run `up` again."
        ) from error
    return list(deployment.get("resources") or ())


def _executable() -> str:
    """Prefer the engine itself, which need not be on PATH."""
    with suppress(psutil.Error):
        if (parent := psutil.Process().parent()) is not None and parent.name() == "pulumi":
            return parent.exe()
    return "pulumi"


def plaintext(value: Any) -> Any:
    """Unwrap the decrypted secrets in a value from an exported state."""
    if isinstance(value, list):
        return [plaintext(item) for item in value]
    if not isinstance(value, dict):
        return value
    if _SECRET_SIGNATURE in value and "plaintext" in value:
        return plaintext(json.loads(value["plaintext"]))
    return {key: plaintext(item) for key, item in value.items()}
