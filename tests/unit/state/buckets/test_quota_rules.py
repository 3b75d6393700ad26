"""Quotas in the state machine: a model, uploads that predate a quota, upgrades and regions."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.quotas import QUOTA, BucketQuota
from rucket.model.records import (
    NULL_VERSION,
    Content,
    MultipartUpload,
    Part,
    PartSummary,
    VersionName,
)
from rucket.ports.index import Table
from rucket.recovery.report import VerifyReport
from rucket.recovery.verify_index import IndexCheck
from rucket.state.buckets import quota_counters
from rucket.state.commands import (
    AbortMultipartUpload,
    ChosenPart,
    ClearLeftovers,
    CompleteMultipartUpload,
    CreateMultipartUpload,
    DeleteBucket,
    DeleteObject,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutObject,
    PutPart,
    RaiseClusterVersion,
    RenameObject,
)
from rucket.state.inspection.recount import recount_bucket
from rucket.state.inspection.row_contents import read_full_row, row_problems
from rucket.state.outcomes import Committed, Rejected
from rucket.state.quotas import usage_of
from rucket.state.rows import find_bucket, put_statistics
from tests.unit.state.applied_log import OWNER_ID, AppliedLog, dump, keys_of, metadata, replay
from tests.unit.state.joined_regions import Region

if TYPE_CHECKING:
    from rucket.state.outcomes import Outcome


class Bucket:
    """Sends commands for the bucket named ``bucket``."""

    name = "bucket"

    def __init__(self, log: AppliedLog | None = None, version: int = 5) -> None:
        self.log = log or AppliedLog()
        self.log.committed(RaiseClusterVersion(self.log.new_id(), version))
        self.id = self.log.make_bucket()
        self.versioning = ""

    def send(self, command_type, *fields, **named) -> Outcome:
        """Applies a command that starts with a commit ID and a bucket ID."""
        if "versioning" in command_type.__struct_fields__:
            named["versioning"] = self.versioning
        if "bucket_name" in command_type.__struct_fields__:
            named["bucket_name"] = self.name
        return self.log.apply(command_type(self.log.new_id(), self.id, *fields, **named))

    def limit(self, max_bytes: int | None = None, max_objects: int | None = None) -> None:
        """Sets the quota, or removes it if there is no limit."""
        quota = BucketQuota(max_bytes, max_objects)
        document = None if quota == BucketQuota() else encode_configuration(quota)
        self.send(PutBucketConfiguration, configuration=QUOTA, document=document)

    def put(self, key: str, size: int) -> Outcome:
        """Stores an object."""
        return self.send(PutObject, key, metadata(size_bytes=size), Content())

    def start(self, key: str) -> Outcome:
        """Starts an upload."""
        return self.send(CreateMultipartUpload, key, MultipartUpload(b"", 0, OWNER_ID, metadata()))

    def part(self, key: str, upload_id: bytes, number: int, size: int) -> Outcome:
        """Stores a part."""
        return self.send(PutPart, key, upload_id, number, Part(0, size, "etag"), Content())

    def usage(self) -> tuple[int, int]:
        """Returns the bytes and objects that the counters show."""
        return usage_of(self.log.statistics(self.id))

    def problems(self) -> list[str]:
        """Returns what verification finds in the rows that quotas touch."""
        index = self.log.index
        assert self.log.statistics(self.id) == recount_bucket(index, self.id)
        return [
            problem
            for table in (Table.BUCKETS, Table.BUCKET_STATISTICS, Table.LEFTOVERS)
            for key, value in index.scan(table, b"", None, 100)
            for problem in row_problems(index, table, read_full_row(index, table, key, value))
        ]


def is_refused(outcome: Outcome) -> bool:
    """Returns whether the quota refused a command. No other failure is expected."""
    if isinstance(outcome, Rejected) and outcome.code == "QuotaExceeded":
        return True
    assert isinstance(outcome, Committed), outcome
    return False


class Model:
    """Keeps versions and parts in dictionaries, and derives every decision from their totals."""

    def __init__(self) -> None:
        self.bucket = Bucket()
        self.limits: tuple[int | None, int | None] = None, None
        self.versions: dict[tuple[str, VersionName], int] = {}
        self.uploads: dict[tuple[str, bytes], dict[int, tuple[int, bytes]]] = {}

    def totals(self, versions=None, uploads=None) -> tuple[int, int]:
        """Returns the bytes and objects of the given state, or of the current state."""
        versions = self.versions if versions is None else versions
        uploads = self.uploads if uploads is None else uploads
        parts = sum(size for upload in uploads.values() for size, _ in upload.values())
        return sum(versions.values()) + parts, len(versions) + len(uploads)

    def decide(self, outcome: Outcome, versions=None, uploads=None) -> None:
        """Compares a result with the model's decision, and adopts the state if it is allowed."""
        changes = zip(self.limits, self.totals(), self.totals(versions, uploads), strict=True)
        exceeds = any(limit is not None and new > max(old, limit) for limit, old, new in changes)
        assert is_refused(outcome) == exceeds
        if not exceeds:
            self.versions = self.versions if versions is None else versions
            self.uploads = self.uploads if uploads is None else uploads

    def with_version(self, key: str, size: int, outcome: Outcome):
        """Returns the versions after a write."""
        name = NULL_VERSION
        if self.bucket.versioning == "Enabled":
            name = VersionName(getattr(outcome, "hlc", 1), getattr(outcome, "version_id", b""))
        return {**self.versions, (key, name): size}

    def step(self, action: str, key: str, size: int, choice: int) -> None:
        """Performs one action on both the bucket and the model."""
        bucket = self.bucket
        if action == "limit":
            self.limits = (None if size > 8 else size * 3), (None if choice > 4 else choice)
            bucket.limit(*self.limits)
        elif action == "versioning":
            bucket.versioning = ("Enabled", "Suspended")[choice % 2]
            bucket.send(PutBucketVersioning)
        elif action == "put":
            outcome = bucket.put(key, size)
            self.decide(outcome, self.with_version(key, size, outcome))
        elif action == "delete":
            assert not is_refused(bucket.send(DeleteObject, key))
            if bucket.versioning != "Enabled":
                self.versions.pop((key, NULL_VERSION), None)
        elif action == "purge" and self.versions:
            key, name = list(self.versions)[choice % len(self.versions)]
            assert not is_refused(bucket.send(DeleteObject, key, version=name))
            del self.versions[key, name]
        elif action == "start":
            outcome = bucket.start(key)
            place = key, getattr(outcome, "version_id", b"")
            self.decide(outcome, uploads={**self.uploads, place: {}})
        elif action in ("part", "complete", "abort") and self.uploads:
            self._upload_step(action, list(self.uploads)[choice % len(self.uploads)], size, choice)

    def _upload_step(self, action: str, place: tuple[str, bytes], size: int, choice: int) -> None:
        if action == "part":
            outcome = self.bucket.part(*place, choice % 3, size)
            part = size, getattr(outcome, "version_id", b"")
            parts = {**self.uploads[place], choice % 3: part}
            self.decide(outcome, uploads={**self.uploads, place: parts})
            return
        chosen = sorted(self.uploads.pop(place).items())[choice % 2 :]
        if action == "abort":
            assert not is_refused(self.bucket.send(AbortMultipartUpload, *place))
            return
        total = sum(size for _, (size, _) in chosen)
        names = tuple(ChosenPart(number, version_id) for number, (_, version_id) in chosen)
        described = metadata(size_bytes=total)
        outcome = self.bucket.send(
            CompleteMultipartUpload, *place, names, b"", described, Content()
        )
        assert not is_refused(outcome)
        self.versions = self.with_version(place[0], total, outcome)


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


def _replicate(source: Region, destination: Region) -> None:
    for command in source.news():
        destination.observe(command)


@pytest.mark.parametrize("version", [4, 5])
def test_a_quota_reaches_other_regions_and_never_refuses_their_writes(version: int) -> None:
    eu, us = Bucket(Region("eu", 0)), Bucket(Region("us", 1), version)
    us.put("theirs", 8)
    eu.limit(10)
    eu.put("ours", 8)

    _replicate(eu.log, us.log)
    _replicate(us.log, eu.log)

    assert eu.usage() == us.usage() == (16, 2)
    assert us.problems() == []
    assert (us.log.statistics(us.id).quota is None) == (version == 4)
    us.log.committed(RaiseClusterVersion(us.log.new_id(), 5))
    assert is_refused(eu.put("more", 1))
    assert is_refused(us.put("more", 1))
    eu.limit()
    _replicate(eu.log, us.log)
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
