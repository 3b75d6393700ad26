"""Find a compatible Pulumi on PATH or install the pinned version, and print its path."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from rich.console import Console

from rucket_platform.errors import PlatformError
from rucket_platform.invocation import command
from rucket_platform.tools.install import ensure_tools, ensure_yaml_host
from rucket_platform.tools.pinned import EXECUTABLES
from rucket_platform.tools.progress import Progress


def main(arguments: list[str] | None = None) -> int:
    """Print the paths of Pulumi's executables. Return 1 if Pulumi could not be installed."""
    parser = argparse.ArgumentParser(prog=command("tools"), description=__doc__)
    parser.add_argument(
        "--yaml",
        action="store_true",
        help="also build the language host for Pulumi YAML (needs Go)",
    )
    options = parser.parse_args(arguments)
    progress = Progress(Console(stderr=True))
    try:
        tools = ensure_tools(progress)
        executables = [tools.directory / name for name in EXECUTABLES]
        if options.yaml:
            executables.append(ensure_yaml_host(tools, progress))
    except PlatformError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201 -- a command's output
        return 1
    for executable in filter(Path.exists, executables):
        print(executable)  # noqa: T201 -- a command's output
    return 0


if __name__ == "__main__":
    sys.exit(main())
