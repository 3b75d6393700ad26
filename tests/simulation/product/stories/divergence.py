"""Lets a region change settings that other regions do not learn of."""

from rucket.service.geo.membership.absences import declare_away


async def stop_waiting(regions, region, *peers):
    """Makes a region skip some peers, which keep serving. This lasts until its streams work."""
    context = regions.regions[region].gateway_of_clients()
    for peer in peers:
        await context.tasks.spawn(declare_away(context, peer, must_close=False), "declare")
