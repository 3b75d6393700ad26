"""Versions of keys, beside a naive model: a list for each key, newest first."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.records import NULL_VERSION, Content, Retention, VersionName
from rucket.ports.index import Table
from rucket.state.commands import (
    ChangeObject,
    DeleteBucket,
    DeleteCondition,
    DeleteObject,
    MoveContent,
    ObjectChanges,
    PutBucketVersioning,
    PutObject,
    RenameObject,
)
from rucket.state.inspection.row_contents import read_full_row, row_problems
from rucket.state.outcomes import Committed, Conflicted, Rejected
from rucket.state.rows import find_object
from rucket.state.versions.object_versions import find_version, name_of
from tests.unit.state.applied_log import AppliedLog, hlc_at, in_blobs, metadata, recount

_KEYS = ("a", "a\0", "a/b")


@dataclass
class _Version:
    name: VersionName
    blob: int | None  # None for a delete marker
    is_null: bool


@dataclass
class _Bucket:
    """What S3 documents, in the simplest way that can be written down."""

    log: AppliedLog = field(default_factory=AppliedLog)
    versioning: str = ""
    versions: dict[str, list[_Version]] = field(default_factory=lambda: {key: [] for key in _KEYS})
    blob_count: int = 0

    def __post_init__(self):
        assert self.log.make_bucket() == 1

    def configure(self, versioning):
        self.log.committed(PutBucketVersioning(self.log.new_id(), 1, "bucket", versioning))
        self.versioning = versioning

    def put(self, key):
        self.blob_count += 1
        command = PutObject(
            self.log.new_id(),
            1,
            key,
            metadata(str(self.blob_count)),
            in_blobs(self.blob_count),
            versioning=self.versioning,
        )
        self._add(key, self.log.committed(command), self.blob_count)

    def delete(self, key):
        command = DeleteObject(self.log.new_id(), 1, key, versioning=self.versioning)
        outcome = self.log.committed(command)
        if self.versioning:
            assert outcome.is_delete_marker
            self._add(key, outcome, None)
        else:
            self.versions[key].clear()

    def remove(self, key, place):
        versions = self.versions[key]
        if not versions:
            return
        gone = versions.pop(place % len(versions))
        name = NULL_VERSION if gone.is_null else gone.name
        outcome = self.log.committed(
            DeleteObject(self.log.new_id(), 1, key, versioning=self.versioning, version=name)
        )
        assert (outcome.existed, outcome.is_delete_marker) == (True, gone.blob is None)

    def _add(self, key, outcome, blob):
        is_null = self.versioning != "Enabled"
        assert outcome.is_null_version == is_null
        versions = self.versions[key]
        if is_null:
            versions[:] = [version for version in versions if not version.is_null]
        versions.insert(0, _Version(VersionName(outcome.hlc, outcome.version_id), blob, is_null))

    def check(self):
        index = self.log.index
        recount(index)
        for key, versions in self.versions.items():
            newest = versions[0] if versions else None
            current = find_object(index, 1, key)
            if newest is None or newest.blob is None:
                assert current is None
            else:
                assert name_of(current) == newest.name
            for version in versions:
                found = find_version(index, 1, key, version.name)
                assert found[0].is_delete_marker == (version.blob is None)
                assert found[1] == (Content() if version.blob is None else in_blobs(version.blob))
                if version.is_null:
                    assert find_version(index, 1, key, NULL_VERSION) == found
        for table in (Table.OBJECTS, Table.OBJECT_VERSIONS, Table.NULL_VERSIONS):
            for row_key, value in index.scan(table, b"", None, 1000):
                row = read_full_row(index, table, row_key, value)
                assert row_problems(index, table, row) == []


_STEPS = st.one_of(
    st.tuples(st.just("configure"), st.sampled_from(["Enabled", "Suspended"])),
    st.tuples(st.just("put"), st.sampled_from(_KEYS)),
    st.tuples(st.just("delete"), st.sampled_from(_KEYS)),
    st.tuples(st.just("remove"), st.sampled_from(_KEYS), st.integers(0, 5)),
)


@pytest.mark.thorough
@given(st.lists(_STEPS, max_size=25))
def test_versions_are_those_of_a_naive_list(steps):
    """Whatever is written, deleted and removed, and however versioning changes meanwhile."""
    bucket = _Bucket()
    for name, *arguments in steps:
        getattr(bucket, name)(*arguments)
    bucket.check()


@pytest.fixture
def bucket():
    """With versioning."""
    bucket = _Bucket()
    bucket.configure("Enabled")
    return bucket


def test_a_write_that_saw_another_versioning_looks_again(bucket):
    """What clients and listeners are told is what happened."""
    stale = PutObject(bucket.log.new_id(), 1, "a", metadata(), in_blobs(1))

    assert bucket.log.apply(stale) == Conflicted()
    assert bucket.log.apply(DeleteObject(bucket.log.new_id(), 1, "a")) == Conflicted()


def test_a_bucket_of_delete_markers_is_not_empty(bucket):
    """They have to be removed first, as in S3."""
    bucket.delete("a")

    refused = bucket.log.apply(DeleteBucket(bucket.log.new_id(), 1, "bucket"))

    assert refused.code == "BucketNotEmpty"


def _lock(bucket, mode="GOVERNANCE", *, for_ms=60_000, bypasses=False):
    until = hlc_at(bucket.log.now_ms + for_ms) >> 16
    changes = ObjectChanges(retention=Retention(mode, until))
    return bucket.log.apply(
        ChangeObject(bucket.log.new_id(), 1, "a", None, changes, bypasses_governance=bypasses)
    )


def _remove(bucket, *, bypasses=False, asked_at_ms=0):
    name = bucket.versions["a"][0].name
    return bucket.log.apply(
        DeleteObject(
            bucket.log.new_id(),
            1,
            "a",
            versioning="Enabled",
            version=name,
            bypasses_governance=bypasses,
            asked_at_ms=asked_at_ms,
        )
    )


def test_a_clock_that_was_ahead_once_ends_no_lock(bucket):
    """Stamps of the log never go back, the wall clock does."""
    bucket.put("a")
    _lock(bucket, "COMPLIANCE")
    corrected_ms = hlc_at(bucket.log.now_ms + 1000) >> 16
    bucket.log.now_ms += 100_000

    assert _remove(bucket, asked_at_ms=corrected_ms).code == "AccessDenied"
    assert isinstance(_remove(bucket, asked_at_ms=corrected_ms + 100_000), Committed)


def test_a_locked_version_stays_until_its_time_is_over(bucket):
    """The clock is the log's; a delete marker may come on top all the same."""
    bucket.put("a")
    assert isinstance(_lock(bucket), Committed)

    assert _remove(bucket).code == "AccessDenied"
    assert _lock(bucket, for_ms=1000).code == "AccessDenied"
    assert isinstance(_lock(bucket, for_ms=90_000), Committed)
    bucket.log.now_ms += 100_000
    assert isinstance(_remove(bucket), Committed)


def test_governance_can_be_bypassed_and_compliance_can_not(bucket):
    """A mode is left by who may bypass governance only."""
    bucket.put("a")
    _lock(bucket)
    assert _lock(bucket, "COMPLIANCE").code == "AccessDenied"
    assert isinstance(_lock(bucket, "COMPLIANCE", bypasses=True), Committed)

    assert _remove(bucket, bypasses=True).code == "AccessDenied"
    assert _lock(bucket, "GOVERNANCE", bypasses=True).code == "AccessDenied"


def test_a_legal_hold_keeps_a_version_until_it_is_taken_off(bucket):
    """Nobody gets past it."""
    bucket.put("a")
    for holds in (True, False):
        changes = ObjectChanges(legal_hold=holds)
        bucket.log.committed(ChangeObject(bucket.log.new_id(), 1, "a", None, changes))
        if holds:
            assert _remove(bucket, bypasses=True).code == "AccessDenied"
    assert isinstance(_remove(bucket), Committed)


def test_changes_in_place_leave_bytes_and_time_as_they_are(bucket):
    """Of the version they name, and of no other."""
    bucket.put("a")
    bucket.put("a")
    older = bucket.versions["a"][1].name
    before = find_version(bucket.log.index, 1, "a", older)

    changes = ObjectChanges(tags={"x": "y"}, acl=b"acl")
    bucket.log.committed(ChangeObject(bucket.log.new_id(), 1, "a", older, changes))

    after = find_version(bucket.log.index, 1, "a", older)
    assert (after[0].tags, after[0].acl, after[0].hlc) == ({"x": "y"}, b"acl", before[0].hlc)
    assert after[1] == before[1]
    assert find_object(bucket.log.index, 1, "a").tags == {}


def test_moved_content_is_refused_where_the_version_has_other_bytes_by_now(bucket):
    """Otherwise the old blobs are given up, and nothing else changes."""
    bucket.put("a")
    name = bucket.versions["a"][0].name
    move = MoveContent(bucket.log.new_id(), 1, "a", name, in_blobs(1), in_blobs(7), "STANDARD_IA")

    assert isinstance(bucket.log.apply(move), Committed)
    assert bucket.log.references(1, 7) == [0, 1]
    again = MoveContent(bucket.log.new_id(), 1, "a", name, in_blobs(1), in_blobs(8), "STANDARD")
    assert bucket.log.apply(again) == Conflicted()
    recount(bucket.log.index)


def test_a_condition_on_a_delete_is_about_the_version_that_it_names(bucket):
    """A marker or a newer version has no say."""
    bucket.put("a")
    bucket.put("a")
    older = bucket.versions["a"][1].name

    def delete(etag):
        return DeleteObject(
            bucket.log.new_id(),
            1,
            "a",
            DeleteCondition(if_match=etag),
            versioning="Enabled",
            version=older,
        )

    assert isinstance(bucket.log.apply(delete("2")), Rejected)
    assert isinstance(bucket.log.apply(delete("1")), Committed)


def rename(bucket, source_key, key, **changed):
    """Of the object that is there, in place of the one that is."""
    snapshot = bucket.log.index
    source, replaced = find_object(snapshot, 1, source_key), find_object(snapshot, 1, key)
    named = {"source": source and name_of(source), "replaced": replaced and name_of(replaced)}
    fields = {**named, **changed}
    return RenameObject(
        bucket.log.new_id(),
        1,
        source_key,
        fields["source"],
        key,
        fields["replaced"],
        3,
        "bucket",
        1,
        "etag",
        "owner",
    )


def test_a_renamed_object_keeps_everything_but_its_key():
    """What had that key gives up its bytes."""
    bucket = _Bucket()
    bucket.put("a")
    bucket.put("a/b")
    before = find_version(bucket.log.index, 1, "a", None)

    bucket.log.committed(rename(bucket, "a", "a/b"))

    metadata_now, content = find_version(bucket.log.index, 1, "a/b", None)
    assert find_version(bucket.log.index, 1, "a", None) is None
    assert name_of(metadata_now) == name_of(before[0])
    assert (metadata_now.etag, metadata_now.placement_group, content) == ("1", 3, before[1])
    assert bucket.log.references(1, 2) == [1, 0]
    recount(bucket.log.index)


def test_a_renaming_is_of_what_was_seen():
    """Otherwise the gateway looks again; so it does where the bucket has versions by now."""
    bucket = _Bucket()
    bucket.put("a")
    stale = VersionName(hlc_at(1), b"another")
    assert bucket.log.apply(rename(bucket, "a", "a/b", source=stale)) == Conflicted()
    assert bucket.log.apply(rename(bucket, "a", "a/b", replaced=stale)) == Conflicted()
    command = rename(bucket, "a", "a/b")
    bucket.configure("Suspended")
    assert bucket.log.apply(command) == Conflicted()
