"""The workload profiles, implemented as Locust users.

Each user works on separate keys, so that every read can be compared with the last write. Importing
Locust monkey-patches the standard library, so only load test processes may import this module.
"""

from __future__ import annotations

import hashlib
import random
import time
import uuid
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, ClassVar, TypeVar

from locust import User, constant, task

from loadtests.client import S3Client, S3Error
from loadtests.contents import ObjectContent, difference

if TYPE_CHECKING:
    from collections.abc import Callable

    from locust.env import Environment

    from loadtests.worker_context import WorkerContext

_T = TypeVar("_T")

_KIB = 1024
_MIB = 1024 * _KIB
_MS_PER_S = 1000
_PAUSE_AFTER_ERROR_S = 0.2


class WrongBytesError(Exception):
    """A read returned different bytes than were written."""


class S3User(User):
    """Base class that tracks the content of each key and reports timed requests to Locust.

    After an unacknowledged write, a key's content is unknown, so the key is not read until it has
    been rewritten.
    """

    abstract = True
    wait_time = constant(0)
    work: ClassVar[WorkerContext]
    """Set by the worker before any user starts."""

    key_count: ClassVar[int] = 50

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self.name = uuid.uuid4().hex[:12]
        self.rng = random.Random(self.name)
        self.s3 = S3Client(self.work.connection, self.work.bucket)
        self.contents: dict[str, ObjectContent] = {}
        self._write_count = 0

    def on_stop(self) -> None:
        """Delete the user's objects and close its connection."""
        for key in list(self.contents):
            self.timed("DeleteObject (cleanup)", partial(self.s3.delete, key))
        self.s3.close()

    def random_key(self) -> str:
        """Return one of this user's keys at random. The key may not exist yet."""
        return f"{self.name}/{self.rng.randrange(self.key_count):04}"

    def next_content(self, size_bytes: int) -> ObjectContent:
        """Return content that differs from all of this user's earlier writes."""
        self._write_count += 1
        return ObjectContent(self._write_count, size_bytes)

    def timed(self, name: str, send: Callable[[], _T], size_bytes: int = 0) -> _T | None:
        """Send a request and report it to Locust. Returns None if the request failed."""
        started_s = time.perf_counter()
        error: Exception | None = None
        result = None
        try:
            result = send()
        except Exception as caught:  # noqa: BLE001 - Locust would log it without counting it
            error = caught
        duration_ms = (time.perf_counter() - started_s) * _MS_PER_S
        self.environment.events.request.fire(
            request_type="S3",
            name=name,
            response_time=duration_ms,
            response_length=size_bytes,
            exception=error,
        )
        if error is not None:
            time.sleep(_PAUSE_AFTER_ERROR_S)
        return result

    def put(self, key: str, size_bytes: int) -> None:
        """Write new content to a key."""
        content = self.next_content(size_bytes)
        body = content.body(key)
        self.contents.pop(key, None)
        if self.timed("PutObject", lambda: self.s3.put(key, body), size_bytes) is not None:
            self.contents[key] = content

    def get(self, key: str) -> None:
        """Read a key and verify every byte. Does nothing if the key's content is unknown."""
        content = self.contents.get(key)
        if content is not None:
            self.timed("GetObject", lambda: self._read(key, content), content.size_bytes)

    def get_range(self, key: str) -> None:
        """Read and verify a random byte range. Does nothing if the key's content is unknown."""
        content = self.contents.get(key)
        if content is not None:
            first = self.rng.randrange(content.size_bytes)
            last = self.rng.randrange(first, content.size_bytes)
            self.timed(
                "GetObject (range)",
                lambda: self._read_range(key, content, first, last),
                last + 1 - first,
            )

    def _read(self, key: str, content: ObjectContent, version_id: str = "") -> bool:
        return self._compare(key, content.body(key), self.s3.get(key, version_id))

    def _read_range(self, key: str, content: ObjectContent, first: int, last: int) -> bool:
        found = self.s3.get_range(key, first, last)
        expected = content.body(key)[first : last + 1]
        return self._compare(f"{key} from byte {first} to {last}", expected, found)

    def _compare(self, subject: str, expected: bytes, found: bytes) -> bool:
        if mismatch := difference(expected, found):
            self.work.recording.wrong_bytes.append(f"{subject}: {mismatch}")
            raise WrongBytesError(mismatch)
        return True

    def head(self, key: str) -> None:
        """Send a HEAD request for a key that is known to exist."""
        if key in self.contents:
            self.timed("HeadObject", lambda: self.s3.head(key))

    def delete(self, key: str) -> None:
        """Delete a key that is known to exist."""
        if self.contents.pop(key, None) is not None:
            self.timed("DeleteObject", lambda: self.s3.delete(key))

    def get_or_put(self, size_bytes: int) -> None:
        """Read a random key, or write the key if its content is unknown."""
        key = self.random_key()
        if key in self.contents:
            self.get(key)
        else:
            self.put(key, size_bytes)


class SmallObjects(S3User):
    """Writes and reads 1 KiB objects equally often, with a few HEADs and deletes."""

    @task(4)
    def write(self) -> None:
        """Write a random key."""
        self.put(self.random_key(), _KIB)

    @task(4)
    def read(self) -> None:
        """Read a random key."""
        self.get_or_put(_KIB)

    @task(1)
    def check(self) -> None:
        """Send a HEAD request for a random key."""
        self.head(self.random_key())

    @task(1)
    def remove(self) -> None:
        """Delete a random key."""
        self.delete(self.random_key())


class LargeObjects(S3User):
    """Works on 8 MiB objects, with three full or ranged reads for every write."""

    key_count = 4

    @task(1)
    def write(self) -> None:
        """Write a random key."""
        self.put(self.random_key(), 8 * _MIB)

    @task(2)
    def read(self) -> None:
        """Read a random key."""
        self.get_or_put(8 * _MIB)

    @task(1)
    def read_range(self) -> None:
        """Read a byte range of a random key."""
        self.get_range(self.random_key())


class Multipart(S3User):
    """Runs three-part multipart uploads and reads each object back."""

    key_count = 3
    part_sizes_bytes: ClassVar[tuple[int, ...]] = (5 * _MIB, 5 * _MIB, _MIB)

    @task
    def upload(self) -> None:
        """Upload an object in parts and verify its content."""
        key = self.random_key()
        content = self.next_content(sum(self.part_sizes_bytes))
        body = content.body(key)
        upload_id = self.timed("CreateMultipartUpload", lambda: self.s3.create_upload(key))
        if upload_id is None:
            return
        etags: list[str] = []
        start = 0
        for number, size_bytes in enumerate(self.part_sizes_bytes, 1):
            part = body[start : start + size_bytes]
            start += size_bytes
            etag = self.timed(
                "UploadPart",
                partial(self.s3.upload_part, key, upload_id, number, part),
                size_bytes,
            )
            if etag is None:
                return
            etags.append(etag)
        self.contents.pop(key, None)

        def complete() -> bool:
            self.s3.complete_upload(key, upload_id, etags)
            return True

        if self.timed("CompleteMultipartUpload", complete):
            self.contents[key] = content
            self.get(key)


class Listing(S3User):
    """Lists 200 keys per user, with and without a delimiter."""

    key_count = 200

    def on_start(self) -> None:
        """Upload the objects to list."""
        for number in range(self.key_count):
            self.put(f"{self.name}/{number % 10}/{number:04}", 16)

    @task(3)
    def list_all(self) -> None:
        """List this user's keys and verify that they match the keys written."""
        self.timed("ListObjectsV2", self._list_all)

    def _list_all(self) -> bool:
        keys = self.s3.list_keys(f"{self.name}/", page_size=100)
        if keys != sorted(self.contents):
            mismatch = f"{len(keys)} keys listed, {len(self.contents)} written"
            self.work.recording.wrong_bytes.append(f"listing of {self.name}: {mismatch}")
            raise WrongBytesError(mismatch)
        return True

    @task(1)
    def list_folders(self) -> None:
        """List the common prefixes up to the first delimiter."""
        self.timed(
            "ListObjectsV2 (folders)", lambda: self.s3.list_keys(f"{self.name}/", delimiter="/")
        )


class Mixed(S3User):
    """A mixed workload with a realistic distribution of object sizes.

    On average, 50% of the requests are full reads, 20% ranged reads, 25% writes and 5% deletes.
    """

    sizes_bytes: ClassVar[tuple[int, ...]] = (_KIB, 16 * _KIB, 64 * _KIB, 256 * _KIB, _MIB)
    weights: ClassVar[tuple[int, ...]] = (40, 25, 20, 10, 5)

    def random_size(self) -> int:
        """Return a random object size, weighted towards small objects."""
        return self.rng.choices(self.sizes_bytes, self.weights)[0]

    @task(10)
    def read(self) -> None:
        """Read a random key."""
        self.get_or_put(self.random_size())

    @task(4)
    def read_range(self) -> None:
        """Read a byte range of a random key."""
        self.get_range(self.random_key())

    @task(5)
    def write(self) -> None:
        """Write a random key."""
        self.put(self.random_key(), self.random_size())

    @task(1)
    def remove(self) -> None:
        """Delete a random key."""
        self.delete(self.random_key())


class OverwriteHeavy(S3User):
    """Overwrites the same five keys repeatedly, with occasional reads."""

    key_count = 5

    @task(4)
    def write(self) -> None:
        """Overwrite a random key."""
        self.put(self.random_key(), self.rng.choice((_KIB, 32 * _KIB)))

    @task(1)
    def read(self) -> None:
        """Read a random key."""
        self.get_or_put(_KIB)


class Versioned(S3User):
    """Writes versions of ten keys, reads them with and without IDs, and deletes old versions."""

    key_count = 10
    versions_kept: ClassVar[int] = 5

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self.versions: dict[str, list[tuple[str, ObjectContent]]] = {}

    @task(2)
    def write(self) -> None:
        """Write a version, and delete the oldest version if the key has too many."""
        key = self.random_key()
        content = self.next_content(4 * _KIB)
        body = content.body(key)
        self.contents.pop(key, None)
        version_id = self.timed("PutObject", lambda: self.s3.put(key, body), content.size_bytes)
        if not version_id:
            return
        self.contents[key] = content
        versions = self.versions.setdefault(key, [])
        versions.append((version_id, content))
        if len(versions) > self.versions_kept:
            oldest, _ = versions.pop(0)
            self.timed("DeleteObject (version)", lambda: self.s3.delete(key, oldest))

    @task(3)
    def read(self) -> None:
        """Read a random version by ID."""
        key = self.random_key()
        if versions := self.versions.get(key):
            version_id, content = self.rng.choice(versions)
            self.timed(
                "GetObject (version)",
                lambda: self._read(key, content, version_id),
                content.size_bytes,
            )

    @task(2)
    def read_newest(self) -> None:
        """Read the current version of a random key."""
        self.get(self.random_key())

    def on_stop(self) -> None:
        """Delete the user's versions and close its connection."""
        for key, versions in self.versions.items():
            for version_id, _ in versions:
                self.timed(
                    "DeleteObject (cleanup)",
                    partial(self.s3.delete, key, version_id),
                )
        self.s3.close()


class Locked(S3User):
    """Writes tagged versions under governance retention, and checks that the lock is enforced."""

    key_count = 10
    versions_max: ClassVar[int] = 50

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self.versions: list[tuple[str, str, ObjectContent]] = []

    @task(2)
    def write(self) -> None:
        """Write a locked version. If there are too many versions, delete the oldest version by
        bypassing governance retention.
        """
        key = self.random_key()
        content = self.next_content(4 * _KIB)
        body = content.body(key)
        retain_until = datetime.now(UTC) + timedelta(days=1)
        headers = {
            "content-md5": b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode(),
            "x-amz-object-lock-mode": "GOVERNANCE",
            "x-amz-object-lock-retain-until-date": retain_until.strftime("%Y-%m-%dT%H:%M:%SZ"),
            "x-amz-tagging": f"user={self.name}&write={content.write}",
        }
        version_id = self.timed(
            "PutObject", lambda: self.s3.put(key, body, headers), content.size_bytes
        )
        if version_id:
            self.versions.append((key, version_id, content))
        if len(self.versions) > self.versions_max:
            self._remove("DeleteObject (bypass)", *self.versions.pop(0)[:2])

    @task(2)
    def read(self) -> None:
        """Read a random version."""
        if self.versions:
            key, version_id, content = self.rng.choice(self.versions)
            self.timed(
                "GetObject (version)",
                lambda: self._read(key, content, version_id),
                content.size_bytes,
            )

    @task(1)
    def read_tags(self) -> None:
        """Read and verify the tags of a random version."""
        if self.versions:
            self.timed("GetObjectTagging", partial(self._read_tags, self.rng.choice(self.versions)))

    def _read_tags(self, version: tuple[str, str, ObjectContent]) -> bool:
        key, version_id, content = version
        expected = {"user": self.name, "write": str(content.write)}
        found = self.s3.get_tags(key, version_id)
        return self._compare(f"tags of {key}", repr(expected).encode(), repr(found).encode())

    @task(1)
    def delete_locked(self) -> None:
        """Try to delete a locked version, and verify that the request is denied."""
        if self.versions:
            key, version_id, _ = self.rng.choice(self.versions)
            self.timed(
                "DeleteObject (refused)", lambda: self._expect_delete_denied(key, version_id)
            )

    def _expect_delete_denied(self, key: str, version_id: str) -> bool:
        try:
            self.s3.delete(key, version_id)
        except S3Error as error:
            if error.code == "AccessDenied":
                return True
            raise
        self.work.recording.wrong_bytes.append(f"{key}: a locked version was deleted")
        raise WrongBytesError("a locked version was deleted")

    def _remove(self, name: str, key: str, version_id: str) -> None:
        self.timed(name, lambda: self.s3.delete(key, version_id, bypasses_governance=True))

    def on_stop(self) -> None:
        """Delete the user's versions and close its connection."""
        for key, version_id, _ in self.versions:
            self._remove("DeleteObject (cleanup)", key, version_id)
        self.s3.close()


class Contended(S3User):
    """All users append lines to three shared objects with conditional writes.

    Each user reads an object and writes it back with an extra line, unless another user wrote
    first. No acknowledged line may be lost.
    """

    lines_max: ClassVar[int] = 200

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self.added: dict[str, tuple[int, set[str]]] = {}
        """This user's latest additions to each key, as (generation, added lines)."""

    @task
    def add(self) -> None:
        """Read a shared object and try to append a line."""
        key = f"shared/{self.rng.randrange(3)}"
        found = self.timed("GetObject", lambda: self._read_lines(key))
        if found is None:
            return
        generation, lines, etag = found
        if len(lines) >= self.lines_max:
            generation, lines = generation + 1, []
        line = f"{self.name} {self.next_content(0).write}"
        body = "\n".join([str(generation), *lines, line]).encode()
        condition = {"if-match": etag} if etag else {"if-none-match": "*"}
        if self.timed(
            "PutObject (conditional)", lambda: self._write(key, body, condition), len(body)
        ):
            newest, added_lines = self.added.get(key, (generation, set()))
            self.added[key] = (
                generation,
                {line} | (added_lines if newest == generation else set()),
            )

    def _write(self, key: str, body: bytes, condition: dict[str, str]) -> bool:
        """Send a conditional write. Returns False if another user wrote first."""
        try:
            self.s3.put(key, body, condition)
        except S3Error as error:
            if error.code in ("PreconditionFailed", "ConditionalRequestConflict"):
                return False
            raise
        return True

    def _read_lines(self, key: str) -> tuple[int, list[str], str]:
        newest, added_lines = self.added.get(key, (0, set()))
        try:
            body, etag = self.s3.get_with_etag(key)
        except S3Error as error:
            if error.code != "NoSuchKey" or added_lines:
                raise
            return 0, [], ""
        first, *lines = body.decode().split("\n")
        generation = int(first)
        if generation < newest or (generation == newest and not added_lines <= set(lines)):
            mismatch = f"{key}: the object is missing a line from an acknowledged write"
            self.work.recording.wrong_bytes.append(mismatch)
            raise WrongBytesError(mismatch)
        return generation, lines, etag


PROFILES: dict[str, type[S3User]] = {
    "small": SmallObjects,
    "large": LargeObjects,
    "multipart": Multipart,
    "listing": Listing,
    "mixed": Mixed,
    "overwrite": OverwriteHeavy,
    "contended": Contended,
    "versioned": Versioned,
    "locked": Locked,
}
