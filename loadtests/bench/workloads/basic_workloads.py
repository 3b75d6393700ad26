"""Workloads for the load generator, which uses 16 connections by default.

Each run is staged (objects are uploaded and requests are signed), timed and then verified.
`prepare` is called once for each store. Source: Amazon S3 API reference.
"""

import base64
import hashlib
import random
import re
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count, islice
from typing import Protocol, override

from loadtests.bench.clients.distinct_bodies import distinct_body
from loadtests.bench.clients.http_load import (
    LoadError,
    Request,
    RunMeasurement,
    Script,
    run_scripts,
)
from loadtests.bench.clients.signing import Signer
from loadtests.bench.clients.store import (
    CONNECTION_COUNT,
    Store,
    body_of,
    check_content,
    object_key,
)
from loadtests.bench.units import MIB, format_size
from rucket_platform.clients.listings import keys_of

VERIFY_EVERY = 64
OVERLOAD_RETRIES_MAX = 20
"""Maximum number of retries of a PUT. An overloaded store may reject PUTs with status 503, and S3
clients retry those requests.
"""
PUT_POOL_BYTES = 1024 * MIB
CHUNKED_POOL_BYTES = 256 * MIB
PUT_POOL_COUNT_MAX = 8192
CACHED_RESPONSE_BYTES_MAX = 16 * 1024
GET_POOL_BYTES = 64 * MIB
GET_POOL_COUNT_MAX = 1024
GET_LARGE_POOL_BYTES = 512 * MIB
PART_BYTES = 8 * MIB
PART_COUNT = 8
UPLOADS_KEPT_COUNT = 2
VERIFIED_IN_RUN_BYTES_MAX = MIB
MIXED_SIZE_BYTES = 64 * 1024
MIXED_STEPS = ("GET",) * 70 + ("PUT",) * 25 + ("DELETE",) * 5


@dataclass(frozen=True, slots=True)
class StagedRun:
    """A prepared run. `run` takes the measurement, and `verify` checks the resulting objects."""

    run: Callable[[float], RunMeasurement]
    verify: Callable[[], None] = lambda: None


class Workload(Protocol):
    """A benchmark workload, which appears as a row in the report."""

    @property
    def name(self) -> str:
        """The workload's name in the report."""

    def prepare(self, store: Store) -> None:
        """Upload the objects shared by all runs. Called once for each store."""

    def stage(self, store: Store) -> StagedRun:
        """Prepare a single run."""


@dataclass(frozen=True, slots=True)
class PutObjects:
    """Uploads new objects. If `signs_bodies` is false, the store can skip computing SHA-256."""

    size_bytes: int
    signs_bodies: bool = True
    connection_count: int = CONNECTION_COUNT

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"{self.connection_count} clients PUT {format_size(self.size_bytes)}"

    def prepare(self, store: Store) -> None:
        """Do nothing, because this workload needs no existing objects."""

    def stage(self, store: Store) -> StagedRun:
        """Sign PUTs for a pool of unused keys. The run cycles through the pool."""
        prefix = store.new_prefix("put")
        pool = _pool_count(self.size_bytes, self._pool_bytes, PUT_POOL_COUNT_MAX)
        requests = self._requests(store, prefix, range(pool))
        if self.connection_count > CONNECTION_COUNT:
            requests = [replace(request, retries_max=OVERLOAD_RETRIES_MAX) for request in requests]
        written: list[int] = []

        def script(first: int) -> Script:
            for number in count(first, self.connection_count):
                yield requests[number % pool]
                written.append(number % pool)

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, _scripts_per_connection(script, self.connection_count), seconds
            ),
            verify=lambda: store.read_back(prefix, written, self.size_bytes),
        )

    @property
    def _pool_bytes(self) -> int:
        return PUT_POOL_BYTES

    def _requests(self, store: Store, prefix: str, numbers: range) -> list[Request]:
        return store.put_requests(prefix, numbers, self.size_bytes, signs_bodies=self.signs_bodies)


@dataclass(frozen=True, slots=True)
class ChunkedPuts(PutObjects):
    """Uploads objects with a signature for each 64 KiB chunk, as warp does over plain HTTP."""

    @property
    @override
    def name(self) -> str:
        """The workload's name in the report."""
        return f"{self.connection_count} clients chunked PUT {format_size(self.size_bytes)}"

    @property
    @override
    def _pool_bytes(self) -> int:
        return CHUNKED_POOL_BYTES  # These bodies contain signatures, so they share no memory.

    @override
    def _requests(self, store: Store, prefix: str, numbers: range) -> list[Request]:
        signer = store.signer()
        keys = [object_key(prefix, number) for number in numbers]
        bodies = ((store.path(key), distinct_body(key, self.size_bytes).data) for key in keys)
        return [Request("PUT", *signer.put_in_chunks(path, data)) for path, data in bodies]


@dataclass(frozen=True, slots=True)
class GetObjects:
    """Sends GET or HEAD requests for existing objects."""

    size_bytes: int
    method: str = "GET"
    connection_count: int = CONNECTION_COUNT
    large_pool_bytes: int = GET_LARGE_POOL_BYTES

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"{self.connection_count} clients {self.method} {format_size(self.size_bytes)}"

    def prepare(self, store: Store) -> None:
        """Upload the objects."""
        store.seed(self._prefix, self._pool, self.size_bytes)
        if self.size_bytes > VERIFIED_IN_RUN_BYTES_MAX:
            store.read_back(self._prefix, range(self._pool), self.size_bytes)

    def stage(self, store: Store) -> StagedRun:
        """Sign a read for each object. A sample of the responses is verified during the run.

        Large objects are verified in `prepare` instead, because hashing them during the run would
        take CPU time from the server.
        """
        requests = _read_requests(store, self.method, self._prefix, self._pool, self.size_bytes)

        def script(first: int) -> Script:
            for number in count(first, self.connection_count):
                request = requests[number % self._pool]
                response = yield request
                if request.keep_body:
                    key = object_key(self._prefix, number % self._pool)
                    check_content(
                        store.name, key, response.body, distinct_body(key, self.size_bytes)
                    )

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, _scripts_per_connection(script, self.connection_count), seconds
            ),
        )

    @property
    def pass_request_count(self) -> int:
        """Small responses are cached by each gateway, and larger objects by the page cache."""
        is_small = self.method == "HEAD" or self.size_bytes <= CACHED_RESPONSE_BYTES_MAX
        return self._pool * (min(self.connection_count, CONNECTION_COUNT) if is_small else 1)

    @property
    def _pool(self) -> int:
        # An odd pool size makes every connection visit every object, including the verified
        # objects.
        if self.size_bytes > VERIFIED_IN_RUN_BYTES_MAX:
            return max(1, self.large_pool_bytes // self.size_bytes - 1)
        return _pool_count(self.size_bytes, GET_POOL_BYTES, GET_POOL_COUNT_MAX) - 1

    @property
    def _prefix(self) -> str:
        return f"{self.method.lower()}/{self.connection_count}/{self.size_bytes}"


@dataclass(frozen=True, slots=True)
class DeleteObjects:
    """Deletes freshly uploaded objects until none are left.

    Attributes:
        batch_count: The number of keys per request. Batches are sent with DeleteObjects. For
            comparison, warp uses batches of 100 keys.
    """

    object_count: int
    size_bytes: int = 1024
    batch_count: int = 1

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        if self.batch_count > 1:
            return f"16 clients batch DELETE of {self.batch_count} keys"
        return f"16 clients DELETE {format_size(self.size_bytes)}"

    def prepare(self, store: Store) -> None:
        """Do nothing, because each run uploads its own objects."""

    def stage(self, store: Store) -> StagedRun:
        """Upload the objects and sign the delete requests."""
        prefix = store.new_prefix("delete")
        store.seed(prefix, self.object_count, self.size_bytes)
        signer = store.signer()
        keys = [object_key(prefix, number) for number in range(self.object_count)]
        starts = range(0, self.object_count, self.batch_count)
        batches = [keys[start : start + self.batch_count] for start in starts]
        requests = [_delete_request(store, signer, batch) for batch in batches]
        deleted: list[str] = []

        def script(first: int) -> Script:
            for number in range(first, len(requests), CONNECTION_COUNT):
                yield requests[number]
                deleted.extend(batches[number])

        def verify() -> None:
            keys = keys_of(store.s3(), Bucket=store.bucket, Prefix=f"{prefix}/")
            found = len(list(islice(keys, 1000)))
            expected = min(1000, self.object_count - len(deleted))
            if found != expected:
                raise LoadError(
                    f"{store.name}: {found} keys remain after the deletions, expected {expected}"
                )

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, _scripts_per_connection(script), seconds
            ),
            verify=verify,
        )


@dataclass(frozen=True, slots=True)
class MultipartUploads:
    """Runs 64 MiB multipart uploads. Each upload sends the same eight parts, one at a time."""

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        size = format_size(PART_BYTES * PART_COUNT)
        return f"{CONNECTION_COUNT} clients multipart {size}"

    def prepare(self, store: Store) -> None:
        """Do nothing, because this workload needs no existing objects."""

    def stage(self, store: Store) -> StagedRun:
        """Generate the part bodies. Requests are signed during the run, as they need upload IDs."""
        body_of(0, PART_BYTES)
        written: list[str] = []

        def script(first: int) -> Script:
            for number in count():
                # Reuse keys to limit disk usage, because a run writes a GiB or more.
                key = f"multipart/{first}-{number % UPLOADS_KEPT_COUNT}"
                yield from _upload(store, key)
                written.append(key)

        def verify() -> None:
            for key in written[:1]:
                data = store.s3().get_object(Bucket=store.bucket, Key=key)["Body"].read()
                for part in range(PART_COUNT):
                    part_data = data[part * PART_BYTES : (part + 1) * PART_BYTES]
                    check_content(store.name, key, part_data, body_of(part, PART_BYTES))

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, _scripts_per_connection(script), seconds
            ),
            verify=verify,
        )


@dataclass(frozen=True, slots=True)
class Mixed:
    """A mix of 70% GET, 25% PUT and 5% DELETE. Each connection deletes only its own uploads."""

    size_bytes: int = MIXED_SIZE_BYTES

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"16 clients mixed 70/25/5 {format_size(self.size_bytes)}"

    def prepare(self, store: Store) -> None:
        """Upload the objects for the GET requests."""
        store.seed("mixed", self._pool, self.size_bytes)

    def stage(self, store: Store) -> StagedRun:
        """Sign all requests. Each connection sends them in a different, reproducible order."""
        prefix = store.new_prefix("mixed-put")
        pool = _pool_count(self.size_bytes, PUT_POOL_BYTES, PUT_POOL_COUNT_MAX)
        gets = _read_requests(store, "GET", "mixed", self._pool, self.size_bytes)
        puts = store.put_requests(prefix, range(pool), self.size_bytes)
        signer = store.signer()
        deletes = [
            _delete_request(store, signer, [object_key(prefix, number)]) for number in range(pool)
        ]

        def script(first: int) -> Script:
            rng = random.Random(first)
            uploaded: deque[int] = deque()
            indexes = count(first, CONNECTION_COUNT)
            while True:
                step = rng.choice(MIXED_STEPS)
                if step == "GET":
                    yield gets[rng.randrange(self._pool)]
                elif step == "DELETE" and uploaded:
                    yield deletes[uploaded.popleft()]
                else:
                    index = next(indexes) % pool
                    yield puts[index]
                    uploaded.append(index)

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, _scripts_per_connection(script), seconds
            ),
        )

    @property
    def _pool(self) -> int:
        return _pool_count(self.size_bytes, GET_POOL_BYTES, GET_POOL_COUNT_MAX) - 1


def pass_request_count(workload: Workload) -> int:
    """Return how many requests offer each object to each cache once, or 0 if no cache matters."""
    return workload.pass_request_count if isinstance(workload, GetObjects) else 0


def _delete_request(store: Store, signer: Signer, keys: list[str]) -> Request:
    if len(keys) == 1:
        return Request("DELETE", signer.head("DELETE", store.path(keys[0])), expected_status=204)
    rows = "".join(f"<Object><Key>{key}</Key></Object>" for key in keys)
    document = f"<Delete><Quiet>false</Quiet>{rows}</Delete>".encode()
    md5 = hashlib.md5(document, usedforsecurity=False).digest()
    head = signer.head(
        "POST",
        f"/{store.bucket}",
        query={"delete": ""},
        headers={"content-md5": base64.b64encode(md5).decode()},
        body_sha256=hashlib.sha256(document).hexdigest(),
        body_size=len(document),
    )
    return Request("DELETE", head, document)


def _upload(store: Store, key: str) -> Script:
    signer, path = store.signer(), store.path(key)
    begin = signer.head("POST", path, query={"uploads": ""}, body_size=0)
    started = yield Request("begin", begin, keep_body=True, ends_unit=False)
    found = re.search(rb"<UploadId>([^<]+)</UploadId>", started.body)
    if found is None:
        raise LoadError(
            f"{store.name}: the CreateMultipartUpload response contains no upload ID: "
            f"{started.body[:200]!r}"
        )
    upload_id = found[1].decode()
    rows = []
    for part in range(PART_COUNT):
        body = body_of(part, PART_BYTES)
        query = {"partNumber": str(part + 1), "uploadId": upload_id}
        head = signer.head("PUT", path, query=query, body_sha256=body.sha256, body_size=PART_BYTES)
        response = yield Request("part", head, body.data, ends_unit=False)
        etag = response.headers["etag"]
        rows.append(f"<Part><PartNumber>{part + 1}</PartNumber><ETag>{etag}</ETag></Part>")
    document = f"<CompleteMultipartUpload>{''.join(rows)}</CompleteMultipartUpload>".encode()
    head = signer.head(
        "POST",
        path,
        query={"uploadId": upload_id},
        body_sha256=hashlib.sha256(document).hexdigest(),
        body_size=len(document),
    )
    completed = yield Request("UPLOAD", head, document, keep_body=True)
    if b"<ETag>" not in completed.body:
        raise LoadError(f"{store.name}: CompleteMultipartUpload failed: {completed.body[:200]!r}")


def _read_requests(store: Store, method: str, prefix: str, pool: int, size: int) -> list[Request]:
    signer = store.signer()
    return [
        Request(
            method,
            signer.head(method, store.path(object_key(prefix, number))),
            expected_size=0 if method == "HEAD" else size,
            keep_body=method == "GET"
            and size <= VERIFIED_IN_RUN_BYTES_MAX
            and number % VERIFY_EVERY == 0,
            is_head=method == "HEAD",
        )
        for number in range(pool)
    ]


def _pool_count(size_bytes: int, pool_bytes: int, count_max: int) -> int:
    return max(CONNECTION_COUNT, min(count_max, pool_bytes // size_bytes))


def _scripts_per_connection(
    script: Callable[[int], Script], connection_count: int = CONNECTION_COUNT
) -> list[Script]:
    return [script(first) for first in range(connection_count)]
