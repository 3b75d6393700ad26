"""Runs `rucket` without the cycle collector, and reports the buffers that only cycles keep.

    python cycle_probe.py DIRECTORY serve ...

Each child process creates ``DIRECTORY/PID``. On `REPORT_SIGNAL`, it collects its garbage and
writes ``DIRECTORY/PID.json``, which is an empty object if the garbage held no buffer.
"""

import asyncio
import gc
import json
import os
import signal
import ssl
import sys
from pathlib import Path
from types import FrameType

REPORT_SIGNAL = signal.SIGUSR2
_BUFFER_BYTES_MIN = 16 * 1024


def _is_buffer(value):
    if isinstance(value, ssl.SSLObject):  # Its buffers are outside of Python's heap.
        return True
    if type(value).__name__ == "ContentStream":  # It holds a buffer only if a read was pending.
        return True
    return isinstance(value, bytes | bytearray) and len(value) >= _BUFFER_BYTES_MIN


def _describe(garbage):
    # A memoryview refers to its buffer through a managed buffer, which is also garbage.
    buffers = {id(each) for each in gc.get_referents(*garbage) if _is_buffer(each)}
    if not buffers:
        return {}
    frames = (each for each in garbage if isinstance(each, FrameType))
    return {
        "buffers": len(buffers),
        "frames": sorted({f"{each.f_code.co_qualname}:{each.f_lineno}" for each in frames}),
        "types": sorted({type(each).__name__ for each in garbage}),
    }


def _report(path):
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    description = _describe(gc.garbage)
    gc.garbage.clear()
    gc.collect()
    path.with_suffix(".new").write_text(json.dumps(description))
    path.with_suffix(".new").rename(path.with_suffix(".json"))


def _main():
    from rucket.cli.main import main  # noqa: PLC0415 -- tests import only the constant
    from rucket.daemon.children import child  # noqa: PLC0415

    directory, run = Path(sys.argv.pop(1)), child._with_stop_signal

    async def run_with_probe(*arguments):
        gc.disable()
        path = directory / str(os.getpid())
        asyncio.get_running_loop().add_signal_handler(REPORT_SIGNAL, _report, path)
        path.touch()
        await run(*arguments)

    child._with_stop_signal = run_with_probe
    main()


if __name__ == "__main__":
    _main()
