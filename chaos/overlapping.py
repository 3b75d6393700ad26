"""Runs faults concurrently, each on an independent schedule."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from chaos.errors import ChaosError, NoTargetNodeError
from chaos.scenario import Event
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import PlatformError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.clients.workload import Clients
    from chaos.scenario import PlannedFault
    from chaos.system.stage import Stage

_PAUSE_S = 0.2


def run_overlapping(faults: Sequence[PlannedFault], stage: Stage, clients: Clients) -> list[Event]:
    """Run each fault in a separate thread.

    All faults are cleared before this function returns, even if it is interrupted.

    Faults must not wait for each other, because a restarting server may be waiting for peers that
    another fault has taken down. A fault with no available target starts late or is skipped.

    Raises:
        ChaosError: No fault found a target.
    """
    stopping = threading.Event()

    def sleep_until(at_s: float) -> None:
        stopping.wait(max(at_s - clients.now_s(), 0))

    def execute(planned: PlannedFault) -> Event | None:
        fault, problem = planned.fault, ""
        sleep_until(planned.start_s)
        while True:
            if stopping.is_set() or clients.now_s() >= planned.end_s:
                return None
            started_s = clients.now_s()
            try:
                fault.begin(stage)
            except NoTargetNodeError:
                stopping.wait(_PAUSE_S)
                continue
            except PlatformError as error:
                problem = f"the fault could not be injected: {error}"
            break
        if not problem:
            sleep_until(planned.end_s)
        repair_start_s = clients.now_s()
        try:
            fault.end(stage)
        except PlatformError as error:
            problem = f"the fault could not be cleared: {error}"
        return Event(fault.name, started_s, repair_start_s, clients.now_s(), problem, planned)

    with ThreadPoolExecutor(len(faults)) as threads:
        futures = [threads.submit(execute, planned) for planned in faults]
        try:
            events = [future.result() for future in futures]
        finally:
            stopping.set()
            with interrupts_deferred():
                threads.shutdown()
    found = [event for event in events if event is not None]
    if not found:
        raise ChaosError("no fault was injected, because no suitable node was available")
    return sorted(found, key=lambda event: event.start_s)
