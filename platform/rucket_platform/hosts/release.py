"""Rucket as it is copied to hosts: one archive for each Python version and architecture.

```
~/.cache/rucket/releases/
├── dependencies-<digest>/    kept until the lock changes
└── <release>/cp311-x86_64.tar.gz
    bin/rucket, bin/rucket-front    without their first line, which names the host's Python
    app/, site/   Rucket with its front, and what both depend on
```
A release is named after its version and a digest of its contents. A checkout and a wheel of the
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
    compile_folder,
    install_dependencies,
    install_rucket,
    public_mode,
    server_files,
)
from rucket_platform.installation import user_cache
from rucket_platform.resources import package_directory, product_version, resource
from rucket_platform.substrates.neighbours import locked

RELEASE = "RUCKET_RELEASE"
"""Names a release that hosts have already, to be run instead of the installed one."""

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
_PROGRAMS = {"rucket": "rucket.cli.main", "rucket-front": "rucket_platform.front.__main__"}
# Of `rucket_platform`: what the front runs of, and nothing that the server doesn't depend on.
_FRONT = ("__init__.py", "errors.py", "command_line.py", "clients/health.py", "front/*.py")


def release_name() -> str:
    """Return the name of the release that this installation deploys."""
    inputs = {
        "lock": resource(_LOCK),
        "builder": package_directory() / "hosts" / "release.py",
        **server_files(),
        **_front_modules(),
    }
    content = hashlib.sha256()
    for name, path in sorted(inputs.items()):
        content.update(f"{name} {hashlib.sha256(path.read_bytes()).hexdigest()}\n".encode())
    return f"{product_version()}-{content.hexdigest()[:_DIGEST_LENGTH]}"


def build_archive(release: str, machine: str, python_version: tuple[int, int]) -> Path:
    """Return the archive for hosts of a kind; it is made if it isn't there yet.

    Args:
        release: `release_name()`.
        machine: As the host calls its architecture.
        python_version: Of the host's Python.

    Raises:
        ImageError: Something can't be installed; carries the installer's last words.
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
    with tempfile.TemporaryDirectory(dir=releases, prefix="building-") as draft:
        folder = Path(draft) / "release"
        (folder / "bin").mkdir(parents=True)
        for name, module in _PROGRAMS.items():
            (folder / "bin" / name).write_text(_LAUNCHER.replace("{module}", module))
        dependencies = _dependencies(Path(draft), machine, python_version)
        install_rucket(folder / "app")
        install_front(folder / "app")
        compile_folder(folder / "app", python_version, f"/opt/rucket/{release}/app")
        packed = Path(draft) / "archive"
        with tarfile.open(packed, "w:gz", compresslevel=1) as file:
            file.add(folder, arcname=".", filter=_owned_by_root)
            file.add(dependencies, arcname="site", filter=_owned_by_root)
        packed.replace(archive)


def _remove_unused(releases: Path) -> None:
    """Remove old archives. Another project may still be uploading a recently used archive."""
    for folder in {archive.parent for archive in releases.glob("*/*.tar.gz")}:
        if time.time() - folder.stat().st_mtime > _UNUSED_ARCHIVE_LIFETIME_S:
            shutil.rmtree(folder, ignore_errors=True)


def install_front(app: Path) -> None:
    """Copy the modules of the load balancer into `app`."""
    for name, module in _front_modules().items():
        (app / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(module, app / name)


def _front_modules() -> dict[str, Path]:
    package = package_directory()
    modules = (path for pattern in _FRONT for path in package.glob(pattern))
    return {str(path.relative_to(package.parent)): path for path in modules}


def _dependencies(draft: Path, machine: str, python_version: tuple[int, int]) -> Path:
    """The folder with what Rucket depends on; it is made if it isn't there yet."""
    lock = resource(_LOCK)
    wanted = f"{machine} {python_version} {sys.version_info[:2]}\n{lock.read_text()}"
    name = f"dependencies-{hashlib.sha256(wanted.encode()).hexdigest()[:_DIGEST_LENGTH]}"
    folder = draft.parent / name
    if not folder.exists():
        site = draft / "site"
        install_dependencies(lock, site, machine, python_version)
        compile_folder(site, python_version, "/opt/rucket/site")
        site.rename(folder)
    return folder


def _owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.mode = public_mode(entry.mode)
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry
