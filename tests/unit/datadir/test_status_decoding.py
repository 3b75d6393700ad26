"""Several threads may decode the first statuses that a process receives."""

import subprocess
import sys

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
