"""Finds the files that a release publishes, and runs `verify` against what they start."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from rucket_platform.resources import product_version
from tests.support.paths import REPOSITORY

VERSION = product_version()
_DIST = REPOSITORY / "dist"


def artifact(name: str) -> Path:
    """Return a path below `dist`. A missing artifact fails the test instead of skipping it."""
    path = _DIST / name
    if not path.exists():
        pytest.fail(f"{path} does not exist. Run `make release-rehearsal` to build and test it.")
    return path


def verify_options(name: str) -> list[str]:
    """Return the options that keep a report, and that allow for a slow machine."""
    return ["--timeout-s", "600", "--report", str(_DIST / "rehearsal" / name)]


def verify_endpoint(name: str, endpoint: str, access_key: str, secret_key: str) -> None:
    command = [sys.executable, "-m", "rucket_platform.ctl", "verify", "--endpoint", endpoint]
    credentials = {
        "AWS_ACCESS_KEY_ID": access_key,
        "AWS_SECRET_ACCESS_KEY": secret_key,
        "AWS_DEFAULT_REGION": "us-east-1",
    }
    result = subprocess.run(
        [*command, *verify_options(name)],
        env=os.environ | credentials,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
