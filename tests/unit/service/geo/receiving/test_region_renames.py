"""A rename never costs another region its replica of the object."""

import random
from types import SimpleNamespace

import pytest
from msgspec import structs

from rucket.jobs.regions.changes import read_changes
from rucket.model.messages.region_messages import Result
from rucket.model.records import Content, Extent, StreamPosition
from rucket.ports.log import LogEntry
from rucket.service.commits import committed
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state import commands
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import conflicts_of
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import METADATA, SiteBucket


def _find(site, key):
    return find_version(site.index, 1, key, None)


async def _put(site, key):
    blob_id = key.encode().ljust(16)
    data = site.node.blobs.blobs[blob_id] = key.encode() * 100_000
    content = Content(extents=(Extent(blob_id, len(data)),))
    metadata = structs.replace(METADATA, size_bytes=len(data))
    await site.commit(commands.PutObject, 1, key, metadata, content, bucket_name="bucket")


async def _regions(sites, keys, version=6):
    home, other = await sites.add("us-east-1", version), await sites.add("other", version)
    await SiteBucket(home).create()
    for key in keys:
        await _put(home, key)
    await settle(home, other)
    return home, other


async def _rename(site, source, key):
    replaced = _find(site, key)
    fields = source, name_of(_find(site, source)[0]), key, replaced and name_of(replaced[0]), 0
    committed(await site.commit(commands.RenameObject, 1, *fields, "bucket", 0, "", "owner"))


def _batch_without_data(site, command_count):
    """Returns the message for the last commands, after the site has lost all of its blobs."""
    site.node.blobs.blobs.clear()
    entries = [
        LogEntry(1, hlc, commands.encode_command(command))
        for command, hlc in site._log.effective[-command_count:]
    ]
    log = SimpleNamespace(read=lambda *_: entries)
    return site.batch_of(read_changes(site.index, log, StreamPosition(0, 0), 0).changes)


@pytest.mark.parametrize("version", [5, 6])
@pytest.mark.parametrize("renames", ["ax", "ab", "ax xy", "ax xa", "bx ab", "ax by xb"])
async def test_a_renamed_object_keeps_the_data_of_the_other_region(sites, version, renames):
    home, other = await _regions(sites, "ab", version)
    contents = {key: _find(other, key)[1] for key in "ab"}
    for source, key in renames.split():
        await _rename(home, source, key)
        contents[key] = contents.pop(source)
    batch = _batch_without_data(home, len(renames.split()))

    for _ in range(2):
        response = await IncomingChanges(other.gateway).apply(batch)
        assert {key: found[1] for key in "abxy" if (found := _find(other, key))} == contents
        assert set(response.results) == {Result.TAKEN}
    assert other.problems() == []


async def test_the_source_is_kept_while_the_destination_is_ahead_of_the_clock(sites):
    home, other = await _regions(sites, "a")
    await _rename(home, "a", "x")
    now_ms = sites.clock.now_ms
    sites.clock.now_ms += 3_600_000
    await _rename(home, "x", "y")
    sites.clock.now_ms = now_ms

    response = await IncomingChanges(other.gateway).apply(_batch_without_data(home, 2))
    assert set(response.results) == {Result.AHEAD}
    assert _find(other, "a")


async def test_the_data_of_another_version_is_not_reused(sites):
    home, other = await _regions(sites, "a")
    await _put(other, "a")
    await _rename(home, "a", "x")

    await IncomingChanges(other.gateway).apply(_batch_without_data(home, 1))
    assert _find(other, "x") is None


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(20))
async def test_regions_that_rename_in_turn_converge_without_conflicts(sites, seed):
    regions, draw = await _regions(sites, "abcd"), random.Random(seed)
    for site in regions:
        for _ in range(3):
            source = draw.choice([key for key in "abcdef" if _find(site, key)])
            await _rename(site, source, draw.choice("abcdef".replace(source, "")))
        await settle(*regions)

    def objects(site):
        return {key: site._outgoing.read(row[1]) for key in "abcdef" if (row := _find(site, key))}

    assert objects(regions[0]) == objects(regions[1])
    assert [conflicts_of(site.index, b"", 1) for site in regions] == [[], []]
