"""Prepares a checkout of ceph/s3-tests at the pinned commit.

The suite runs in a separate, locked virtual environment, so that a boto3 upgrade cannot change the
score.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING

from conformance.errors import SuiteError
from rucket_platform.tools.build_process import run_build

if TYPE_CHECKING:
    from rucket_platform.tools.progress import Progress

UPSTREAM = "https://github.com/ceph/s3-tests"
COMMIT = "8f0ae7b4"
"""The upstream commit that lists/classification.csv describes."""

_REMOTE_PREFIXES = ("http://", "https://", "git@", "ssh://", "file://")
_CLONE_TIMEOUT_S = 600
_INSTALL_TIMEOUT_S = 900
_LOG_TAIL_LINES = 4
_LOCK = "s3-tests.txt"


@dataclass(frozen=True, slots=True)
class Suite:
    """A checkout of the suite that is ready to run.

    Attributes:
        directory: The checkout, which is never modified.
        commit: The checked-out commit, or "unknown" if there is no Git history.
        python: The interpreter of the suite's virtual environment.
    """

    directory: Path
    commit: str
    python: Path

    @property
    def is_pinned(self) -> bool:
        """Whether the checkout is at the pinned commit, on which the classification is based."""
        return self.commit.startswith(COMMIT)


def prepare_suite(source: str, progress: Progress) -> Suite:
    """Prepare the suite from a directory or a Git URL.

    Raises:
        SuiteError: The clone failed, the source is not s3-tests, or the virtual environment
            could not be created.
    """
    directory = _clone(source, progress) if source.startswith(_REMOTE_PREFIXES) else Path(source)
    if not (directory / "s3tests" / "functional" / "test_s3.py").is_file():
        raise SuiteError(
            f"{source} has no s3tests/functional/test_s3.py. Pass a checkout of ceph/s3-tests "
            f"(commit {COMMIT}) or its Git URL."
        )
    return Suite(directory.resolve(), _commit_of(directory), _environment(progress))


def cache_suite(suite: Suite) -> Path:
    """Copy a checkout into the user's cache, unless a checkout is already there.

    Raises:
        SuiteError: The checkout is not at the pinned commit.
    """
    directory = _clone_directory()
    if directory.exists():
        return directory
    if not suite.is_pinned:
        raise SuiteError(
            f"{suite.directory} is not at commit {COMMIT}, so it was not cached. Check out that "
            "commit, or pass --suite to each run. The suite's virtual environment is ready."
        )
    with tempfile.TemporaryDirectory(dir=directory.parent) as staging:
        shutil.copytree(suite.directory, Path(staging, "suite"), symlinks=True)
        Path(staging, "suite").rename(directory)
    return directory


def cached_suite() -> Path | None:
    """Return the checkout that an earlier run cloned into the user's cache, if there is one."""
    directory = _clone_directory()
    return directory if directory.is_dir() else None


def _clone_directory() -> Path:
    return _cache_directory() / f"s3-tests-{COMMIT}"


def _cache_directory() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "rucket" / "conformance"


def _clone(url: str, progress: Progress) -> Path:
    directory = _clone_directory()
    if directory.exists():
        return directory
    staging = directory.with_name(f"{directory.name}.{os.getpid()}")
    staging.parent.mkdir(parents=True, exist_ok=True)
    try:
        with progress.step("cloning s3-tests", typical_duration="under a minute"):
            _git("clone", "--quiet", url, str(staging))
            _git("-C", str(staging), "checkout", "--quiet", "--detach", COMMIT)
        staging.rename(directory)
    finally:
        shutil.rmtree(staging, ignore_errors=True)
    return directory


def _git(*arguments: str) -> str:
    try:
        result = subprocess.run(
            ["git", *arguments],
            capture_output=True,
            text=True,
            timeout=_CLONE_TIMEOUT_S,
            check=False,
            env={**os.environ, "GIT_TERMINAL_PROMPT": "0"},
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SuiteError(f"cannot run `git {arguments[0]}`: {error}") from error
    if result.returncode:
        raise SuiteError(f"`git {arguments[0]}` failed: {result.stderr.strip()[-500:]}")
    return result.stdout.strip()


def _commit_of(directory: Path) -> str:
    try:
        return _git("-C", str(directory), "rev-parse", "HEAD")
    except SuiteError:
        return "unknown"


def _environment(progress: Progress) -> Path:
    lock = (files("conformance") / "locks" / _LOCK).read_bytes()
    digest = hashlib.sha256(lock + sys.version.encode()).hexdigest()[:16]
    directory = _cache_directory() / f"environment-{digest}"
    python = directory / "bin" / "python"
    if (directory / "installed").exists():
        return python
    shutil.rmtree(directory, ignore_errors=True)
    directory.parent.mkdir(parents=True, exist_ok=True)
    requirements = directory.parent / f"{directory.name}.txt"
    requirements.write_bytes(lock)
    with progress.step(
        "creating the suite's virtual environment", typical_duration="half a minute"
    ):
        _run([sys.executable, "-m", "venv", str(directory)])
        _run(
            [
                *(str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"),
                *("--retries", "1", "--require-hashes", "-r", str(requirements)),
            ]
        )
    (directory / "installed").touch()
    return python


def _run(command: list[str]) -> None:
    try:
        code, text = run_build(command, timeout_s=_INSTALL_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SuiteError(f"cannot run {command[0]}: {error}") from error
    if code:
        lines = text.strip().splitlines()[-_LOG_TAIL_LINES:]
        raise SuiteError(
            "cannot create the suite's virtual environment, whose packages come from a package "
            "index. For a machine without a network, run `rucketctl conformance prepare` when you "
            "build its image. The last output was:\n" + "\n".join(f"    {line}" for line in lines)
        )
