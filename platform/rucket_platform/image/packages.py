"""Installs Rucket and its locked dependencies into folders, for a Python that may be another one.

What runs from such a folder needs neither pip nor a network.
"""

from __future__ import annotations

import shutil
import stat
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from rucket_platform.errors import ImageError
from rucket_platform.resources import product_version, resource
from rucket_platform.tools.build_process import run_build

# What old and new systems' C libraries can load: Debian 12 has glibc 2.36.
_PLATFORM_TAGS = ("manylinux_2_28", "manylinux_2_17", "manylinux2014")
# Sources of compiled modules, type stubs, the packages' own tests: the server reads none of it.
_NOT_NEEDED = ("*.pyi", "*.pyx", "*.pxd", "*.c", "*.h")
_PIP_TIMEOUT_S = 600
_METADATA = """Metadata-Version: 2.4
Name: rucket
Version: {version}
License-Expression: Apache-2.0
License-File: LICENSE
"""


def install_dependencies(
    lock: Path, site: Path, machine: str, python_version: tuple[int, int]
) -> None:
    """Install what `lock` names into `site`, in place of what is there.

    Args:
        lock: Requirements with their hashes.
        machine: As wheels call it, such as `x86_64`.
        python_version: Which wheels fit.

    Raises:
        ImageError: Something can't be installed; carries the installer's last words.
    """
    remove(site)
    version = f"{python_version[0]}{python_version[1]}"
    _pip(
        "--no-deps",
        "--no-compile",
        "--require-hashes",
        "--only-binary=:all:",
        "--no-binary=pysyncobj",  # pure Python, published as source alone
        "--implementation=cp",
        f"--python-version={version}",
        f"--abi=cp{version}",
        "--abi=abi3",
        "--abi=none",
        *(f"--platform={tag}_{machine}" for tag in _PLATFORM_TAGS),
        f"--target={site}",
        f"--requirement={lock}",
    )
    _prune(site)


def server_files() -> dict[str, Path]:
    """Return the files of the installed server, by their path relative to `site-packages`.

    Raises:
        ImageError: The package `rucket` is not installed.
    """
    # The platform never imports the server. Looking up the package does not run it.
    spec = find_spec("rucket")
    if spec is None or spec.origin is None or not spec.submodule_search_locations:
        raise ImageError(
            f"{sys.executable} cannot find the package rucket. Reinstall Rucket, and check that "
            f"your project has no module named rucket.py."
        )
    package = Path(spec.origin).parent
    return {
        str(path.relative_to(package.parent)): path
        for path in sorted(package.rglob("*"))
        if path.is_file() and "__pycache__" not in path.relative_to(package).parts
    }


def install_rucket(app: Path) -> None:
    """Copy the installed server into `app`, replacing its contents.

    Raises:
        ImageError: The package `rucket` is not installed.
    """
    remove(app)
    for name, source in server_files().items():
        (app / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, app / name)
    # The server and vulnerability scanners read the version from the package metadata.
    metadata = app / f"rucket-{product_version()}.dist-info"
    (metadata / "licenses").mkdir(parents=True)
    shutil.copyfile(resource("LICENSE"), metadata / "licenses" / "LICENSE")
    (metadata / "METADATA").write_text(_METADATA.format(version=product_version()))


def public_mode(mode: int) -> int:
    """Return the permissions that a file with `mode` gets when it is shipped.

    The server runs as an unprivileged user, so the operator's umask must not restrict access.
    """
    return 0o755 if mode & stat.S_IXUSR else 0o644


def make_public(top: Path) -> None:
    """Apply `public_mode` to a file, or to a directory and everything below it."""
    for path in (top, *top.rglob("*")):
        path.chmod(public_mode(path.stat().st_mode))


def compile_folder(folder: Path, python_version: tuple[int, int], destination: str) -> None:
    """Write the bytecode beside the modules.

    Args:
        folder: Where they are.
        python_version: Who will read it; that of another Python isn't written.
        destination: Where the folder will lie.

    Raises:
        ImageError: A module can't be compiled.
    """
    if sys.version_info[:2] != python_version:
        return
    # Never compared with the sources' times, which copying doesn't have to keep.
    command = [sys.executable, "-m", "compileall", "-q", "-j", "0"]
    options = ["--invalidation-mode", "unchecked-hash", "-s", str(folder), "-p", destination]
    done = subprocess.run(
        [*command, *options, str(folder)],
        capture_output=True,
        text=True,
        timeout=_PIP_TIMEOUT_S,
        check=False,
    )
    if done.returncode != 0:
        raise ImageError("compiling failed:\n" + "\n".join(done.stdout.splitlines()[-15:]))


def remove(folder: Path) -> None:
    """Remove a folder, if it is there."""
    if folder.exists():
        shutil.rmtree(folder)


def _pip(*arguments: str | Path) -> None:
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    try:
        code, said = run_build([*command, *arguments], timeout_s=_PIP_TIMEOUT_S)
    except subprocess.TimeoutExpired as error:
        raise ImageError(f"pip did not end within {_PIP_TIMEOUT_S} s") from error
    if code != 0:
        raise ImageError("pip failed:\n" + "\n".join(said.splitlines()[-15:]))


def _prune(site: Path) -> None:
    remove(site / "bin")
    for pattern in _NOT_NEEDED:
        for path in site.rglob(pattern):
            path.unlink()
    for tests in [path for path in site.rglob("tests") if path.is_dir()]:
        remove(tests)
