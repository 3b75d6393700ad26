"""Runs `rucket`, and kills all of its processes just before a chosen sync or rename.

    python -m tests.upgrade.killed_server COUNTER STEP serve …

The processes count their steps in the file COUNTER, which several servers can share. From STEP on,
every process that attempts a step kills its server.
"""

import os
import runpy
import signal
import sys


def _counted(call, counter, last_step):
    def step(*arguments, **options):
        with open(counter, "ab", buffering=0) as file:  # noqa: PTH123
            file.write(b".")
            if file.tell() >= last_step:
                os.killpg(os.getsid(0), signal.SIGKILL)
        return call(*arguments, **options)

    return step


if __name__ == "__main__":
    counter, last_step = sys.argv.pop(1), int(sys.argv.pop(1))
    for name in ("fsync", "fdatasync", "rename"):
        setattr(os, name, _counted(getattr(os, name), counter, last_step))
    runpy.run_module("rucket", run_name="__main__")
