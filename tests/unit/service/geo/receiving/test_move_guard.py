"""A region keeps the source of a move until it has the replacement, whoever sends the deletion."""

import pytest

from rucket.model.messages.region_messages import Result
from rucket.model.records import Content, Move, VersionName
from rucket.service.commits import committed
from rucket.service.geo.moves.move_links import find_dependent_deletions
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state import commands
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.rows import find_bucket, find_object
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import EARLIER_MOVES_MAX, find_tombstone
from tests.unit.service.replicating_sites import Sites, settle
from tests.unit.service.site_buckets import METADATA


def bucket_id(site):
    return find_bucket(site.index, "bucket").bucket_id


def stored(site, key):
    found = find_object(site.index, bucket_id(site), key)
    return found and name_of(found)


async def put(site, key):
    fields = bucket_id(site), key, METADATA, Content(b"x")
    outcome = committed(await site.commit(commands.PutObject, *fields, bucket_name="bucket"))
    return VersionName(outcome.hlc, outcome.version_id)


async def delete(site, key, **named):
    await site.commit(commands.DeleteObject, bucket_id(site), key, bucket_name="bucket", **named)


async def move(site, key, new_key):
    link = Move(stored(site, key), "bucket", new_key, await put(site, new_key))
    await delete(site, key, move=link)


async def offer(sender, receiver, change):
    (result,) = (await IncomingChanges(receiver.gateway).apply(sender.batch_of([change]))).results
    return result


def deletion(key):
    return RemovalChange(0, "bucket", key)


def version(site, key):
    return VersionChange(bucket_id(site), "bucket", key, stored(site, key))


async def moved():
    """Returns two regions that had ``old``. Only the first has moved it to ``new``."""
    sites = Sites()
    eu, us = await sites.add("eu"), await sites.add("us")
    await eu.commit(commands.CreateBucket, "bucket", METADATA.owner_id)
    await put(eu, "old")
    await settle(eu, us)
    await move(eu, "old", "new")
    return sites, eu, us


async def test_a_backfilled_region_cannot_pass_on_the_deletion_first():
    sites, eu, us = await moved()
    emptied = await sites.add("ap")
    assert await offer(eu, emptied, deletion("old")) is Result.TAKEN

    await offer(emptied, us, deletion("old"))
    assert stored(us, "old")

    await offer(eu, us, version(eu, "new"))
    assert await offer(emptied, us, deletion("old")) is Result.TAKEN
    assert not stored(us, "old")


async def test_a_new_object_cannot_overwrite_the_source_first():
    _, eu, us = await moved()
    source = stored(us, "old")
    await put(eu, "old")
    await offer(eu, us, version(eu, "old"))
    assert stored(us, "old") == source

    await offer(eu, us, version(eu, "new"))
    await offer(eu, us, version(eu, "old"))
    assert stored(us, "old") == stored(eu, "old")


@pytest.mark.parametrize("is_moved_again", [False, True])
async def test_a_later_deletion_of_the_old_key_does_not_hide_the_move(is_moved_again):
    _, eu, us = await moved()
    await put(eu, "old")
    await (move(eu, "old", "other") if is_moved_again else delete(eu, "old"))
    await offer(eu, us, deletion("old"))
    assert stored(us, "old")

    found = find_dependent_deletions(eu.index, [deletion("old")], is_scan=True)
    assert ("bucket", "new") in [each.destination for each in found]


async def test_the_source_stays_until_the_last_of_several_moves_has_arrived():
    sites, eu, us = await moved()
    emptied = await sites.add("ap")
    await offer(eu, emptied, deletion("old"))
    await move(eu, "new", "newest")
    await offer(eu, us, deletion("new"))
    for sender in (eu, emptied):
        await offer(sender, us, deletion("old"))
        assert stored(us, "old")

    await offer(eu, us, version(eu, "newest"))
    assert await offer(emptied, us, deletion("old")) is Result.TAKEN


@pytest.mark.parametrize("end", [delete, put])
@pytest.mark.parametrize("place", ["sender", "receiver"])
async def test_the_deletion_frees_space_at_once_if_the_replacement_has_ended(end, place):
    _, eu, us = await moved()
    if place == "receiver":
        await put(us, "new")
    await end(eu if place == "sender" else us, "new")

    assert await offer(eu, us, deletion("old")) is Result.TAKEN
    assert not stored(us, "old")


async def test_deleting_the_source_in_the_waiting_region_ends_the_wait():
    _, eu, us = await moved()
    await delete(us, "old")

    assert await offer(eu, us, deletion("old")) is Result.TAKEN


async def test_a_tombstone_keeps_a_bounded_number_of_earlier_moves():
    _, eu, _ = await moved()
    for number in range(2 * EARLIER_MOVES_MAX):
        await put(eu, "old")
        await move(eu, "old", f"new-{number}")

    assert len(find_tombstone(eu.index, "bucket", "old").move.earlier) == EARLIER_MOVES_MAX
