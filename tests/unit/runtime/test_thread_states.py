import asyncio
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from rucket.runtime import worker_threads
from rucket.runtime.thread_states import is_runnable
from tests.support.polling import wait_until


def test_a_busy_process_is_runnable_until_it_is_frozen_or_has_ended():
    with subprocess.Popen([sys.executable, "-S", "-c", "while True: pass"]) as busy:
        try:
            wait_until(lambda: is_runnable(busy.pid))
            busy.send_signal(signal.SIGSTOP)
            wait_until(lambda: not is_runnable(busy.pid))
        finally:
            busy.kill()

    assert not is_runnable(busy.pid)


@pytest.mark.skipif(not Path("/proc/self/wchan").exists(), reason="the kernel has no symbols")
@pytest.mark.parametrize("waits_for_io", [False, True])
def test_only_a_wait_for_io_counts_as_a_stalled_device(waits_for_io, monkeypatch):
    now_s, released, (source, sink) = 100.0, threading.Event(), os.pipe()
    has_started = threading.Event()
    monkeypatch.setattr(worker_threads.WorkerThreads, "inspects_threads", True)
    monkeypatch.setattr(worker_threads, "time", SimpleNamespace(monotonic=lambda: now_s))
    monkeypatch.setattr(worker_threads.RUNNING_TIME, "elapsed_s", lambda since_s: now_s - since_s)

    def work() -> object:
        has_started.set()
        return os.read(source, 1) if waits_for_io else released.wait()

    async def measure() -> None:
        nonlocal now_s
        pool = worker_threads.WorkerThreads(asyncio.get_running_loop(), 1)
        call = pool.call(work, ())
        try:
            has_started.wait()

            def is_judged_correctly() -> bool:
                nonlocal now_s
                pool._clock = worker_threads.StallClock()
                now_s = 103.0
                return pool.stalled_s == (3 if waits_for_io else 0)

            wait_until(is_judged_correctly)  # The thread may not have begun to wait yet.
            now_s += 100
            assert pool.stalled_s >= 100
        finally:
            released.set()
            os.write(sink, b"x")
            await call
            pool.close()

    asyncio.run(measure())
    os.close(source)
    os.close(sink)
