"""Scans that span several snapshots, while rows move between those snapshots."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from rucket.model.records import NULL_VERSION, Content, Extent, ObjectMetadata
from rucket.ports.index import IndexReader
from rucket.service.s3 import version_listing
from rucket.service.s3.version_listing import VersionQuery, list_versions
from rucket.state import commands as c
from rucket.state.inspection import blob_users
from rucket.state.inspection.blob_users import BlobUserSearch
from rucket.state.versions.object_versions import find_version, name_of
from tests.unit.service.actions import find
from tests.unit.service.world import OWNER_ID, World

METADATA = ObjectMetadata(bytes(16), 1, 1, "etag", OWNER_ID)
BLOB_ID = bytes(range(16))
CONTENT = Content(extents=(Extent(BLOB_ID, 1),))


def _apply(world, kind, *fields, **named):
    commit_id = world.random.token_bytes(16)
    return world.commits.apply(kind(commit_id, world.bucket.bucket_id, *fields, **named))


def _rename(world, source, target):
    version = name_of(find(world, source))
    _apply(world, c.RenameObject, source, version, target, None, 0, "bucket", 1, "", OWNER_ID)


@pytest.mark.parametrize("seed", range(20))
def test_a_version_listing_stays_complete_and_ordered_while_versions_move(seed, monkeypatch):
    monkeypatch.setattr(version_listing, "_ROWS_PER_SLICE", 2)
    world, rng, keys = World(), random.Random(seed), "abcdefgh"
    bucket_id = world.bucket.bucket_id
    _apply(world, c.PutBucketVersioning, "bucket", "Enabled")

    def put(key):
        return _apply(world, c.PutObject, key, METADATA, Content(), versioning="Enabled").hlc

    def newest(key):
        found = world.index.read(lambda snapshot: find_version(snapshot, bucket_id, key, None))
        return found and found[0]

    lasting = {put(key) for key in keys for _ in range(rng.choice((1, 1, 5)))}

    def changing_snapshot():
        for key in rng.choices(keys, k=6):
            if rng.random() < 0.4:
                put(key)
            elif found := newest(key):
                _apply(world, c.DeleteObject, key, versioning="Enabled", version=name_of(found))
                lasting.discard(found.hlc)
        return world.index.snapshot()

    class ChangingIndex(IndexReader):
        snapshot = staticmethod(changing_snapshot)

    context = replace(world.gateway, index=ChangingIndex())
    entries = world.run(list_versions(context, VersionQuery(bucket_id))).entries

    order = [(entry.key, -entry.metadata.hlc) for entry in entries]
    assert order == sorted(set(order))
    assert lasting <= {entry.metadata.hlc for entry in entries}


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(blob_users, "_ROWS_PER_SNAPSHOT", 1)
    world = World()
    _apply(world, c.PutObject, "middle", METADATA, Content())
    return world


def _finish(search):
    while not search.is_complete:
        search.scan_next()
    return [str(user) for user in search.users.get(BLOB_ID, ())]


def test_the_search_for_a_blob_finds_an_object_that_was_renamed_behind_it(world):
    _apply(world, c.PutObject, "z", METADATA, CONTENT)
    search = BlobUserSearch(world.index, [BLOB_ID])
    search.scan_next()

    _rename(world, "z", "a")

    assert _finish(search) == ["bucket/a"]


def test_an_object_that_evades_every_pass_is_reported_as_unidentified(world):
    _apply(world, c.PutObject, "z", METADATA, CONTENT)
    search = BlobUserSearch(world.index, [BLOB_ID])

    while not search.is_complete:
        search.scan_next()
        _rename(world, "z", "a")
        search.scan_next()
        _rename(world, "a", "z")

    assert search.users == {BLOB_ID: [blob_users.UNIDENTIFIED]}


def test_the_search_for_a_blob_finds_a_hidden_conflict(world):
    _apply(world, c.MergeVersion, "bucket", "key", METADATA, CONTENT, winner=NULL_VERSION)

    assert _finish(BlobUserSearch(world.index, [BLOB_ID])) == ["bucket/key (version in conflict)"]
