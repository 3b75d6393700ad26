"""Frees reference cycles on a timer.

Python starts its cycle collector after a number of new objects, regardless of their size. A steady
process creates few lasting objects, so a full collection can be hours away. Until then, each cycle
keeps the body buffers that it refers to, for example through the traceback of a failed transfer.
"""

from __future__ import annotations

import asyncio
import gc
from typing import Final, NoReturn

from rucket.runtime.activity import ACTIVITY

_INTERVAL_S: Final = 60.0


async def collect_cycles(interval_s: float = _INTERVAL_S) -> NoReturn:
    """Runs full collections until cancelled. They skip the objects frozen before the fork."""
    while True:
        await asyncio.sleep(interval_s)
        await ACTIVITY.wait_while_idle()
        gc.collect()
