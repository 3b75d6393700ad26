"""Build Rucket's container image from the installed package."""

from __future__ import annotations

import argparse
import json
import platform
import subprocess
import sys
from importlib.metadata import distribution
from pathlib import Path

from rich.console import Console

from rucket_platform.clients.container_engine import connect_engine
from rucket_platform.errors import PlatformError
from rucket_platform.image.build import BuiltImage, ImagePlan, build
from rucket_platform.image.context import ARCHITECTURES, ContextPlan, prepare_context
from rucket_platform.installation import user_cache
from rucket_platform.invocation import command
from rucket_platform.resources import checkout
from rucket_platform.tools.progress import Progress

_DEFAULT_BASE = "python:3.15-slim"
_DEFAULT_TAG = "rucket:latest"
_MEBIBYTE = 1024 * 1024


def main(arguments: list[str] | None = None) -> int:
    """Build the image. Returns 1 if the build fails."""
    options = _parser().parse_args(arguments)
    try:
        image = _build(options)
    except PlatformError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201 -- a command's output
        return 1
    added_bytes = image.size_bytes - image.base_size_bytes
    print(  # noqa: T201 -- a command's output
        f"built image {image.tag} with ID {image.id}. Its size is "
        f"{image.size_bytes / _MEBIBYTE:.0f} MiB, which is {added_bytes / _MEBIBYTE:.0f} MiB more "
        f"than the base image {options.base}"
    )
    return 0


def _build(options: argparse.Namespace) -> BuiltImage:
    progress = Progress(Console(stderr=True))
    client = connect_engine()
    try:
        with progress.step("preparing wheels", typical_duration="15 seconds") as show:
            context = ContextPlan(options.directory, options.arch)
            version = prepare_context(context, show)
        plan = ImagePlan(
            context=options.directory,
            tag=options.tag,
            base=options.base,
            architecture=options.arch,
            arguments={"VERSION": version, "REVISION": _revision()},
        )
        with progress.step("building the image", typical_duration="5 seconds") as show:
            return build(client, plan, show)
    finally:
        client.close()


def _revision() -> str:
    """Return the commit that Rucket was checked out or installed from, or "" if it is unknown."""
    repository = checkout()
    if repository is None:
        origin = json.loads(distribution("rucket").read_text("direct_url.json") or "{}")
        return str(origin.get("vcs_info", {}).get("commit_id", ""))
    git = ["git", "-C", str(repository), "describe", "--always", "--dirty", "--abbrev=40"]
    try:
        result = subprocess.run(git, capture_output=True, text=True, timeout=30, check=False)
    except OSError, subprocess.TimeoutExpired:
        return ""
    return result.stdout.strip() if result.returncode == 0 else ""


def _local_architecture() -> str:
    machine = platform.machine()
    known = {wheel: name for name, wheel in ARCHITECTURES.items()} | {"arm64": "arm64"}
    return known.get(machine, machine)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=command("image"), description=__doc__)
    parser.add_argument(
        "--base", default=_DEFAULT_BASE, help="base image, which must include Python 3.15"
    )
    parser.add_argument("--tag", default=_DEFAULT_TAG, help="name of the image")
    parser.add_argument("--arch", default=_local_architecture(), choices=sorted(ARCHITECTURES))
    repository = checkout()
    context = (user_cache() if repository is None else repository / "dist") / "image"
    parser.add_argument("--directory", type=Path, default=context, help="build context")
    return parser


if __name__ == "__main__":
    sys.exit(main())
