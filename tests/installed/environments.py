"""Virtual environments and shells that know nothing of the checkout."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
from rich.console import Console

from rucket_platform.tools.install import ensure_tools
from rucket_platform.tools.pinned import cache_directory
from rucket_platform.tools.progress import Progress
from tests.support.paths import REPOSITORY
from tests.support.server import free_ports
from tests.support.terminal import Terminal

PIP = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")
_NOT_INHERITED = ("PULUMI_", "RUCKET_", "PYTHON", "AWS_", "VIRTUAL_ENV")


def install(archive: Path, directory: Path) -> Path:
    """Create an environment with only the package and its kits, in the locked versions."""
    lock = (REPOSITORY / "platform" / "locks" / "dev.txt").read_text()
    pins = re.findall(r"^([\w.-]+)(?:\[.*\])?(==[^\\\n]+)", lock, re.MULTILINE)
    constraints = directory / "constraints.txt"
    constraints.write_text("\n".join(map("".join, pins)))
    venv = directory / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    arguments = ("install", "--no-compile", "--constraint", constraints, f"{archive}[kits]")
    subprocess.run([*PIP, "--python", venv / "bin/python", *arguments], check=True)
    return venv


def use_free_ports(stack_file):
    text = stack_file.read_text()
    if "replicate: true" in text:
        text = text.replace("metrics_port:", "geo_port: 0, metrics_port:")
    pattern = re.compile(r"(?<=port: )\d+")
    ports = iter(free_ports(len(pattern.findall(text))))
    stack_file.write_text(pattern.sub(lambda _: str(next(ports)), text))


@contextmanager
def user_terminal(venv: Path, home: Path) -> Iterator[Terminal]:
    """A shell in an empty directory. `pulumi` is on PATH, and `.venv` is not yet activated.

    All processes that use the directory `home` are killed afterwards.
    """
    tools = ensure_tools(Progress(Console(stderr=True)))
    own = Path(sys.executable).parent
    path = [part for part in os.environ["PATH"].split(os.pathsep) if Path(part) != own]
    directory = home / "storage"
    directory.mkdir()
    (directory / ".venv").symlink_to(venv)
    environment = {
        **{key: value for key, value in os.environ.items() if not key.startswith(_NOT_INHERITED)},
        "PATH": os.pathsep.join([str(tools.directory), *path]),
        "PULUMI_HOME": str(home / "pulumi-home"),
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION": "true",
        "RUCKET_TOOLS_DIR": str(cache_directory()),
    }
    try:
        yield Terminal(directory, environment)
    finally:
        for process in psutil.process_iter():
            with suppress(psutil.Error):
                if f"{home}/" in " ".join([*process.cmdline(), process.cwd() + "/"]):
                    process.kill()
