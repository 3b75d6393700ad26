"""A change that a region has already merged does not take space in its log."""

import random
from contextlib import suppress

import pytest

from rucket.model.errors import S3Error
from rucket.state.changes import RemovalChange
from rucket.state.commands import MergeAccessKey, MergeRemoval, MergeUser, decode_command
from rucket.state.rows import applied_position
from rucket.state.versions.tombstones import find_tombstone
from tests.unit.jobs.regions.restrictions.lanes import connected
from tests.unit.service.geo.identity_changes import change_identity
from tests.unit.service.replicating_sites import settle


def _commands_after(region, sequence_number):
    entries = region.read(sequence_number, None, 0)
    return {type(decode_command(entry.payload)) for entry in entries}


@pytest.mark.parametrize("seed", range(3))
async def test_a_full_sync_between_equal_regions_commits_nothing(sites, seed):
    eu, us = await connected(sites, "eu", "us")
    chance = random.Random(seed)
    for _ in range(100):
        with suppress(S3Error):
            await change_identity(eu.site, chance)
    await eu.delete("secret")
    await settle(eu.site, us.site)
    await eu.site.sync_fully(us.site)
    assert _commands_after(us, 0) >= {MergeAccessKey, MergeRemoval, MergeUser}
    before, _ = applied_position(us.site.index)

    await eu.site.sync_fully(us.site)

    assert _commands_after(us, before) == set()


async def test_a_later_deletion_of_the_same_key_is_merged(sites):
    eu, us = await connected(sites, "eu", "us")
    for _ in range(2):
        await eu.delete("secret")
        await eu.site.send_changes(us.site, [RemovalChange(0, "bucket", "secret")])

    ours, theirs = (find_tombstone(each.site.index, "bucket", "secret") for each in (eu, us))
    assert theirs.hlc == ours.hlc
