"""Helpers for tests in which a region loses changes."""

import copy

from rucket.jobs.regions.expiry import history_job
from rucket.model.buckets.configurations import (
    POLICY,
)
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.state.outcomes import RecentOutcomes
from tests.unit.jobs.regions.restrictions.lanes import public


def take_snapshot(region):
    """Returns a function that puts the region back into its current state."""
    site = region.site
    index, count = copy.deepcopy(vars(site.index)), len(site._log.entries)
    lists = {name: list(getattr(site._log, name)) for name in ("applied", "effective")}
    positions = dict(site._positions)

    def restore():
        vars(site.index).update(index)
        vars(site._log).update(lists)
        del site._log.entries[count:]
        site._log._sequence_number = count
        site._log._recent = site.index.read(RecentOutcomes)
        site._positions = positions
        for link in region.links.values():
            link.restart()

    return restore


async def publish_without_secret(eu):
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    await eu.links["us"].run_lane()


def holds(region):
    return [
        (each.reason, each.scope)
        for each in history_job(region.site.gateway, OldStateGuard(region.site.gateway), 0).holds()
    ]
