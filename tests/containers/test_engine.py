"""The base image that debootstrap makes when no registry can be reached."""

import os
import subprocess

import pytest
from rich.console import Console

from rucket_platform.tools.progress import Progress
from tests.containers import engine
from tests.support.removable_disks import can_mount

# The real debootstrap mounts /proc and /sys. This stand-in mounts a directory of the test.
_INTERRUPTED_DEBOOTSTRAP = """#!/bin/sh
mkdir -p "$4/proc" && mount --bind "$MOUNTED" "$4/proc" && touch "$4/proc/file"
"""


@pytest.mark.skipif(not can_mount(), reason="only root mounts")
@pytest.mark.parametrize(
    ("ending", "message"),
    [("echo no mirror; exit 1", "failed:\nno mirror"), ("sleep 60", "did not end within 10 s")],
    ids=["failure", "timeout"],
)
def test_the_cleanup_after_an_interrupted_debootstrap_does_not_enter_its_mounts(
    tmp_path, monkeypatch, ending, message
):
    mounted, cache, program = tmp_path / "mounted", tmp_path / "cache", tmp_path / "debootstrap"
    mounted.mkdir()
    program.write_text(_INTERRUPTED_DEBOOTSTRAP + ending)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("MOUNTED", str(mounted))
    monkeypatch.setattr(engine, "_CACHE", cache)
    monkeypatch.setattr(engine, "_INSTALL_TIMEOUT_S", 10)

    try:
        with pytest.raises(engine.BedError, match=f"debootstrap {message}"):
            engine._make_base(Progress(Console(quiet=True)), tmp_path / "base.tar")
    finally:
        for leftover in cache.glob("*/root/proc"):
            subprocess.run(["umount", leftover], check=True)

    assert (mounted / "file").exists()
    assert list(cache.iterdir()) == []
