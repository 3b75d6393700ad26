"""The watchdog blames a store only for time during which this process was running."""

import ctypes
import signal
import subprocess
import sys
import time
from concurrent.futures import Future

from rucket_platform.clients.watchdog import Watchdog

WATCHER = """
import time
from concurrent.futures import Future
from rucket_platform.clients.watchdog import Watchdog

watchdog, started_s = Watchdog(1.2), time.monotonic()

def is_over():
    print(flush=True)
    return watchdog.longest_pause_s(started_s) or watchdog.is_silent()

with watchdog.request("node"):
    watchdog.wait([Future()], is_over)
    print(watchdog.is_silent())
"""


def test_the_time_after_sigstop_is_not_silence():
    with subprocess.Popen([sys.executable, "-c", WATCHER], stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        process.send_signal(signal.SIGCONT)

        assert process.stdout.read().split() == [b"False"]


def test_the_time_without_the_gil_is_not_silence():
    watchdog, verdicts = Watchdog(0.5), []

    def is_over():
        verdicts.append(watchdog.is_silent())
        if len(verdicts) == 1:
            ctypes.PyDLL(None).usleep(700_000)  # PyDLL keeps the GIL during the call.
        return len(verdicts) == 2

    with watchdog.request("node"):
        watchdog.wait([Future()], is_over)

    assert verdicts == [False, False]


def test_one_endpoint_is_unresponsive_although_another_responds():
    watchdog = Watchdog(0.3)

    def is_over():
        with watchdog.request("healthy"):
            pass
        return watchdog.is_silent()

    with watchdog.request("hung"):
        watchdog.wait([Future()], is_over)

        assert watchdog.unresponsive_endpoints() == ["hung"]
