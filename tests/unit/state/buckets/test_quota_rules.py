"""Quotas in the state machine: a model, uploads that predate a quota, upgrades and regions."""

from __future__ import annotations

from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.model.buckets.quotas import QUOTA
from rucket.model.records import (
    Content,
    MultipartUpload,
    PartSummary,
    VersionName,
)
from rucket.ports.index import Table
from rucket.recovery.report import VerifyReport
from rucket.recovery.verify_index import IndexCheck
from rucket.state.buckets import quota_counters
from rucket.state.commands import (
    AbortMultipartUpload,
    ClearLeftovers,
    CompleteMultipartUpload,
    CreateMultipartUpload,
    DeleteBucket,
    PutBucketConfiguration,
    RaiseClusterVersion,
    RenameObject,
)
from rucket.state.rows import find_bucket, put_statistics
from tests.unit.state.applied_log import OWNER_ID, dump, keys_of, metadata, replay
from tests.unit.state.buckets.quota_model import Bucket, Model, is_refused, replicate
from tests.unit.state.joined_regions import Region

_ACTIONS = "limit limit versioning put put put delete purge start part part complete abort".split()
_STEPS = st.tuples(
    st.sampled_from(_ACTIONS), st.sampled_from("ab"), st.integers(0, 10), st.integers(0, 6)
)


@pytest.mark.thorough
@settings(max_examples=120, deadline=None)
@given(st.lists(_STEPS, min_size=15, max_size=50))
def test_every_decision_and_the_usage_match_a_model(steps) -> None:
    model = Model()
    for step in steps:
        model.step(*step)
        if model.limits != (None, None):
            assert model.bucket.usage() == model.totals()
    assert model.bucket.problems() == []
    assert replay(model.bucket.log.entries, [7]) == dump(model.bucket.log.index)


def test_parts_from_before_the_upgrade_count() -> None:
    bucket = Bucket(version=4)
    upload_id = bucket.start("key").version_id
    bucket.part("key", upload_id, 1, 7)
    bucket.log.committed(RaiseClusterVersion(bucket.log.new_id(), 5))

    bucket.limit(10)

    assert is_refused(bucket.put("other", 4))
    assert not is_refused(bucket.put("other", 3))
    bucket.send(AbortMultipartUpload, "key", upload_id)
    assert bucket.usage() == (3, 1)


def test_many_uploads_are_counted_in_steps_while_they_change(monkeypatch) -> None:
    monkeypatch.setattr(quota_counters, "ROWS_PER_STEP", 4)
    bucket = Bucket()
    uploads = [(key, bucket.start(key).version_id) for key in "abcdef"]
    for upload in uploads:
        bucket.part(*upload, 1, 10)

    bucket.limit(1000)

    assert bucket.usage() == (20, 6)
    for aborted, extended in ((0, 1), (5, 4)):  # One pair is counted, and the other pair is not.
        bucket.send(AbortMultipartUpload, *uploads[aborted])
        bucket.part(*uploads[extended], 2, 1)
        assert bucket.problems() == []
    bucket.log.committed(ClearLeftovers(bucket.log.new_id()))
    assert bucket.usage() == (42, 4)
    assert keys_of(bucket.log.index, Table.LEFTOVERS) == []


def test_a_bucket_can_be_deleted_while_its_uploads_are_counted(monkeypatch) -> None:
    monkeypatch.setattr(quota_counters, "ROWS_PER_STEP", 1)
    bucket = Bucket()
    bucket.start("a")
    bucket.start("b")
    bucket.limit(0, 0)

    assert not is_refused(bucket.send(DeleteBucket, "bucket"))
    bucket.log.committed(ClearLeftovers(bucket.log.new_id()))

    assert keys_of(bucket.log.index, Table.LEFTOVERS) == []
    assert not is_refused(Bucket(bucket.log).put("key", 5)), "a recreated bucket has no quota"


def test_a_rename_succeeds_in_a_bucket_that_is_over_its_quota() -> None:
    bucket = Bucket()
    stored = bucket.put("old", 5)
    bucket.limit(0, 0)
    source = VersionName(stored.hlc, stored.version_id)
    described = {"size_bytes": 5, "etag": "etag", "owner_id": OWNER_ID}

    assert not is_refused(bucket.send(RenameObject, "old", source, "new", None, 0, **described))
    assert bucket.usage() == (5, 1)


def test_an_upload_that_another_region_admitted_can_be_completed_here() -> None:
    bucket = Bucket()
    bucket.limit(0, 0)
    finished = msgspec.structs.replace(metadata(size_bytes=9), parts=(PartSummary(1, 9),))

    stand_in = bucket.send(CreateMultipartUpload, "key", MultipartUpload(b"", 0, "", finished))
    bucket.send(CompleteMultipartUpload, "key", stand_in.version_id, (), b"", finished, Content())

    assert bucket.usage() == (9, 1)


@pytest.mark.parametrize("version", [4, 5])
def test_a_quota_reaches_other_regions_and_never_refuses_their_writes(version: int) -> None:
    eu, us = Bucket(Region("eu", 0)), Bucket(Region("us", 1), version)
    us.put("theirs", 8)
    eu.limit(10)
    eu.put("ours", 8)

    replicate(eu.log, us.log)
    replicate(us.log, eu.log)

    assert eu.usage() == us.usage() == (16, 2)
    assert us.problems() == []
    assert (us.log.statistics(us.id).quota is None) == (version == 4)
    us.log.committed(RaiseClusterVersion(us.log.new_id(), 5))
    assert is_refused(eu.put("more", 1))
    assert is_refused(us.put("more", 1))
    eu.limit()
    replicate(eu.log, us.log)
    assert not is_refused(us.put("more", 1))


def test_an_unreadable_quota_document_does_not_stop_the_state_machine() -> None:
    bucket = Bucket()

    bucket.send(PutBucketConfiguration, configuration=QUOTA, document=b"\x01\xc1")

    assert not is_refused(bucket.put("key", 1))


def test_verification_finds_counters_that_have_lost_their_quota() -> None:
    bucket = Bucket()
    bucket.limit(10)
    index = bucket.log.index
    damaged = msgspec.structs.replace(bucket.log.statistics(bucket.id), quota=None)
    put_statistics(index, bucket.id, damaged)

    (problem,) = quota_counters.quota_problems(index, find_bucket(index, "bucket"))

    assert "is (10, None), but the enforced quota is None" in problem
    assert bucket.problems() == [problem]
    bucket.limit(10)
    assert bucket.problems() == []


def test_verification_finds_a_wrong_size_of_parts() -> None:
    bucket = Bucket()
    bucket.limit(10)
    bucket.part("key", bucket.start("key").version_id, 1, 7)
    index, statistics = bucket.log.index, bucket.log.statistics(bucket.id)
    quota = msgspec.structs.replace(statistics.quota, upload_bytes=3)
    put_statistics(index, bucket.id, msgspec.structs.replace(statistics, quota=quota))
    report = VerifyReport("data")

    IndexCheck(bytes(32), report, lambda *_: None).read(
        SimpleNamespace(structure_problems=list, snapshot=index.snapshot)
    )

    assert "the counter shows 3 bytes of multipart uploads, but the index contains 7" in str(report)
