"""Waits for regions that are catching up."""

from rucket.state.regions.serving import CLOSURE


async def await_opening(regions):
    indexes = [each.gateway_of_clients().index for each in regions.regions.values()]
    for _ in range(60):  # A new region that is still catching up declares no peer away.
        if not any(index.read(CLOSURE.exists) for index in indexes):
            break
        await regions.tasks.sleep(0.5)
    regions.links.late_rate = regions.streams.late_rate = 0.0
