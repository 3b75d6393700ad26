"""The shared harness: the record of a run, and the servers that it starts."""

import json
import os
import subprocess
from types import SimpleNamespace

import psutil
import pytest

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.machine import OtherProcesses, commit
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result
from loadtests.bench.servers.rucket import Rucket
from tests.support.forked_rucket import run_rucket


def test_new_code_is_uncommitted_but_a_rewritten_page_is_not(tmp_path):
    git = ["git", "-C", tmp_path, "-c", "user.name=a", "-c", "user.email=a@example.com"]
    subprocess.run([*git, "init", "-q"], check=True)
    subprocess.run([*git, "commit", "-qm", "a", "--allow-empty", "--no-gpg-sign"], check=True)
    (tmp_path / "page.md").touch()
    (tmp_path / "package").mkdir()
    clean = commit(tmp_path / "package")
    (tmp_path / "code.py").touch()

    assert commit(tmp_path / "package") == f"{clean}-dirty"


def test_a_report_keeps_the_exit_code_of_a_gate(tmp_path):
    arguments = [f"--report={tmp_path}"]

    assert Benchmark("example", "").run(lambda *_: Result("", [], exit_code=3), arguments) == 3
    assert json.loads((tmp_path / "example.json").read_text())["command"].endswith(arguments[0])


def test_only_unrelated_processes_count_as_competing_load(monkeypatch):
    def cores_while_busy(pid, parent):
        def processes(_):
            used = (0, 0, 1000 * next(readings), 0)  # Reaped children count.
            yield SimpleNamespace(
                info={"pid": -2, "ppid": 0, "name": "kthreadd", "cpu_times": used}
            )
            yield SimpleNamespace(info={"pid": pid, "ppid": parent, "name": "", "cpu_times": used})

        readings = iter((0, 1))
        monkeypatch.setattr("psutil.process_iter", processes)
        with OtherProcesses() as others:
            pass
        return others.cores

    assert cores_while_busy(-3, parent=-1) > 1
    assert cores_while_busy(-3, parent=-2) == 0
    assert cores_while_busy(-3, parent=os.getpid()) == 0
    assert cores_while_busy(os.getpid(), parent=-1) == 0


def test_a_server_that_exits_is_reported_with_its_log_and_cleaned_up(tmp_path):
    server = Rucket(tmp_path, prefixes=[("sh", "-c", "echo no disk; exit 7")])

    with pytest.raises(EndpointError, match=r"exited with code 7.*\nno disk"), server:
        pass

    assert list(tmp_path.iterdir()) == []


def test_a_benchmark_still_adopts_orphans_after_it_has_forked_a_server():
    with OtherProcesses():
        run_rucket("--version")
        orphan = psutil.Process(int(subprocess.getoutput("sleep 60 >&- 2>&- & echo $!")))
        parent = orphan.ppid()
        orphan.kill()

    assert parent == os.getpid()
    orphan.wait()
