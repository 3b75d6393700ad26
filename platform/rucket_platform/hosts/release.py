"""Rucket as it is copied to hosts: one archive for each Python version and architecture.

```
<repository>/dist/releases/
├── dependencies-<digest>/    kept until the lock changes
└── <release>/cp311-x86_64.tar.gz
    bin/rucket, bin/rucket-front    without their first line, which names the host's Python
    app/, site/   Rucket with its front, and what both depend on
```
A release is called by its version and a digest of all that it is made from, so that colleagues who
have the same commit mean the same one.
"""

from __future__ import annotations

import hashlib
import shutil
import sys
import tarfile
import tempfile
import tomllib
from pathlib import Path

from rucket_platform.image.packages import compile_folder, install_dependencies, install_rucket
from rucket_platform.substrates.turns import locked

RELEASE = "RUCKET_RELEASE"
"""Names a release that hosts have already, to be run in place of this checkout."""

_REPOSITORY = Path(__file__).resolve().parents[3]
_DIGEST_LENGTH = 10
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
    """What the release of this checkout is called."""
    project = _REPOSITORY / "pyproject.toml"
    lock = _REPOSITORY / "platform" / "locks" / "server.txt"
    sources = sorted(
        path
        for path in (_REPOSITORY / "rucket").rglob("*")
        if path.is_file() and "__pycache__" not in path.parts
    )
    content = hashlib.sha256()
    for path in (project, lock, Path(__file__), *sources, *_front_modules()):
        name = path.name if path == Path(__file__) else str(path.relative_to(_REPOSITORY))
        content.update(f"{name} {hashlib.sha256(path.read_bytes()).hexdigest()}\n".encode())
    version = tomllib.loads(project.read_text(encoding="utf-8"))["project"]["version"]
    return f"{version}-{content.hexdigest()[:_DIGEST_LENGTH]}"


def build_archive(release: str, machine: str, python_version: tuple[int, int]) -> Path:
    """Return the archive for hosts of a kind; it is made if it isn't there yet.

    Args:
        release: `release_name()`.
        machine: As the host calls its architecture.
        python_version: Of the host's Python.

    Raises:
        ImageError: Something can't be installed; carries the installer's last words.
    """
    releases = _REPOSITORY / "dist" / "releases"
    archive = releases / release / f"cp{python_version[0]}{python_version[1]}-{machine}.tar.gz"
    releases.mkdir(parents=True, exist_ok=True)
    with locked(releases):  # other stacks of this checkout build there, too
        if not archive.exists():
            _build(archive, machine, python_version)
    return archive


def _build(archive: Path, machine: str, python_version: tuple[int, int]) -> None:
    """Make the archive, and remove those of other releases."""
    releases, release = archive.parents[1], archive.parent.name
    archive.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=releases, prefix="building-") as draft:
        folder = Path(draft) / "release"
        (folder / "bin").mkdir(parents=True)
        for name, module in _PROGRAMS.items():
            (folder / "bin" / name).write_text(_LAUNCHER.replace("{module}", module))
        dependencies = _dependencies(Path(draft), machine, python_version)
        install_rucket(_REPOSITORY, folder / "app")
        install_front(folder / "app")
        compile_folder(folder / "app", python_version, f"/opt/rucket/{release}/app")
        packed = Path(draft) / "archive"
        with tarfile.open(packed, "w:gz", compresslevel=1) as file:
            file.add(folder, arcname=".", filter=_owned_by_root)
            file.add(dependencies, arcname="site", filter=_owned_by_root)
        packed.replace(archive)
    for other in releases.glob("*/*.tar.gz"):
        if other.parent != archive.parent:
            shutil.rmtree(other.parent, ignore_errors=True)


def install_front(app: Path) -> None:
    """Lay the front into `app`."""
    package = Path(__file__).parents[1]
    for module in _front_modules():
        place = app / package.name / module.relative_to(package)
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(module, place)


def _front_modules() -> list[Path]:
    package = Path(__file__).parents[1]
    return sorted(path for pattern in _FRONT for path in package.glob(pattern))


def _dependencies(draft: Path, machine: str, python_version: tuple[int, int]) -> Path:
    """The folder with what Rucket depends on; it is made if it isn't there yet."""
    lock = _REPOSITORY / "platform" / "locks" / "server.txt"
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
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry
