"""Reads of deleted objects cannot keep more data than the disk has left."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket.service.data.open_readers import OpenReaders, ReadAbortedError
from rucket.service.garbage.deleted_reads import CHECK_INTERVAL_S
from rucket.service.garbage.gc_watermark import publish_watermark_periodically
from rucket.service.s3.copying import CopyPlan, copy_object
from rucket.service.s3.new_objects import metadata_of
from rucket.service.s3.objects import Deletion, delete_object
from rucket.state.commands import WriteCondition
from tests.unit.service.actions import DESCRIPTION, finder, put
from tests.unit.service.payloads import MIB, Crc32, content
from tests.unit.service.world import OWNER_ID, World

_SIZE_BYTES = 2 * MIB
_SETTLE_S = 4 * CHECK_INTERVAL_S


def _new_world(available_bytes, lease_s=3600.0):
    world = World()
    world.gateway = replace(world.gateway, readers=OpenReaders(lease_s))
    publisher = SimpleNamespace(publish=lambda _: None)
    publishing = publish_watermark_periodically(world.gateway, publisher, available_bytes)
    world.tasks.spawn(publishing, "watermark")
    return world


async def _download_versions(world, keys):
    """Starts a download of each new version, and returns the open objects."""
    downloads = []
    for number, key in enumerate(keys):
        await put(world, key, content(_SIZE_BYTES, salt=number))
        downloads.append(await world.open(key))
    return downloads


async def _survivors(world, downloads):
    numbers = []
    for number, opened in enumerate(downloads):
        try:
            data = b"".join([bytes(piece) async for piece in opened.body])
        except ReadAbortedError:
            continue
        finally:
            await world.close(opened)
        assert data == content(_SIZE_BYTES, salt=number)
        numbers.append(number)
    return numbers


@pytest.mark.parametrize("lease_s", [1.0, 3600.0])
@pytest.mark.parametrize(
    ("space_bytes", "expected"),
    [(None, [0, 1, 2, 3, 4]), (8 * MIB, [0, 1, 2, 3, 4]), (5 * MIB, [2, 3, 4]), (0, [3, 4])],
)
def test_the_oldest_downloads_of_overwritten_versions_end_when_space_is_short(
    space_bytes, expected, lease_s
):
    """The last version is live, and one deleted version is always kept."""
    world = _new_world(lambda _: space_bytes, lease_s)

    async def scenario():
        downloads = await _download_versions(world, ["key"] * 5)
        await world.tasks.sleep(_SETTLE_S)
        assert len(world.blobs.open_readers) == len(expected), "a stalled client keeps no file open"
        return await _survivors(world, downloads)

    assert world.run(scenario()) == expected
    assert not world.gateway.readers.pinned_reads


def test_downloads_of_live_objects_continue_on_a_full_disk():
    world = _new_world(lambda _: 0)

    async def scenario():
        downloads = await _download_versions(world, ["a", "b", "c"])
        await world.tasks.sleep(_SETTLE_S)
        return await _survivors(world, downloads)

    assert world.run(scenario()) == [0, 1, 2]


def test_a_brief_shortage_aborts_no_download():
    spaces = iter([0, 100 * MIB] * 100)
    world = _new_world(lambda _: next(spaces))

    async def scenario():
        downloads = await _download_versions(world, ["key"] * 4)
        await world.tasks.sleep(_SETTLE_S)
        return await _survivors(world, downloads)

    assert world.run(scenario()) == [0, 1, 2, 3]


def test_a_paced_copy_of_a_deleted_source_is_aborted_too():
    world = _new_world(lambda _: 0)
    plan = CopyPlan(metadata_of(DESCRIPTION, OWNER_ID), Crc32)

    async def pace(*_, **__):
        await delete_object(world.gateway, world.bucket, Deletion("source"))
        await _download_versions(world, ["key"] * 2)
        await world.tasks.sleep(_SETTLE_S)

    world.run(put(world, "source", content(_SIZE_BYTES)))
    arguments = finder(world, "source"), world.bucket, "copy", lambda _: plan, WriteCondition()

    with pytest.raises(ReadAbortedError):
        world.run(copy_object(world.gateway, *arguments, pace=pace))
