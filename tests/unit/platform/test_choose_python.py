"""Which Python the environment is made of."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from rucket_platform import choose_python as module
from rucket_platform.choose_python import choose_python

if TYPE_CHECKING:
    from pathlib import Path


def _interpreter(directory: Path, exit_code: int) -> str:
    path = directory / "python3"
    path.write_text(f"#!/bin/sh\nexit {exit_code}\n")
    path.chmod(0o755)
    return str(path)


def test_an_optimised_python_is_kept(tmp_path: Path) -> None:
    """Whatever the system has."""
    system = _interpreter(tmp_path, 0)

    assert choose_python("/opt/python", "'--enable-optimizations' '--with-lto'", system) == (
        "/opt/python"
    )


def test_another_gives_way_to_that_of_the_system(tmp_path: Path) -> None:
    """Which was compiled with optimisations."""
    system = _interpreter(tmp_path, 0)

    assert choose_python("/opt/python", "'--enable-shared'", system) == system


@pytest.mark.parametrize("exit_code", [1, None])
def test_it_stays_where_the_system_has_none_that_will_do(
    tmp_path: Path, exit_code: int | None
) -> None:
    """One that is too old, or can't make environments; or none at all."""
    system = str(tmp_path / "none") if exit_code is None else _interpreter(tmp_path, exit_code)

    assert choose_python("/opt/python", "", system) == "/opt/python"


def test_it_needs_no_environment() -> None:
    """Run by its path, without site packages, it prints an interpreter that works."""
    command = [sys.executable, "-I", "-S", module.__file__]
    chosen = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    subprocess.run([chosen, "-c", "import ensurepip, venv"], check=True)
