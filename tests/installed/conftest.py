"""Builds the wheel and installs it into a new virtual environment outside the checkout."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
from rich.console import Console

from rucket_platform.tools.install import ensure_tools
from rucket_platform.tools.pinned import cache_directory
from rucket_platform.tools.progress import Progress
from tests.deploy.project import REPOSITORY
from tests.support.terminal import Terminal

_PIP = ("-m", "pip", "--quiet", "--disable-pip-version-check")
_NOT_INHERITED = ("PULUMI_", "RUCKET_", "PYTHON", "AWS_", "VIRTUAL_ENV")


@pytest.fixture(scope="session")
def venv(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Contains the wheel with its extras, in the locked versions, and nothing else."""
    directory = tmp_path_factory.mktemp("installed")
    build = ("wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", directory, REPOSITORY)
    subprocess.run([sys.executable, *_PIP, *build], check=True)
    (wheel,) = directory.glob("*.whl")
    lock = (REPOSITORY / "platform" / "locks" / "dev.txt").read_text()
    pins = re.findall(r"^([\w.-]+)(?:\[.*\])?(==[^\\\n]+)", lock, re.MULTILINE)
    constraints = directory / "constraints.txt"
    constraints.write_text("\n".join(map("".join, pins)))
    made = directory / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", made], check=True)
    install = ("install", "--no-compile", "--constraint", constraints, f"{wheel}[kits]")
    subprocess.run([sys.executable, *_PIP, "--python", made / "bin/python", *install], check=True)
    return made


@pytest.fixture
def terminal(venv: Path, tmp_path: Path) -> Iterator[Terminal]:
    """A shell in an empty directory. `pulumi` is on PATH, and `.venv` is not yet activated."""
    tools = ensure_tools(Progress(Console(stderr=True)))
    own = Path(sys.executable).parent
    path = [part for part in os.environ["PATH"].split(os.pathsep) if Path(part) != own]
    directory = tmp_path / "storage"
    directory.mkdir()
    (directory / ".venv").symlink_to(venv)
    environment = {
        **{key: value for key, value in os.environ.items() if not key.startswith(_NOT_INHERITED)},
        "PATH": os.pathsep.join([str(tools.directory), *path]),
        "PULUMI_HOME": str(tmp_path / "pulumi-home"),
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION": "true",
        "RUCKET_TOOLS_DIR": str(cache_directory()),
    }
    yield Terminal(directory, environment)
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            if f"{tmp_path}/" in " ".join([*process.cmdline(), process.cwd() + "/"]):
                process.kill()
