"""The soak test's clients. Each client owns its keys, so it knows what every read must return."""

from __future__ import annotations

import random
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from loadtests.contents import ObjectContent

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from mypy_boto3_s3 import S3Client
    from mypy_boto3_s3.type_defs import CompletedPartTypeDef


KIB, MIB = 1024, 1024 * 1024
BUCKETS = PLAIN, VERSIONED = "soak-plain", "soak-versioned"
EXPIRING = "expiring/"
_SIZES_BYTES = ((1, 8 * KIB), (16 * KIB, 512 * KIB), (MIB, 4 * MIB))
"""Ranges of sizes for inline objects, packed blobs, and blobs that are files or fragments."""
_SIZE_WEIGHTS = (2, 5, 3)
MEAN_SIZE_BYTES = sum(
    weight * sum(sizes) / 2 for sizes, weight in zip(_SIZES_BYTES, _SIZE_WEIGHTS, strict=True)
) / sum(_SIZE_WEIGHTS)
_PART_SIZE_BYTES = 5 * MIB
_ATTEMPTS_MAX = 5
_FIRST_PAUSE_S = 0.1
_LATE_WRITE_S = 120.0
"""How long a request that got no response may still take effect."""

Name = tuple[str, str]
"""A bucket and a key."""


class RequestFailedError(Exception):
    """A request failed in all of its attempts."""


@dataclass(frozen=True, slots=True)
class InlineLoad:
    """How many inline objects a client keeps, and how many of them each operation overwrites."""

    key_count: int
    writes_per_operation: int


@dataclass(slots=True)
class Totals:
    """The counts of one client.

    Attributes:
        acknowledged_bytes: The size of all objects whose writes were acknowledged. Parts of
            uploads that were never completed do not count.
        failures: The errors of operations that failed after all retries.
        wrong_reads: A description of each read that returned the wrong content.
    """

    operation_count: int = 0
    retry_count: int = 0
    acknowledged_bytes: int = 0
    failures: list[str] = field(default_factory=list)
    wrong_reads: list[str] = field(default_factory=list)


@dataclass(slots=True)
class _Expected:
    """The contents that a key may have. None means that the key does not exist.

    Attributes:
        unanswered: The time of each write that had an attempt with an unknown outcome.
    """

    contents: set[ObjectContent | None] = field(default_factory=lambda: {None})
    unanswered: dict[ObjectContent | None, float] = field(default_factory=dict)


class Client:
    """Sends a seeded sequence of operations, one at a time, and retries them on other nodes.

    Args:
        nodes: A client without retries for each node.
        key_count: The number of keys that this client overwrites. It also writes as many keys
            that stay untouched until the end.
        inline: The further load of inline objects, which fill the log, the index and the caches.
    """

    def __init__(
        self,
        nodes: Sequence[S3Client],
        number: int,
        key_count: int,
        seed: int,
        inline: InlineLoad | None = None,
    ) -> None:
        self.totals = Totals()
        self._nodes, self._number = nodes, number
        self._random = random.Random(f"{seed}/{number}")
        self._write_count = 0
        self._changing, self._untouched = (
            [(BUCKETS[(number + n) % 2], f"{folder}/{number}/{n}") for n in range(key_count)]
            for folder in ("changing", "untouched")
        )
        self._inline_load = inline or InlineLoad(0, 0)
        self._inline = [(PLAIN, f"inline/{number}/{n}") for n in range(self._inline_load.key_count)]
        self._expected = {name: _Expected() for name in (*self._changing, *self._untouched)}
        self._weights: dict[Callable[[], None], float] = {
            self._overwrite: 45,
            self._read_any: 30,
            self._put_expiring: 12,
            self._delete: 7,
            self._abort_upload: 3,
            self._abandon_upload: 2,
            self._complete_upload: 1,
        }

    @property
    def names(self) -> frozenset[Name]:
        """All keys of this client, except those that expire."""
        return frozenset(self._expected)

    def fill(self) -> None:
        """Write every key once.

        Raises:
            RequestFailedError: A write failed.
        """
        for name in self._expected:
            self._put(name)

    def reset_totals(self) -> None:
        """Start counting again. Wrong reads are kept, because they fail the test at any time."""
        self.totals = Totals(wrong_reads=self.totals.wrong_reads)

    def step(self) -> None:
        """Run one operation, and record its outcome in `totals`."""
        (operation,) = self._random.choices(list(self._weights), list(self._weights.values()))
        try:
            operation()
            for _ in range(self._inline_load.writes_per_operation):
                self._overwrite_inline()
        except RequestFailedError as error:
            self.totals.failures.append(str(error))
        self.totals.operation_count += 1

    def read_all(self) -> set[Name]:
        """Check every key, and return the keys that exist. An unreadable key counts as wrong."""
        found = set()
        for name in self._expected:
            try:
                if self._read(name):
                    found.add(name)
            except RequestFailedError as error:
                self.totals.wrong_reads.append(str(error))
        return found

    def _overwrite(self) -> None:
        self._put(self._random.choice(self._changing))

    def _overwrite_inline(self) -> None:
        name = self._random.choice(self._inline)
        self._expected.setdefault(name, _Expected())
        self._write_count += 1
        self._put(name, ObjectContent(self._write_count, self._random.randint(*_SIZES_BYTES[0])))

    def _read_any(self) -> None:
        self._read(self._random.choice(self._changing + self._untouched))

    def _put_expiring(self) -> None:
        content = self._new_content()
        key = f"{EXPIRING}{self._number}/{content.write}"
        body = content.body(key)
        self._send(f"PUT {key}", lambda s3: s3.put_object(Bucket=PLAIN, Key=key, Body=body))
        self.totals.acknowledged_bytes += content.size_bytes

    def _put(self, name: Name, content: ObjectContent | None = None) -> None:
        (bucket, key), content = name, content or self._new_content()
        body = content.body(key)
        self._change(name, content, lambda s3: s3.put_object(Bucket=bucket, Key=key, Body=body))

    def _delete(self) -> None:
        name = bucket, key = self._random.choice(self._changing)
        self._change(name, None, lambda s3: s3.delete_object(Bucket=bucket, Key=key))

    def _complete_upload(self) -> None:
        name = bucket, key = self._random.choice(self._changing)
        content = self._new_content(_PART_SIZE_BYTES)
        upload_id, parts = self._upload(name, content)
        self._change(
            name,
            content,
            lambda s3: s3.complete_multipart_upload(
                Bucket=bucket, Key=key, UploadId=upload_id, MultipartUpload={"Parts": parts}
            ),
        )

    def _abort_upload(self) -> None:
        name = bucket, key = self._random.choice(self._changing)
        upload_id, _ = self._upload(name, self._new_content())

        def abort(s3: S3Client) -> None:
            try:
                s3.abort_multipart_upload(Bucket=bucket, Key=key, UploadId=upload_id)
            except s3.exceptions.NoSuchUpload:
                return  # An earlier attempt has aborted the upload.

        self._send(f"aborting an upload of {key}", abort)

    def _abandon_upload(self) -> None:
        self._upload(self._random.choice(self._changing), self._new_content())

    def _upload(self, name: Name, content: ObjectContent) -> tuple[str, list[CompletedPartTypeDef]]:
        bucket, key = name
        upload_id = self._send(
            f"starting an upload of {key}",
            lambda s3: s3.create_multipart_upload(Bucket=bucket, Key=key),
        )["UploadId"]

        def upload_part(number: int, start: int) -> CompletedPartTypeDef:
            body = b"".join(content.pieces(key, start, start + _PART_SIZE_BYTES))
            response = self._send(
                f"uploading a part of {key}",
                lambda s3: s3.upload_part(
                    Bucket=bucket, Key=key, UploadId=upload_id, PartNumber=number, Body=body
                ),
            )
            return {"PartNumber": number, "ETag": response["ETag"]}

        starts = range(0, content.size_bytes, _PART_SIZE_BYTES)
        return upload_id, [upload_part(*part) for part in enumerate(starts, 1)]

    def _new_content(self, added_bytes: int = 0) -> ObjectContent:
        self._write_count += 1
        (sizes_bytes,) = self._random.choices(_SIZES_BYTES, _SIZE_WEIGHTS)
        return ObjectContent(self._write_count, added_bytes + self._random.randint(*sizes_bytes))

    def _change(
        self, name: Name, content: ObjectContent | None, request: Callable[[S3Client], object]
    ) -> None:
        expected, retry_count = self._expected[name], self.totals.retry_count
        since_s = time.monotonic() - _LATE_WRITE_S
        expected.unanswered = {c: at_s for c, at_s in expected.unanswered.items() if at_s > since_s}
        expected.contents.add(content)
        try:
            self._send(f"changing {'/'.join(name)}", request)
            expected.contents = {content, *expected.unanswered}
        finally:
            if self.totals.retry_count != retry_count:
                expected.unanswered[content] = time.monotonic()
        self.totals.acknowledged_bytes += content.size_bytes if content else 0

    def _read(self, name: Name) -> bool:
        bucket, key = name

        def get(s3: S3Client) -> bytes | None:
            try:
                return s3.get_object(Bucket=bucket, Key=key)["Body"].read()
            except s3.exceptions.NoSuchKey:
                return None

        body = self._send(f"GET {bucket}/{key}", get)
        if all(body != (each and each.body(key)) for each in self._expected[name].contents):
            found = "does not exist" if body is None else f"has {len(body):,} bytes"
            self.totals.wrong_reads.append(
                f"{bucket}/{key} {found}, which does not match its last write"
            )
        return body is not None

    def _send[T](self, action: str, request: Callable[[S3Client], T]) -> T:
        first, last_error = self._random.randrange(len(self._nodes)), ""
        for attempt in range(_ATTEMPTS_MAX):
            try:
                return request(self._nodes[(first + attempt) % len(self._nodes)])
            except (BotoCoreError, ClientError) as error:
                last_error = str(error)
            self.totals.retry_count += 1
            time.sleep(_FIRST_PAUSE_S * (2**attempt - 1))
        raise RequestFailedError(f"{action} failed {_ATTEMPTS_MAX} times: {last_error}")
