"""Finds Helm on PATH, or installs Helm from conda-forge into the user's cache.

`python -m rucket_platform.tools.helm` installs Helm if necessary and prints its path.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING

lazy from rich.console import Console

from rucket_platform.errors import ToolError
from rucket_platform.tools.build_process import run_build
from rucket_platform.tools.pinned import cache_directory, release_platform
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from pathlib import Path

HELM_VERSION = "4.2.0"
_INSTALL_TIMEOUT_S = 300.0
_ADVICE = "install Helm 3.14 or newer: https://helm.sh/docs/intro/install"


def ensure_helm(progress: Progress) -> Path | str:
    """Return the Helm executable, installing it with micromamba if necessary.

    Raises:
        ToolError: Helm is missing and could not be installed.
    """
    return shutil.which("helm") or ensure_pinned_helm(progress)


def ensure_pinned_helm(progress: Progress) -> Path:
    """Like `ensure_helm`, but ignores a Helm on PATH."""
    cached = cache_directory() / f"helm-{HELM_VERSION}-{release_platform()}"
    helm = cached / "bin" / "helm"
    if os.access(helm, os.X_OK):
        return helm
    micromamba = shutil.which("micromamba")
    if micromamba is None:
        raise ToolError(f"neither helm nor micromamba is on PATH. To continue, {_ADVICE}")
    package = f"kubernetes-helm={HELM_VERSION}"
    with progress.step(
        f"installing Helm {HELM_VERSION} (first run only)", typical_duration="a few seconds"
    ):
        command = [
            micromamba,
            "create",
            "--yes",
            "--prefix",
            str(cached),
            "--channel",
            "conda-forge",
        ]
        try:
            code, text = run_build([*command, package], timeout_s=_INSTALL_TIMEOUT_S)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise ToolError(
                f"micromamba can't install Helm: {error}. To continue, {_ADVICE}"
            ) from error
        if code != 0:
            raise ToolError(
                f"micromamba can't install Helm. To continue, {_ADVICE}\n{text[-2000:]}"
            )
    return helm


def main() -> int:
    """Print the path of Helm. Returns 1 if Helm could not be installed."""
    try:
        print(ensure_helm(Progress(Console(stderr=True))))  # noqa: T201 -- a command's output
    except ToolError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
