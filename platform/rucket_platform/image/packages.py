"""Installs Rucket and its locked dependencies into directories for a target Python version.

Running from these directories requires neither pip nor network access.
"""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from rucket_platform.errors import ImageError
from rucket_platform.resources import package_directory, product_version, resource
from rucket_platform.tools.build_process import run_build

# Platform tags that work with both old and new C libraries. Debian 12 has glibc 2.36.
_PLATFORM_TAGS = ("manylinux_2_28", "manylinux_2_17", "manylinux2014")
# The server does not need type stubs or the sources of compiled modules.
_PRUNED_PATTERNS = ("*.pyi", "*.pyx", "*.pxd", "*.c", "*.h")
_PIP_TIMEOUT_S = 600
# The modules that the canary needs. They may use only the server's dependencies.
_CANARY_MODULES = (
    *("__init__.py", "errors.py", "command_line.py", "terminal_text.py"),
    *("clients/ca_certificates.py", "clients/connection.py", "clients/outbound_proxy.py"),
    *("clients/retries.py", "clients/signing.py", "clients/transport.py", "watch/*.py"),
    "targets/endpoint_check.py",
)
_METADATA = """Metadata-Version: 2.4
Name: rucket
Version: {version}
License-Expression: Apache-2.0
License-File: LICENSE
"""


def install_dependencies(
    lock: Path, site: Path, machine: str, python_version: tuple[int, int]
) -> None:
    """Install the packages in `lock` into `site`, replacing its contents.

    Args:
        lock: A requirements file with hashes.
        machine: The architecture name in wheel tags, such as `x86_64`.
        python_version: The Python version that the wheels must support.

    Raises:
        ImageError: The installation failed. The message includes the end of pip's output.
    """
    remove(site)
    version = f"{python_version[0]}{python_version[1]}"
    _pip(
        "--no-deps",
        "--no-compile",
        "--require-hashes",
        "--only-binary=:all:",
        "--no-binary=pysyncobj",  # Pure Python, but published only as source.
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
            f"the Python interpreter {sys.executable} cannot find the `rucket` package. Reinstall "
            "Rucket, and check that your project has no module named rucket.py."
        )
    package = Path(spec.origin).parent
    files: dict[str, Path] = {}
    # Every `up` lists these files, and the methods of `Path` would take several times as long.
    for directory, subdirectories, names in os.walk(package):
        subdirectories[:] = sorted(name for name in subdirectories if name != "__pycache__")
        prefix = os.path.relpath(directory, package.parent)
        files |= {f"{prefix}/{name}": Path(f"{directory}/{name}") for name in sorted(names)}
    return {name: path for name, path in files.items() if path.is_file()}


def install_rucket(app: Path) -> None:
    """Copy the installed server and the canary into `app`, replacing its contents.

    Raises:
        ImageError: The package `rucket` is not installed.
    """
    remove(app)
    for name, source in (server_files() | canary_files()).items():
        (app / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, app / name)
    # The server and vulnerability scanners read the version from the package metadata.
    metadata = app / f"rucket-{product_version()}.dist-info"
    (metadata / "licenses").mkdir(parents=True)
    shutil.copyfile(resource("LICENSE"), metadata / "licenses" / "LICENSE")
    (metadata / "METADATA").write_text(_METADATA.format(version=product_version()))


def canary_files() -> dict[str, Path]:
    """Return the canary's modules, by their path relative to `site-packages`."""
    package = package_directory()
    modules = (path for pattern in _CANARY_MODULES for path in package.glob(pattern))
    return {str(path.relative_to(package.parent)): path for path in modules}


def public_mode(mode: int) -> int:
    """Return the permissions that a file with `mode` gets when it is shipped.

    The server runs as an unprivileged user, so the operator's umask must not restrict access.
    """
    return 0o755 if mode & stat.S_IXUSR else 0o644


def make_world_readable(root: Path) -> None:
    """Apply `public_mode` to a file, or to a directory and everything below it."""
    for path in (root, *root.rglob("*")):
        path.chmod(public_mode(path.stat().st_mode))


def compile_folder(folder: Path, python_version: tuple[int, int], destination: str) -> None:
    """Compile the modules in `folder` to bytecode.

    Args:
        folder: The directory that contains the modules.
        python_version: The target Python version. Nothing is compiled if it differs from the
            running version.
        destination: The path at which the directory will be installed.

    Raises:
        ImageError: A module could not be compiled.
    """
    if sys.version_info[:2] != python_version:
        return
    # Use unchecked hashes, because copying may not preserve the sources' modification times.
    command = [sys.executable, "-m", "compileall", "-q", "-j", "0"]
    options = ["--invalidation-mode", "unchecked-hash", "-s", str(folder), "-p", destination]
    result = subprocess.run(
        [*command, *options, str(folder)],
        capture_output=True,
        text=True,
        timeout=_PIP_TIMEOUT_S,
        check=False,
    )
    if result.returncode != 0:
        raise ImageError(
            "bytecode compilation failed:\n" + "\n".join(result.stdout.splitlines()[-15:])
        )


def remove(folder: Path) -> None:
    """Delete a directory if it exists."""
    if folder.exists():
        shutil.rmtree(folder)


def _pip(*arguments: str | Path) -> None:
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    try:
        code, text = run_build([*command, *arguments], timeout_s=_PIP_TIMEOUT_S)
    except subprocess.TimeoutExpired as error:
        raise ImageError(f"pip did not finish within {_PIP_TIMEOUT_S} s") from error
    if code != 0:
        raise ImageError("pip failed:\n" + "\n".join(text.splitlines()[-15:]))


def _prune(site: Path) -> None:
    remove(site / "bin")
    for pattern in _PRUNED_PATTERNS:
        for path in site.rglob(pattern):
            path.unlink()
    for tests in [path for path in site.rglob("tests") if path.is_dir()]:
        remove(tests)
