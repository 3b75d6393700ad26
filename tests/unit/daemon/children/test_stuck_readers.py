"""A read that hangs in the kernel neither delays a shutdown nor keeps a data directory locked."""

import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from rucket.daemon.children.handshake import STOP_SIGNAL
from rucket.daemon.supervising.shutdown import Shutdown

# A test cannot create uninterruptible I/O, so the child stops at the moment when it would exit.
_SCRIPT = """
import asyncio, fcntl, os, signal, sys, threading
from rucket.daemon.children.handshake import ExitCode
from rucket.daemon.supervising.process import ForkedProcess
from rucket.runtime.asyncio_tasks import AsyncioTasks

async def hang():
    for kind in sys.argv[2:]:
        tasks, started = AsyncioTasks(1, only_reads=kind == "read"), threading.Event()
        work = lambda: (started.set(), threading.Event().wait())
        tasks.spawn(tasks.run_on_device(0, work), kind)
        while not started.is_set():
            await asyncio.sleep(0.001)

def main(_pipe):
    os._exit = lambda _: os.kill(os.getpid(), signal.SIGSTOP)
    asyncio.run(hang())
    return ExitCode.DRAINED

with open(sys.argv[1], "w") as lock:
    fcntl.flock(lock, fcntl.LOCK_EX)
    child = ForkedProcess(main, [lock.fileno()])
os.waitpid(child.pid, os.WUNTRACED)
child.read_lines()
print("exited" if child.exit_code() == 0 else "running")
try:
    fcntl.flock(os.open(sys.argv[1], os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB)
except BlockingIOError:
    print("locked")

os.kill(child.pid, signal.SIGKILL)
os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
child.exit_code()
assert not os.path.exists(f"/proc/{child.pid}"), "the child was not reaped"
"""


@pytest.mark.parametrize(
    ("stuck", "state"), [(["read"], ["exited"]), (["read", "write"], ["running", "locked"])]
)
def test_a_stuck_child_releases_its_lock_unless_it_may_still_write(tmp_path, stuck, state):
    command = [sys.executable, "-c", _SCRIPT, tmp_path / "LOCK", *stuck]
    assert subprocess.check_output(command, text=True).split() == state


def test_the_node_stops_cleanly_although_a_gateway_cannot_be_killed():
    now_s, signals = 0.0, {"gateway": [], "node": []}
    gateway, node = (
        SimpleNamespace(name=role, role=role, process=object(), signal=received.append)
        for role, received in signals.items()
    )
    shutdown = Shutdown([gateway, node], SimpleNamespace(monotonic_s=lambda: now_s), 30)
    while not shutdown.advance() and not signals["node"]:
        now_s = shutdown.next_deadline

    assert signals == {"gateway": [STOP_SIGNAL, signal.SIGKILL], "node": [STOP_SIGNAL]}
    node.process = None
    assert shutdown.advance()
