"""Find a compatible Pulumi on PATH or install the pinned version, and print its path."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from rich.console import Console

from rucket_platform.errors import PlatformError
from rucket_platform.invocation import command
from rucket_platform.tools.install import ensure_tools
from rucket_platform.tools.pinned import EXECUTABLES
from rucket_platform.tools.progress import Progress


def main(arguments: list[str] | None = None) -> int:
    """Print the paths of Pulumi's executables. Return 1 if Pulumi could not be installed."""
    argparse.ArgumentParser(prog=command("tools"), description=__doc__).parse_args(arguments)
    try:
        tools = ensure_tools(Progress(Console(stderr=True)))
    except PlatformError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201 -- a command's output
        return 1
    for executable in filter(Path.exists, (tools.directory / name for name in EXECUTABLES)):
        print(executable)  # noqa: T201 -- a command's output
    return 0


if __name__ == "__main__":
    sys.exit(main())
