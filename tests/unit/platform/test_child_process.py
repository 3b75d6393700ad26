"""Ctrl-C while a child process is being started."""

import signal
import subprocess
import sys

import pytest

from rucket_platform.child_process import child_process
from rucket_platform.faults.toxiproxy import run_toxiproxy


@pytest.mark.parametrize("start", [lambda program: child_process([program]), run_toxiproxy])
def test_an_interrupt_inside_popen_leaves_no_process(start, tmp_path, monkeypatch):
    program = tmp_path / "sleeper"
    program.write_text(f"#!{sys.executable}\nimport time\ntime.sleep(60)\n")
    program.chmod(0o700)
    started, popen = [], subprocess.Popen

    def interrupted(*arguments, **options):
        started.append(popen(*arguments, **options))
        signal.raise_signal(signal.SIGINT)
        return started[-1]

    monkeypatch.setattr(subprocess, "Popen", interrupted)
    with pytest.raises(KeyboardInterrupt), start(program):
        pytest.fail("the interrupt was lost")

    assert [process.returncode for process in started] == [-signal.SIGKILL]
