"""Builds the release archives for hosts, one for each Python version and architecture.

    ~/.cache/rucket/releases/
    ├── dependencies-<digest>/    cached until the lock file changes
    └── <release>/cp315-x86_64.tar.gz
        bin/rucket{,-front,-canary}     launchers, to which the host adds a shebang line
        app/, site/                     these programs and their dependencies

A release's name consists of the version and a digest of the contents. A checkout and a wheel of the
same commit therefore deploy the same release.
"""

from __future__ import annotations

import hashlib
import shutil
import sys
import tarfile
import tempfile
import time
from pathlib import Path

from rucket_platform.image.packages import (
    canary_files,
    compile_folder,
    install_dependencies,
    install_rucket,
    public_mode,
    server_files,
)
from rucket_platform.installation import user_cache
from rucket_platform.resources import package_directory, product_version, resource
from rucket_platform.substrates.peers import locked

RELEASE = "RUCKET_RELEASE"
"""The environment variable for selecting a release that is already installed on the hosts.

That release is deployed instead of the local release.
"""

_UNUSED_ARCHIVE_LIFETIME_S = 3600
_DIGEST_LENGTH = 10
_LOCK = "locks/server.txt"
_LAUNCHER = '''"""A command of this release."""

import sys
from pathlib import Path

release = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(release / "app"), str(release / "site")]

from {module} import main

sys.exit(main())
'''
_PROGRAMS = {
    "rucket": "rucket.cli.main",
    "rucket-front": "rucket_platform.front.__main__",
    "rucket-canary": "rucket_platform.watch.__main__",
}
# The modules that the load balancer needs. They may use only the server's dependencies.
_LOAD_BALANCER_MODULES = (
    "__init__.py",
    "errors.py",
    "command_line.py",
    "terminal_text.py",
    "clients/front_control.py",
    "clients/health.py",
    "clients/outbound_proxy.py",
    "front/*.py",
)


def release_name() -> str:
    """Return the name of the release that this installation deploys."""
    inputs = {
        "lock": resource(_LOCK),
        "builder": package_directory() / "hosts" / "release.py",
        **server_files(),
        **canary_files(),
        **_load_balancer_modules(),
    }
    content = hashlib.sha256()
    for name, path in sorted(inputs.items()):
        content.update(f"{name} {hashlib.sha256(path.read_bytes()).hexdigest()}\n".encode())
    return f"{product_version()}-{content.hexdigest()[:_DIGEST_LENGTH]}"


def build_archive(release: str, machine: str, python_version: tuple[int, int]) -> Path:
    """Return the archive for an architecture and Python version, building it if necessary.

    Args:
        release: The result of `release_name()`.
        machine: The host's architecture, such as `x86_64`.
        python_version: The host's Python version.

    Raises:
        ImageError: An installation failed. The message includes the end of pip's output.
    """
    releases = user_cache() / "releases"
    archive = releases / release / f"cp{python_version[0]}{python_version[1]}-{machine}.tar.gz"
    releases.mkdir(parents=True, exist_ok=True)
    with locked(releases):  # all projects of this user share the directory
        if not archive.exists():
            _build(archive, machine, python_version)
        archive.parent.touch()
        _remove_unused(releases)
    return archive


def _build(archive: Path, machine: str, python_version: tuple[int, int]) -> None:
    releases, release = archive.parents[1], archive.parent.name
    archive.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=releases, prefix="building-") as staging:
        folder = Path(staging) / "release"
        (folder / "bin").mkdir(parents=True)
        for name, module in _PROGRAMS.items():
            (folder / "bin" / name).write_text(_LAUNCHER.replace("{module}", module))
        dependencies = _dependencies(Path(staging), machine, python_version)
        install_rucket(folder / "app")
        install_load_balancer(folder / "app")
        compile_folder(folder / "app", python_version, f"/opt/rucket/{release}/app")
        packed = Path(staging) / "archive"
        with tarfile.open(packed, "w:gz", compresslevel=1) as file:
            file.add(folder, arcname=".", filter=_owned_by_root)
            file.add(dependencies, arcname="site", filter=_owned_by_root)
        packed.replace(archive)


def _remove_unused(releases: Path) -> None:
    """Remove archives that have not been used recently.

    Recently used archives are kept, because another project may still be uploading them.
    """
    for folder in {archive.parent for archive in releases.glob("*/*.tar.gz")}:
        if time.time() - folder.stat().st_mtime > _UNUSED_ARCHIVE_LIFETIME_S:
            shutil.rmtree(folder, ignore_errors=True)


def install_load_balancer(app: Path) -> None:
    """Copy the modules of the load balancer into `app`."""
    for name, module in _load_balancer_modules().items():
        (app / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(module, app / name)


def _load_balancer_modules() -> dict[str, Path]:
    package = package_directory()
    modules = (path for pattern in _LOAD_BALANCER_MODULES for path in package.glob(pattern))
    return {str(path.relative_to(package.parent)): path for path in modules}


def _dependencies(staging: Path, machine: str, python_version: tuple[int, int]) -> Path:
    """Return the directory with Rucket's dependencies, installing them if necessary."""
    lock = resource(_LOCK)
    cache_key = f"{machine} {python_version} {sys.version_info[:2]}\n{lock.read_text()}"
    name = f"dependencies-{hashlib.sha256(cache_key.encode()).hexdigest()[:_DIGEST_LENGTH]}"
    folder = staging.parent / name
    if not folder.exists():
        site = staging / "site"
        install_dependencies(lock, site, machine, python_version)
        compile_folder(site, python_version, "/opt/rucket/site")
        site.rename(folder)
    return folder


def _owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.mode = public_mode(entry.mode)
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry
