"""Finding and installing the pinned tools, without the network and without a compiler."""

import hashlib
import io
import signal
import subprocess
import tarfile
import tempfile
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path

import pytest
from rich.console import Console

from rucket_platform.errors import ToolError
from rucket_platform.tools.build_process import build_process
from rucket_platform.tools.dynamic_resources import DYNAMIC_PLUGIN
from rucket_platform.tools.go_build import MODULES_DIRECTORY, build_from_modules
from rucket_platform.tools.install import ensure_tools
from rucket_platform.tools.language_host import wrap_language_host
from rucket_platform.tools.pinned import (
    EXECUTABLES,
    PULUMI_VERSION,
    cache_directory,
    release_platform,
    toolset_name,
)
from rucket_platform.tools.progress import Progress
from rucket_platform.tools.release import download_release
from tests.support.marked_processes import mark, marked
from tests.support.stub_server import StubHandler, StubServer

ARCHIVE = f"pulumi-v{PULUMI_VERSION}-{release_platform()}.tar.gz"


class QuietHandler(StubHandler, SimpleHTTPRequestHandler):
    """Serves the files of a directory."""


@pytest.fixture
def releases(tmp_path: Path) -> Iterator[tuple[Path, str]]:
    """A directory of releases and the URL that serves it."""
    directory = tmp_path / "releases"
    directory.mkdir()
    handler = partial(QuietHandler, directory=str(directory))
    with StubServer(handler) as server:
        yield directory, server.url


@pytest.fixture(autouse=True)
def _bare_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing on PATH, nothing already installed."""
    monkeypatch.setenv("RUCKET_TOOLS_DIR", str(tmp_path / "tools"))
    monkeypatch.setenv("PATH", str(tmp_path / "empty"))


def publish(directory: Path, *, announced: str | None = None) -> None:
    """Publish a release whose executables are empty files."""
    path = directory / ARCHIVE
    with tarfile.open(path, "w:gz") as tar:
        for name in (*EXECUTABLES, DYNAMIC_PLUGIN):
            member = tarfile.TarInfo(f"pulumi/{name}")
            member.mode = 0o755
            tar.addfile(member, io.BytesIO())
    digest = announced or hashlib.sha256(path.read_bytes()).hexdigest()
    checksums = directory / f"pulumi-{PULUMI_VERSION}-checksums.txt"
    checksums.write_text(f"{'0' * 64}  something-else.tar.gz\n{digest}  {ARCHIVE}\n")


def progress() -> tuple[Progress, io.StringIO]:
    output = io.StringIO()
    return Progress(Console(file=output, force_terminal=False)), output


def test_an_official_release_is_installed_once(releases: tuple[Path, str]) -> None:
    """The second call finds what the first one kept, without asking anybody."""
    directory, url = releases
    publish(directory)

    first = ensure_tools(progress()[0], releases_url=url)
    (directory / ARCHIVE).unlink()
    second = ensure_tools(progress()[0], releases_url=url)

    assert first.source == "official release"
    assert second.source == "already installed"
    assert first.directory == second.directory
    installed = {path.name: path.read_bytes() for path in first.directory.iterdir()}
    assert installed == dict.fromkeys((*EXECUTABLES, DYNAMIC_PLUGIN), b"")


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, "bin/python3"),
        ({"PULUMI_RUNTIME_VIRTUALENV": "my env"}, "my env/bin/python"),
        ({"PULUMI_RUNTIME_VIRTUALENV": "my env", "RUCKET_PYTHON": "any"}, "bin/python3"),
    ],
)
def test_an_existing_cache_gets_the_plugin_for_dynamic_resources(tmp_path, variables, expected):
    cached = cache_directory() / toolset_name() / "bin"
    pythons = [tmp_path / "bin/python3", tmp_path / "my env/bin/python"]
    for program in [*pythons, *(cached / name for name in EXECUTABLES)]:
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text('#!/bin/sh\necho "$0 $*"\n')
        program.chmod(0o755)
    (tmp_path / "Pulumi.yaml").touch()

    tools = ensure_tools(progress()[0], releases_url="http://127.0.0.1:1")

    environment = {"PATH": f"{tmp_path / 'bin'}:/usr/bin:/bin", **variables}
    command = [tools.directory / DYNAMIC_PLUGIN, "engine"]
    printed = subprocess.check_output(command, cwd=tmp_path / "bin", env=environment, text=True)
    assert tools.source == "already installed"
    assert printed == f"{tmp_path / expected} -u -m pulumi.dynamic engine\n"


def test_a_release_with_another_digest_is_refused(
    releases: tuple[Path, str], tmp_path: Path
) -> None:
    """What came must be what was announced."""
    directory, url = releases
    publish(directory, announced="f" * 64)

    with pytest.raises(ToolError, match="the published checksum is ffff"):
        download_release(tmp_path, lambda _: None, releases_url=url)


def test_a_release_for_another_machine_is_none(releases: tuple[Path, str], tmp_path: Path) -> None:
    """A platform without a release is said to be one."""
    directory, url = releases
    (directory / f"pulumi-{PULUMI_VERSION}-checksums.txt").write_text("00  other.tar.gz\n")

    with pytest.raises(ToolError, match="the official Pulumi release has no archive named"):
        download_release(tmp_path, lambda _: None, releases_url=url)


def test_without_release_and_go_it_says_what_to_install() -> None:
    """Unreachable releases are skipped with a line, a missing Go is the error."""
    shown, output = progress()

    with pytest.raises(ToolError, match=r"needs Go 1\.\d+ or newer"):
        ensure_tools(shown, releases_url="http://127.0.0.1:1")

    assert "official release skipped: http://127.0.0.1:1 can't be reached" in output.getvalue()


@pytest.mark.parametrize(
    ("version", "is_used"),
    [("v3.200.0", True), ("v3.300.1-alpha.1", True), ("v3.9.0", False), ("v4.0.0", False)],
)
def test_any_compatible_pulumi_on_path_wins_over_the_cached_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str, *, is_used: bool
) -> None:
    """The directory need not be called `bin`: that of the official archive is not."""
    on_path, cached = tmp_path / "pulumi", cache_directory() / toolset_name() / "bin"
    for directory in (on_path, cached):
        directory.mkdir(parents=True)
        for name in EXECUTABLES:
            (directory / name).write_text(f"#!/bin/sh\necho {version}\n")
            (directory / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(on_path))
    shown, output = progress()

    tools = ensure_tools(shown, releases_url="http://127.0.0.1:1")

    assert tools.directory == (on_path if is_used else cached)
    assert (f"its version is {version}" in output.getvalue()) is not is_used


@pytest.mark.parametrize(
    ("runtime", "expected"),
    [
        ("{name: python, options: {virtualenv: my env}}", "my env/bin/python"),
        ('\n  options:\n    virtualenv: "my env" # ours', "my env/bin/python"),
        ("python # virtualenv: my env", ""),
    ],
)
def test_the_built_language_host_uses_the_projects_virtual_environment(
    tmp_path: Path, runtime: str, expected: str
) -> None:
    host, python = tmp_path / "pulumi-language-python", tmp_path / "my env" / "bin" / "python"
    python.parent.mkdir(parents=True)
    for program in (host, python):
        program.write_text('#!/bin/sh\necho "$1 $PULUMI_PYTHON_CMD"\n')
        program.chmod(0o755)
    (tmp_path / "Pulumi.yaml").write_text(f"name: mine\nruntime: {runtime}\n")

    wrap_language_host(host)

    printed = subprocess.check_output(
        [host, "engine"], cwd=python.parent, env={"PATH": "/usr/bin:/bin"}, text=True
    )
    assert printed == f"engine {expected and tmp_path / expected}\n"


def test_a_failed_build_tells_what_go_said(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The last lines of the compiler are in the error."""
    directory = tmp_path / "bin"
    directory.mkdir()
    (directory / "go").write_text("#!/bin/sh\necho 'some/package: no such thing' >&2\nexit 1\n")
    (directory / "go").chmod(0o755)
    monkeypatch.setenv("PATH", f"{directory}:/usr/bin:/bin")

    with pytest.raises(ToolError, match="some/package: no such thing"):
        build_from_modules(tmp_path, lambda _: None)


def test_the_modules_are_pinned_by_digest() -> None:
    """Both modules have a go.sum, and the engine's names the pinned version."""
    for module in ("pulumi", "language-python"):
        assert (MODULES_DIRECTORY / module / "go.sum").stat().st_size > 0
    assert f"pulumi/pkg/v3 v{PULUMI_VERSION}" in (MODULES_DIRECTORY / "pulumi/go.mod").read_text()


def test_a_long_step_is_seen_to_go_on() -> None:
    """Without a terminal a line comes now and then, with the latest detail."""
    output = io.StringIO()
    shown = Progress(Console(file=output, force_terminal=False), plain_period_s=0.01)

    with shown.step("building", typical_duration="4 minutes") as show:
        show("packages compiled")
        while output.getvalue().count("packages compiled") < 2:
            threading.Event().wait(0.01)

    assert "building: 0:00 (usually 4 minutes), packages compiled" in output.getvalue()
    assert "building: done in 0:00" in output.getvalue()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_an_interrupted_build_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: signal.Signals
) -> None:
    """Neither its temporary files, nor compilers that go on writing them."""
    scratch = tmp_path / "scratch"
    scratch.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(scratch))
    compiler = 'mkdir -p "$TMPDIR/b$$"; while :; do echo x >> "$TMPDIR/b$$/$$"; done'
    command = ["/bin/sh", "-c", f"sh -c '{compiler}' & echo compiling; {compiler}"]
    environment = {**mark(tmp_path), "PATH": "/usr/bin:/bin"}

    def interrupt_at_the_first_line() -> None:
        with build_process(command, environment=environment) as build:
            assert build.stdout is not None
            build.stdout.readline()
            signal.raise_signal(number)

    # As in a command of its own, whatever the process that runs the tests does about signals: under
    # nohup, it ignores some.
    usual = signal.default_int_handler if number is signal.SIGINT else signal.SIG_DFL
    before = signal.signal(number, usual)
    try:
        with pytest.raises(KeyboardInterrupt):
            interrupt_at_the_first_line()
    finally:
        signal.signal(number, before)

    assert not marked(tmp_path)
    assert not list(scratch.iterdir())
