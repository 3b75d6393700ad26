"""Lets plain `pulumi` find the provider when the virtual environment is not activated.

Pulumi looks for `pulumi-resource-rucket` on PATH and in its plugin directory, but not in the
virtual environment that `Pulumi.yaml` names. The program therefore installs a launcher in the
plugin directory before it declares a resource. All projects share the launcher, so each project
also records its own Python interpreter to avoid running another project's version of Rucket.
"""

from __future__ import annotations

import os
import sys
import tempfile
from functools import cache
from pathlib import Path

import pulumi
from pulumi.runtime.mocks import MockMonitor
from pulumi.runtime.settings import get_monitor

from rucket_platform.installation import enclosing_project
from rucket_platform.provider.schema.provider_schema import EXECUTABLE, PACKAGE, VERSION

_INTERPRETERS = "rucket-projects"
_LAUNCHER = f"""#!/bin/sh
# Installed by Rucket. Starts the provider of the project in which Pulumi runs.
interpreters=$(dirname -- "$0")/../../{_INTERPRETERS}
project=$(pwd -P)
while :; do
    recorded=$(cat "$interpreters$project/python" 2>/dev/null)
    for python in "$RUCKET_PYTHON" "$recorded" "$project/.venv/bin/python" "$project/venv/bin/python"; do
        [ -x "$python" ] && exec "$python" -P -m rucket_platform.provider "$@"
    done
    [ -f "$project/Pulumi.yaml" ] || [ -f "$project/Pulumi.yml" ] || [ "$project" = / ] && break
    project=$(dirname -- "$project")
done
echo "Cannot find Rucket for the project in $(pwd). Activate its virtual environment." >&2
exit 1
"""  # noqa: E501 -- a shell script


@cache
def make_provider_discoverable() -> None:
    """Install the provider launcher, unless the Pulumi program was started by `rucketctl`."""
    monitor = get_monitor()
    if monitor is None or isinstance(monitor, MockMonitor) or os.environ.get("RUCKET_PYTHON"):
        return
    home = Path(os.environ.get("PULUMI_HOME") or Path.home() / ".pulumi")
    try:
        install_launcher(home, enclosing_project(Path.cwd()) or Path.cwd(), sys.executable)
    except OSError as error:
        pulumi.log.warn(
            f"Cannot install Rucket's provider in {home}: {error}. Pulumi can still find the "
            f"program {EXECUTABLE} if you activate the virtual environment."
        )


def install_launcher(pulumi_home: Path, project: Path, python: str) -> Path:
    """Record that `project` runs the provider with `python`, and return the launcher's path."""
    record = pulumi_home.joinpath(_INTERPRETERS, *project.resolve().parts[1:], "python")
    launcher = pulumi_home / "plugins" / f"resource-{PACKAGE}-v{VERSION}" / EXECUTABLE
    _replace(record, python, 0o600)
    _replace(launcher, _LAUNCHER, 0o700)
    return launcher


def _replace(file: Path, text: str, mode: int) -> None:
    if file.is_file() and file.read_text(encoding="utf-8") == text:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(
        "w", encoding="utf-8", dir=file.parent, delete=False
    ) as temporary:
        temporary.write(text)
    Path(temporary.name).chmod(mode)
    Path(temporary.name).replace(file)
