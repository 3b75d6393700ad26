"""Prepares the image's build context: dependencies, Rucket and the image's own files.

    <directory>/
    ├── Dockerfile, rucket, rucket.toml     from platform/image
    ├── minio, mc.py, curl.py               from platform/image, for MinIO's Compose files
    ├── site/     the dependencies of platform/locks/server.txt, as wheels for the image's Python
    ├── app/      rucket/ · rucket-<version>.dist-info/ · healthcheck.py · the modules of mc.py
    │             rucket_platform/, with only the modules of the canary
    └── data/     empty, the initial content of a new volume

All bytecode is compiled here, because the image runs read-only and cannot cache bytecode.
"""

from __future__ import annotations

import hashlib
import shutil
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket_platform.image.packages import (
    compile_folder,
    install_dependencies,
    install_rucket,
    make_world_readable,
)
from rucket_platform.resources import product_version, resource

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

PYTHON_VERSION = (3, 15)
"""The base image's Python version, which determines the compatible wheels and bytecode."""

ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Maps the engine's architecture names to the names in wheel tags."""

_PROGRAMS = ("rucket", "minio", "mc.py", "curl.py")
_MODULES = ("healthcheck.py", "mc_buckets.py", "mc_client.py", "mc_copy.py")
_IMAGE_FILES = ("Dockerfile", "rucket.toml", *_PROGRAMS)
_DIGEST_FILE = "site.sha256"
_INSTALL_PATH = "/opt/rucket"


@dataclass(frozen=True, slots=True)
class ContextPlan:
    """The parameters of a build context.

    Attributes:
        directory: The context directory. It is created if necessary.
        architecture: A key of `ARCHITECTURES`.
        python_version: The Python version of the base image.
    """

    directory: Path
    architecture: str
    python_version: tuple[int, int] = PYTHON_VERSION


def prepare_context(plan: ContextPlan, report: Callable[[str], None]) -> str:
    """Prepare the build context and return Rucket's version.

    Installed dependencies are reused if the lock file and the architecture are unchanged.

    Raises:
        ImageError: An installation failed. The message includes the end of pip's output.
    """
    plan.directory.mkdir(parents=True, exist_ok=True)
    source = resource("image")
    for name in _IMAGE_FILES:
        shutil.copy(source / name, plan.directory / name)
    (plan.directory / "data").mkdir(exist_ok=True)
    _install_dependencies(plan, report)
    report("Rucket")
    _install_rucket(plan, source)
    for name in _PROGRAMS:
        (plan.directory / name).chmod(0o755)
    for name in (*_IMAGE_FILES, "site", "app", "data"):
        make_world_readable(plan.directory / name)
    return product_version()


def _install_dependencies(plan: ContextPlan, report: Callable[[str], None]) -> None:
    lock = resource("locks/server.txt")
    target = f"{plan.architecture} {plan.python_version} {sys.version_info[:2]}"
    digest = hashlib.sha256(f"{target}\n{lock.read_text()}".encode()).hexdigest()
    digest_file, site = plan.directory / _DIGEST_FILE, plan.directory / "site"
    if digest_file.exists() and digest_file.read_text() == digest:
        report("dependencies are already installed")
        return
    report("dependencies")
    digest_file.unlink(missing_ok=True)
    install_dependencies(lock, site, ARCHITECTURES[plan.architecture], plan.python_version)
    compile_folder(site, plan.python_version, _INSTALL_PATH)
    digest_file.write_text(digest)


def _install_rucket(plan: ContextPlan, source: Path) -> None:
    app = plan.directory / "app"
    install_rucket(app)
    for name in _MODULES:
        shutil.copy(source / name, app)
    compile_folder(app, plan.python_version, _INSTALL_PATH)
