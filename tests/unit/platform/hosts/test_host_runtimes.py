"""Hosts without a Python that fits, where podman or Docker brings one. An engine is stood for."""

from __future__ import annotations

import io
import os
import pwd
import sys
import tarfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rucket_platform.errors import SubstrateError, TopologyError
from rucket_platform.hosts import python_image
from rucket_platform.hosts.agent import (
    containers,
    layout,
    messages,
    releases,
    start_check,
    system,
)
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.unit import render_unit
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.hosts.fake_hosts import EU, HOSTS, declared, ssh

# Knows one image, once it was loaded, and runs its Python as this machine's.
ENGINE = """#!/bin/bash
here=${0%/*} PATH=/usr/bin
echo "$1 $2" >> "$here/calls"
case $1 in
image) [ -e "$here/tagged" ] ;;
load) cat > "$here/loaded"; echo "Loaded image: docker.io/library/python:3.15-slim" ;;
tag) [ "$2" = docker.io/library/python:3.15-slim ] && touch "$here/tagged" ;;
run) until [[ $1 == -*c ]]; do shift; done; exec "$PYTHON" "$@" ;;
esac
"""


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Where the programs of a host without Python lie; none is there yet."""
    programs = tmp_path / "programs"
    programs.mkdir()
    for name in ("uname", "sed", "tail"):
        (programs / name).symlink_to(Path("/usr/bin") / name)
    (programs / "id").write_text("#!/bin/bash\necho 0\n")
    (programs / "id").chmod(0o755)
    script = f'command=${{@: -1}}; eval "${{command/PATH=*bin/PATH={programs}}}"'
    ssh(monkeypatch, tmp_path, script)
    return programs


def install(programs: Path, name: str) -> None:
    """Put an engine there."""
    (programs / name).write_text(ENGINE.replace("$PYTHON", sys.executable))
    (programs / name).chmod(0o755)


def test_a_host_with_neither_python_nor_an_engine_is_told_both_remedies(host: Path) -> None:
    """As the shell there finds out."""
    del host

    with pytest.raises(SubstrateError, match=r"neither Python 3\.15.*apt install podman"):
        call(EU, messages.FACTS, {"ports": [], "data_dir": "/"})


def test_an_engine_is_sent_python_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: Path
) -> None:
    """As the file that was given; then all that other hosts are asked it is asked as well."""
    install(host, "docker")
    (tmp_path / "python.tar").write_text("an image")
    monkeypatch.setenv(python_image.IMAGE, str(tmp_path / "python.tar"))

    for _ in range(2):
        assert call(EU, messages.CONNECT, {"addresses": [("127.0.0.1", 1)]})["failed"]

    assert (host / "loaded").read_text() == "an image"
    assert (host / "calls").read_text().split("\n").count("load ") == 1


def test_a_declared_runtime_is_used_or_missed(host: Path) -> None:
    """Another one that is there stands for none."""
    install(host, "docker")

    with pytest.raises(SubstrateError, match="`runtime` is podman, which is not installed"):
        call(replace(EU, runtime="podman"), messages.FACTS, {"ports": [], "data_dir": "/"})
    with pytest.raises(SubstrateError, match=r"the host has no Python 3\.15 or newer"):
        call(replace(EU, runtime="python"), messages.FACTS, {"ports": [], "data_dir": "/"})
    with pytest.raises(TopologyError, match="'lxc' is not python, podman or docker"):
        read_topology(declared([{**HOSTS[0], "runtime": "lxc"}], "a"))


def test_an_image_that_cannot_be_got_can_be_given(
    monkeypatch: pytest.MonkeyPatch, host: Path
) -> None:
    """Where the deploying machine has no engine, for one."""
    install(host, "podman")
    monkeypatch.setenv("DOCKER_HOST", "none://")

    with pytest.raises(
        SubstrateError, match=r"docker save -o python\.tar.*\n.*RUCKET_PYTHON_IMAGE="
    ):
        call(EU, messages.FACTS, {"ports": [], "data_dir": "/"})


def test_the_engine_runs_the_service_of_a_container() -> None:
    """As root: what systemd would deny the server, the engine denies it."""
    unit = render_unit("/mnt/disk1/rucket", "podman")

    assert "\nExecStart=/opt/rucket/current/bin/rucket serve" in unit
    assert "\nRequiresMountsFor=/mnt/disk1/rucket\n" in unit
    assert "--name=rucket" in unit
    for line in ("User=", "CapabilityBoundingSet=", "SystemCallFilter="):
        assert f"\n{line}" not in unit


def test_a_release_is_laid_anew_when_something_else_runs_it(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """A program of the host's own Python would run there without what an engine denies it."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as file:
        program = tarfile.TarInfo("bin/rucket")
        program.size = 4
        file.addfile(program, io.BytesIO(b"pass"))
    monkeypatch.setattr(layout, "PROGRAMS", tmp_path)
    monkeypatch.setattr(system, "run", lambda *_: "")
    first_lines = []
    for engine in (None, "podman", "podman", None):
        monkeypatch.setattr(layout, "ENGINE", engine)
        archive.seek(0)
        monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=archive))
        releases.install({"release": "1", "compile": False})
        assert releases.matches_runtime(tmp_path / "1")
        first_lines.append((tmp_path / "1/bin/rucket").read_text().splitlines()[0])

    own, container = f"#!{sys.executable} -IB", f"#!{tmp_path}/1/python"
    assert first_lines == [own, container, container, own]


def test_an_earlier_deployment_may_have_laid_a_release(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Else there would be no way back to it once this one writes another program for Python."""
    monkeypatch.setattr(layout, "ENGINE", "podman")
    containers.write_launcher(tmp_path)
    launcher = tmp_path / "python"
    launcher.write_text(launcher.read_text().replace("--rm", "--rm --init"))

    assert releases.matches_runtime(tmp_path)
    monkeypatch.setattr(layout, "ENGINE", "docker")
    assert not releases.matches_runtime(tmp_path)


def test_new_settings_are_tried_with_the_files_that_the_server_has(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Those that `systemctl edit` gives the container, beside the one that runs."""
    program = tmp_path / "1" / "bin" / "rucket"
    program.parent.mkdir(parents=True)
    program.write_text(f'#!/bin/sh\necho "$RUCKET_ENGINE_OPTIONS" > {tmp_path}/options\n')
    program.chmod(0o755)
    edited = '[Service]\nEnvironment="RUCKET_ENGINE_OPTIONS=--name=rucket --volume=/keys:/keys"\n'
    monkeypatch.setattr(layout, "PROGRAMS", tmp_path)
    monkeypatch.setattr(layout, "ENGINE", "podman")
    monkeypatch.setattr(system, "run", lambda *_, **__: render_unit("/", "podman") + edited)

    monkeypatch.setattr(layout, "SETTINGS", tmp_path)
    request = {"release": "1", "directories": [{"path": "/"}], "has_low_ports": False}
    start_check.require_startable(request, tmp_path / "next.toml", pwd.getpwuid(os.getuid()))

    assert (tmp_path / "options").read_text() == "--volume=/keys:/keys\n"
