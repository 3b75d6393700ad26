"""Builds the wheel and installs it into a new virtual environment outside the checkout."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.installed.environments import PIP, install, user_terminal
from tests.support.paths import REPOSITORY
from tests.support.terminal import Terminal


@pytest.fixture(scope="session")
def venv(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Contains the wheel with its extras, in the locked versions, and nothing else."""
    directory = tmp_path_factory.mktemp("installed")
    build = ("wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", directory, REPOSITORY)
    subprocess.run([*PIP, *build], check=True)
    (wheel,) = directory.glob("*.whl")
    return install(wheel, directory)


@pytest.fixture
def terminal(venv: Path, tmp_path: Path) -> Iterator[Terminal]:
    with user_terminal(venv, tmp_path) as opened:
        yield opened
