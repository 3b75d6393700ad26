"""platform/systemd/rucket.service, beside what the server does."""

from __future__ import annotations

import shutil
import subprocess
import sys
from configparser import ConfigParser
from typing import TYPE_CHECKING

import pytest

from rucket.config.settings import Settings
from rucket.daemon.startup.preflight import OPEN_FILES_OVERHEAD
from rucket.daemon.supervising.shutdown import KILL_WAIT_S
from tests.support.paths import REPOSITORY

if TYPE_CHECKING:
    from pathlib import Path

_UNIT = REPOSITORY / "platform" / "systemd" / "rucket.service"


def test_the_service_leaves_the_server_room_and_time() -> None:
    """Open files for all connections, and no SIGKILL before the server's own time is over."""
    unit = ConfigParser(strict=False, interpolation=None)
    unit.read(_UNIT)
    server = Settings().server

    open_files = server.max_connections + OPEN_FILES_OVERHEAD
    assert unit.getint("Service", "LimitNOFILE") >= open_files
    assert unit.getint("Service", "TimeoutStopSec") > server.shutdown_timeout_s + KILL_WAIT_S


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd isn't installed")
def test_systemd_understands_the_service(tmp_path: Path) -> None:
    """Every line of it."""
    unit = tmp_path / _UNIT.name
    # A program that is there: Rucket isn't installed on this machine.
    unit.write_text(_UNIT.read_text().replace("/opt/rucket/bin/rucket", sys.executable))

    done = subprocess.run(
        ["systemd-analyze", "verify", unit], check=False, capture_output=True, text=True
    )

    assert (done.returncode, done.stderr) == (0, "")
