"""Processes that are found by their command lines."""

import os
import signal
import subprocess
import sys
from pathlib import Path

from rucket_platform.substrates.process_identity import find_by_arguments

SERVER = """
import os, signal
child = os.fork()
if child == 0:
    with open("/proc/self/comm", "w") as name:
        name.write("rucket-node")
    print(os.getpid(), flush=True)
signal.pause()
"""


def test_a_child_is_not_taken_for_its_server(tmp_path: Path) -> None:
    """It has the same command line, and may live on for a moment when its server was killed."""
    arguments = ["serve", "-c", str(tmp_path)]
    command = [sys.executable, "-c", SERVER, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        child = int(server.stdout.readline())
        found = find_by_arguments(arguments)
        server.kill()
        server.wait()
        left = find_by_arguments(arguments)
        os.kill(child, signal.SIGKILL)

    assert found is not None
    assert found.pid == server.pid
    assert left is None
