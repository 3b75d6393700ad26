"""Runs the image's `mc` as the image does, without any installed packages."""

import shlex
import subprocess
import sys
from pathlib import Path

from tests.support.paths import REPOSITORY


def run_image_mc(directory: Path, line: str, **variables: str) -> subprocess.CompletedProcess[str]:
    program = [sys.executable, "-I", "-S", "-B", str(REPOSITORY / "platform/image/mc.py")]
    return subprocess.run(
        [*program, *shlex.split(line)],
        env={"RUCKET_ENDPOINT_FILE": str(directory / "endpoint"), **variables},
        cwd=directory,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
