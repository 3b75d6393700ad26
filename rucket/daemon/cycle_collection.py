"""Frees reference cycles on a timer, for programs that import this released module.

The server does not use the timer, because its requests leave no cycles that hold buffers.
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
