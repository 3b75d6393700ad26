"""Several threads may decode the first statuses that a process receives."""

import subprocess
import sys

import pytest

_SCRIPT = """
import os, sys, threading, msgspec
from rucket.datadir.monitoring_files import NodeStatus

def decode():
    msgspec.json.decode(b'{"gaps": {"placement": 1, "layouts": [[8, 4, 4]]}}', type=NodeStatus)

for _ in range(10):
    if not (pid := os.fork()):
        sys.setswitchinterval(1e-5)
        threads = [threading.Thread(target=decode) for _ in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        os._exit(0)
    assert os.waitpid(pid, 0)[1] == 0
"""


def test_concurrent_first_statuses_do_not_crash_the_process():
    subprocess.run([sys.executable, "-c", _SCRIPT], check=True)


_ANALYSIS_SCRIPT = """
import importlib, sys, msgspec
module = importlib.import_module(sys.argv[1])
for name in sys.argv[2:]:
    calls = []
    sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame))
    msgspec.json.Decoder(getattr(module, name))
    sys.setprofile(None)
    assert not calls, f"another thread could run during the analysis of {name}"
"""


@pytest.mark.parametrize(
    "names",
    [
        "rucket.datadir.run_files JobStatus NodeReport",
        "rucket.net.cluster.replica_client BlobHead JobStatus LogEntry NodeReport",
    ],
)
def test_the_types_that_threads_decode_are_analyzed_during_the_import(names):
    subprocess.run([sys.executable, "-c", _ANALYSIS_SCRIPT, *names.split()], check=True)
