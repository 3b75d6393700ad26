"""A change reads the same number of rows however many grants are pending."""

import pytest

from rucket.ports.index import Table
from rucket.state import commands
from rucket.state.access.authorization_epoch import GRANT_INDEX_PREFIX
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, PREVIOUS_CLUSTER_VERSION
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.rows import prefix_end
from tests.unit.service.geo.requests.clients import gateways, meet, policy, public, reading


async def grant(eu, us, name):
    """Creates a user whose grants wait for a deletion, and lets both regions report."""
    await eu.do(f"DELETE /site/{name}")
    key = await eu.new_user(name, policy(reading()))
    await eu.region.links["us"].run_lane(3)
    await us.region.links["eu"].run_lane(1)
    return key


async def rows_scanned_by_grant(eu, us, name):
    indexes = [each.region.site.index for each in (eu, us)]
    before = sum(each.scanned_row_count for each in indexes)
    await grant(eu, us, name)
    return sum(each.scanned_row_count for each in indexes) - before


async def test_a_grant_does_not_read_the_other_pending_grants(sites, monkeypatch):
    # The search for unsent writes and the list of holds have limits, which 60 users do not reach.
    monkeypatch.setattr("rucket.service.geo.permissions.grant_order.HOLDS_PER_JOB_MAX", 3)
    eu, us = await gateways(sites)
    counts = [await rows_scanned_by_grant(eu, us, f"user{number}") for number in range(60)]

    assert len(pending_grants(us.region.site.index)) >= 120
    assert sum(counts[-10:]) < 1.3 * sum(counts[15:25])


async def test_a_grant_does_not_read_the_undelivered_log_records_again(sites, monkeypatch):
    eu, us = await gateways(sites)
    for number in range(10):
        await grant(eu, us, f"user{number}")
    read, counts = eu.region.read, []

    def count_entries(*arguments):
        counts.append(len(entries := read(*arguments)))
        return entries

    monkeypatch.setattr(eu.region, "read", count_entries)
    await eu.do("PUT /site?policy", public("open"))

    assert 0 < sum(counts) < 20


async def test_the_index_is_empty_once_all_grants_are_released(sites):
    eu, us = await gateways(sites)
    key = await grant(eu, us, "ada")
    await eu.do("PUT /site?policy", public("open"))
    assert (await us.readable(key), await us.readable()) == (set(), set())

    await meet(eu, us)

    assert (await us.readable(key), await us.readable()) == ({"open", "secret"}, {"open"})
    bounds = GRANT_INDEX_PREFIX, prefix_end(GRANT_INDEX_PREFIX)
    assert not us.region.site.index.scan(Table.META, *bounds, 1)


async def test_a_grant_stays_pending_when_the_upgrade_is_finalized(sites):
    eu, us = await gateways(sites, last_version=PREVIOUS_CLUSTER_VERSION)
    key = await grant(eu, us, "ada")

    await us.region.site.commit(commands.RaiseClusterVersion, NEWEST_CLUSTER_VERSION)

    assert await us.readable(key) == set()
    await meet(eu, us)
    assert await us.readable(key) == {"open", "secret"}


@pytest.mark.parametrize("granting", [0, 1], ids=["deleting region", "other region"])
async def test_a_grant_is_not_lost_when_the_log_is_trimmed(sites, granting):
    regions = eu, us = await gateways(sites)
    await eu.do("DELETE /site/secret")
    await regions[granting].do("PUT /site?policy", public(""))
    link = eu.region.links["us"]
    link.truncate_log()
    link.restart()
    await link.run_lane()

    await meet(eu, us)

    assert [await each.readable() for each in regions] == [{"open"}, {"open"}]
