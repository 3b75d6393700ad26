"""A bucket with default settings, whose streams are stalled."""

LARGE = "large" * 300_000


async def prepare(regions):
    await regions.do("eu", "PUT /state")
    await regions.do("eu", "PUT /state/old", "old")
    await regions.converge()
    regions.links.late_rate = regions.streams.late_rate = 0
    regions.stall_replication()
