"""A bucket in the state machine, and a model of the decisions about its quota."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.quotas import QUOTA, BucketQuota
from rucket.model.records import (
    NULL_VERSION,
    Content,
    MultipartUpload,
    Part,
    VersionName,
)
from rucket.ports.index import Table
from rucket.state.commands import (
    AbortMultipartUpload,
    ChosenPart,
    CompleteMultipartUpload,
    CreateMultipartUpload,
    DeleteObject,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutObject,
    PutPart,
    RaiseClusterVersion,
)
from rucket.state.inspection.recount import recount_bucket
from rucket.state.inspection.row_contents import read_full_row, row_problems
from rucket.state.outcomes import Committed, Rejected
from rucket.state.quotas import usage_of
from tests.unit.state.applied_log import OWNER_ID, AppliedLog, metadata

if TYPE_CHECKING:
    from rucket.state.outcomes import Outcome
    from tests.unit.state.joined_regions import Region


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


def replicate(source: Region, destination: Region) -> None:
    """Merges the new changes of one region into another region."""
    for command in source.news():
        destination.observe(command)
