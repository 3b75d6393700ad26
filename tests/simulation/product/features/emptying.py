"""Checks that a store accepts writes again after clients have emptied its full metadata disk.

The log and the checkpoints use the simulated disk. The simulated index uses no space, but reports
the real size of its rows, so the real-server tests cover the shrinking of the index file.
"""

from __future__ import annotations

from dataclasses import replace

from tests.simulation.product.features.plan import PLAIN
from tests.simulator.errors import SimulationError

_CAPACITY_BYTES = 2 * 1024 * 1024
_INLINE_SIZE_BYTES = 8000
_LARGE_SIZE_BYTES = 100_000
_REQUESTS_AT_ONCE = 16
_RETURNED_SHARE_MIN = 0.8
_TIMEOUT_S = 90.0


class StoreStaysFullError(SimulationError):
    """A full store refuses deletes, or an emptied store refuses writes."""


async def fill_and_empty(deployment, region):
    """Fills a single server's disk with inline objects, deletes them, and checks the space."""
    workload, (server,) = deployment.workload, region.nodes
    device = server.machine.device
    server.settings = replace(server.settings, inline_size_bytes_max=_INLINE_SIZE_BYTES)
    server.has_space_budget = True
    device.capacity_bytes += _CAPACITY_BYTES - device.free_bytes()
    await _restart(deployment, region, server.kill_all)

    paths, refusal_count = [], 0
    while refusal_count < 2:
        batch = [f"/{PLAIN}/small-{len(paths) + number}" for number in range(_REQUESTS_AT_ONCE)]
        paths += batch
        stored = await deployment.gather(
            workload.put(region, it, _INLINE_SIZE_BYTES) for it in batch
        )
        refusal_count = 0 if any(stored) else refusal_count + 1
        await deployment.sleep(0.5 if all(stored) else 6.0)
    for start in range(0, len(paths), _REQUESTS_AT_ONCE):
        batch = paths[start : start + _REQUESTS_AT_ONCE]
        if not all(await deployment.gather(workload.delete(region, it) for it in batch)):
            raise StoreStaysFullError(f"the full disk of {region.name} refuses deletes")

    await deployment.sleep(deployment.random.uniform(0.0, 2.0))
    if interrupt := deployment.random.choice((None, server.kill_all, server.cut_power)):
        await _restart(deployment, region, interrupt)

    def put_large():
        return workload.put(region, f"/{PLAIN}/large", _LARGE_SIZE_BYTES)

    def has_space():
        return device.free_bytes() >= _RETURNED_SHARE_MIN * _CAPACITY_BYTES

    for check in (has_space, put_large):
        if not await deployment.holds_within(check, _TIMEOUT_S):
            raise StoreStaysFullError(
                f"{region.name} has no objects, but only {device.free_bytes()} free bytes"
            )


async def _restart(deployment, region, interrupt):
    interrupt()

    async def responds():
        response = await region.send("GET", f"/{PLAIN}?location=")
        return response is not None and response.status == 200

    await deployment.sleep(3.0)
    await deployment.until(responds, f"the restart of {region.name}")
