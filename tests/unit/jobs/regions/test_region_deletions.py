"""A full region receives deletions, but never before the data that replaces the deleted object."""

import copy
from contextlib import asynccontextmanager

import msgspec
import pytest

from rucket.model.messages.key_messages import KeyReply
from rucket.model.messages.region_messages import Batch, Result, SentRemoval, SentVersion
from rucket.model.records import Content
from rucket.state.commands import (
    DeleteObject,
    ExaminedRules,
    ExaminedVersion,
    Expiration,
    PutBucketVersioning,
    PutObject,
    RenameObject,
)
from rucket.state.rows import find_bucket
from rucket.state.versions.expirations import rules_digest
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.revisions import revision_of
from tests.unit.jobs.regions.region_pair import synced_pair
from tests.unit.state.applied_log import metadata


class FullPeer:
    """Gives a pair's peer the sender's current rows, and makes it refuse all further data."""

    def __init__(self, pair):
        self.pair, self.versioning, self.markers = pair, "", set()

    async def fill(self):
        await self.pair.run(10)
        rows, peer = copy.deepcopy(self.pair.index), self.pair.peer
        merge = peer._merge

        def read_keys(request):
            found = [(ref, find_version(rows, 1, ref.key, ref.version)) for ref in request.objects]
            changes = tuple(SentVersion(0, ref.key, row[0]) for ref, row in found if row)
            return KeyReply((), Batch("eu", (), changes), len(found), "")

        def merge_marker(change):
            if isinstance(change, SentVersion) and change.metadata.is_delete_marker:
                self.markers.add(change.key)
                return Result.TAKEN
            return merge(change)

        peer.is_full, peer.read_keys, peer._merge = True, read_keys, merge_marker
        self.put("refused")
        await self.pair.run(5)

    def set_versioning(self, versioning):
        self.pair.apply(PutBucketVersioning, 1, "bucket", versioning)
        self.versioning = versioning

    def put(self, key, etag=None):
        row = msgspec.structs.replace(metadata(), etag=etag or key), Content(b"x")
        self.pair.apply(PutObject, 1, key, *row, bucket_name="bucket", versioning=self.versioning)
        return name_of(self.pair.version(key)[0])

    def delete(self, key, **named):
        place = {"bucket_name": "bucket", "versioning": self.versioning, "region": "us"}
        self.pair.apply(DeleteObject, 1, key, **place, **named)

    def expire(self, key):
        found = self.pair.version(key)[0]
        rules = ExaminedRules("bucket", rules_digest(find_bucket(self.pair.index, "bucket")), 0)
        examined = ExaminedVersion(name_of(found), revision_of(found), None, 0)
        self.delete(key, version=name_of(found), expiration=Expiration(rules, examined))

    def rename(self, key, destination):
        source = name_of(self.pair.version(key)[0])
        self.pair.apply(
            RenameObject, 1, key, source, destination, None, 0, "bucket", 1, key, "", region="us"
        )

    async def deleted(self):
        await self.pair.run(20)
        return {each.key for each in self.pair.peer.others if isinstance(each, SentRemoval)}


@asynccontextmanager
async def full_peer(*keys, etag=None):
    async with synced_pair() as pair:
        peer = FullPeer(pair)
        for key in keys:
            peer.put(key, etag)
        await peer.fill()
        yield peer


async def test_deletions_pass_a_backlog_of_many_log_pages():
    async with full_peer("first", "last", "kept") as peer:
        read = peer.pair.read
        peer.pair.read = lambda after, last, size: read(after, min(last, after + 3), size)
        peer.delete("first")
        for number in range(300):
            peer.put(str(number))
        peer.delete("last")

        assert await peer.deleted() == {"first", "last"}
        assert peer.pair.status("refused") == "PENDING"


async def test_a_deletion_that_has_left_the_log_passes_too():
    async with full_peer("old") as peer:
        peer.delete("old")
        peer.pair.truncate_log()
        for number in range(5):
            await peer.pair.run(1)
            peer.put(str(number))

        assert await peer.deleted() == {"old"}


async def test_the_job_reports_the_refusal_as_a_hold():
    async with full_peer() as peer:
        (hold,) = peer.pair.stream._holds()
        assert (hold.reason, "the disk is full" in hold.detail) == ("region-unavailable", True)


async def test_the_source_of_a_rename_stays_until_the_object_is_deleted():
    async with full_peer("a", "other") as peer:
        peer.rename("a", "b")
        peer.rename("b", "c")
        peer.delete("other")
        assert await peer.deleted() == {"other"}

        peer.delete("c")
        assert await peer.deleted() == {"other", "a"}


async def test_the_source_of_a_copy_stays_even_if_the_copy_is_moved_again():
    async with full_peer("a", "other") as peer:
        read = peer.pair.read
        peer.pair.read = lambda after, last, size: read(after, min(last, after + 1), size)
        for source, destination in ("ab", "bc", "cd"):
            peer.put(destination, etag="a")
            peer.delete(source)
        peer.delete("other")

        assert await peer.deleted() == {"other"}


async def test_of_identical_objects_the_first_and_the_likely_sources_stay():
    async with full_peer("first", "second", "in/moved", "expired", etag="same") as peer:
        peer.expire("expired")
        peer.put("out/moved", etag="same")
        for key in ("first", "second", "in/moved"):
            peer.delete(key)

        assert await peer.deleted() == {"second", "expired"}


async def test_a_key_that_was_written_again_keeps_its_old_data():
    async with full_peer("key", "other") as peer:
        peer.delete("key")
        peer.put("key", etag="new")
        peer.delete("other")

        assert await peer.deleted() == {"other"}


@pytest.mark.parametrize("versioning", ["Enabled", "Suspended"])
async def test_markers_and_old_versions_pass_unless_the_newest_version_is_missing(versioning):
    async with synced_pair() as pair:
        peer = FullPeer(pair)
        peer.put("hidden")
        peer.set_versioning("Enabled")
        old = {key: peer.put(key) for key in ("replaced", "pruned")}
        peer.put("pruned", etag="second")
        await peer.fill()
        peer.put("replaced", etag="new")
        peer.set_versioning(versioning)
        for key, version in old.items():
            peer.delete(key, version=version)
        peer.delete("hidden")

        assert (await peer.deleted(), peer.markers) == ({"pruned"}, {"hidden"})


async def test_a_key_with_a_missing_version_keeps_only_its_newest_delivered_version():
    async with synced_pair() as pair:
        peer = FullPeer(pair)
        peer.set_versioning("Enabled")
        names = [peer.put("key", etag=str(number)) for number in range(3)]
        await peer.fill()
        peer.put("key", etag="new")
        for name in names:
            peer.delete("key", version=name)

        await peer.deleted()
        removals = [each for each in pair.peer.others if isinstance(each, SentRemoval)]
        assert {each.version for each in removals} == set(names[:2])
