"""The shared harness: the record of a run, and the servers that it starts."""

import json
import os
import subprocess
from types import SimpleNamespace

import psutil
import pytest

from loadtests.bench import coded
from loadtests.bench.__main__ import main
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.hardware import page_cache
from loadtests.bench.machine import OtherProcesses, commit
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.workloads import random_reads
from tests.support.forked_rucket import run_rucket

SHORT = ["--rounds=1", "--seconds=0.3", "--warm-up=0.02"]


def test_new_code_is_uncommitted_but_a_rewritten_page_is_not(tmp_path):
    git = ["git", "-C", tmp_path, "-c", "user.name=a", "-c", "user.email=a@example.com"]
    subprocess.run([*git, "init", "-q"], check=True)
    subprocess.run([*git, "commit", "-qm", "a", "--allow-empty", "--no-gpg-sign"], check=True)
    (tmp_path / "page.md").touch()
    (tmp_path / "package").mkdir()
    clean = commit(tmp_path / "package")
    (tmp_path / "code.py").touch()

    assert commit(tmp_path / "package") == f"{clean}-dirty"


def test_a_report_keeps_the_exit_code_of_a_gate_and_omits_credentials(tmp_path):
    parser = Benchmark("example", "")
    parser.add_argument("--peer")
    arguments = ["--peer=a=http://127.0.0.1,key,top-secret", f"--report={tmp_path}"]

    assert parser.run(lambda *_: Result("", [], exit_code=3), arguments) == 3
    assert "--peer=a=http://127.0.0.1," in (tmp_path / "example.json").read_text()
    assert not any("top-secret" in path.read_text() for path in tmp_path.iterdir())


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


@pytest.mark.slow
def test_the_cpu_gate_fails_on_a_real_server(tmp_path):
    workload, baseline = "16 clients GET 1 KiB", tmp_path / "baseline.json"
    baseline.write_text(json.dumps({"format_version": 1, "yards": {workload: 0.001}}))

    assert main([*SHORT, f"--only={workload}", f"--cpu-gate={baseline}"]) == 3


@pytest.mark.slow
def test_an_iam_user_reads_random_objects(tmp_path):
    assert main([*SHORT, "--random-reads=70", "--only=IAM user", f"--report={tmp_path}"]) == 0

    assert "random GET 1 KiB of 70, IAM user" in next(tmp_path.glob("*.json")).read_text()
    assert "of the index of rucket was in memory" in next(tmp_path.glob("*.md")).read_text()


@pytest.mark.slow
def test_a_resident_index_is_loaded_again_after_the_kernel_has_evicted_it(tmp_path, monkeypatch):
    def evict_and_load(folder):
        with (folder / "data/index/index.db").open("rb") as index:
            os.sync()  # The kernel does not evict dirty pages.
            os.posix_fadvise(index.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        loaded.append(folder)
        page_cache.load_files(folder)

    loaded = []
    monkeypatch.setattr(random_reads, "load_files", evict_and_load)
    arguments = ["--random-reads=70", "--resident", "--only=IAM user", f"--report={tmp_path}"]

    assert main([*SHORT, *arguments]) == 0
    assert loaded
    assert "100% to 100% of the index" in next(tmp_path.glob("*.md")).read_text()


@pytest.mark.slow
def test_the_coded_benchmark_measures_every_row_with_and_without_tls(tmp_path):
    assert coded.main([*SHORT, "--stream-mib=8", "--idle-seconds=1", f"--report={tmp_path}"]) == 0

    rates, costs = json.loads((tmp_path / "coded.json").read_text())["published"]
    assert (len(rates["rows"]), len(costs["rows"])) == (9, 3)
    assert all(rate > 0 for _, rate in rates["rows"])


def test_a_benchmark_still_adopts_orphans_after_it_has_forked_a_server():
    with OtherProcesses():
        run_rucket("--version")
        orphan = psutil.Process(int(subprocess.getoutput("sleep 60 >&- 2>&- & echo $!")))
        parent = orphan.ppid()
        orphan.kill()

    assert parent == os.getpid()
    orphan.wait()
