"""Workloads on large objects: small ranges of an object, and one long stream."""

import random
from dataclasses import dataclass, field
from functools import cached_property
from itertools import cycle

from loadtests.bench.clients.distinct_bodies import distinct_body
from loadtests.bench.clients.http_load import LoadError, Request, Script, run_scripts
from loadtests.bench.clients.signing import UNSIGNED_PAYLOAD
from loadtests.bench.clients.store import CONNECTION_COUNT, Store, object_key, send_once
from loadtests.bench.units import KIB, MIB, format_size
from loadtests.bench.workloads.basic_workloads import StagedRun

RANGED_OBJECT_BYTES = 64 * MIB
RANGE_COUNT = 2048
PERIOD_BYTES = 1_000_003  # A prime, so that no two stripes of a stream are equal.
STREAM_TIMEOUT_S = 120.0


@dataclass(frozen=True, slots=True)
class GetRanges:
    """Reads ranges at random offsets of one object, and verifies every response."""

    size_bytes: int = 4 * KIB

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"{CONNECTION_COUNT} clients GET {format_size(self.size_bytes)} range"

    def prepare(self, store: Store) -> None:
        """Upload the object."""
        store.seed("ranges", 1, RANGED_OBJECT_BYTES)

    def stage(self, store: Store) -> StagedRun:
        """Sign the requests. Every store reads the same ranges."""
        key, signer, size = object_key("ranges", 0), store.signer(), self.size_bytes
        data = distinct_body(key, RANGED_OBJECT_BYTES).shared
        reads = []
        for offset in random.Random(0).sample(range(len(data) - size), RANGE_COUNT):
            headers = {"range": f"bytes={offset}-{offset + size - 1}"}
            head = signer.head("GET", store.path(key), headers=headers)
            request = Request("GET", head, expected_status=206, keep_body=True)
            reads.append((request, bytes(data[offset : offset + size])))

        def script(first: int) -> Script:
            for request, expected in cycle(reads[first::CONNECTION_COUNT]):
                if (yield request).body != expected:
                    raise LoadError(f"{store.name}: a range of {key} differs from the upload")

        scripts = [script(first) for first in range(CONNECTION_COUNT)]
        return StagedRun(lambda seconds: run_scripts(store.endpoint, scripts, seconds))


@dataclass
class Stream:
    """A large body that is held in memory, and the key of its latest upload to each bucket."""

    size_bytes: int
    keys: dict[str, str] = field(default_factory=dict)

    @cached_property
    def data(self) -> bytes:
        """The body, followed by some surplus bytes."""
        return random.Random(0).randbytes(PERIOD_BYTES) * (self.size_bytes // PERIOD_BYTES + 1)


@dataclass(frozen=True, slots=True)
class TransferStream:
    """Transfers a stream with a single PUT or GET, regardless of the run's duration."""

    method: str
    stream: Stream

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"1 client {self.method} {format_size(self.stream.size_bytes)}"

    def prepare(self, store: Store) -> None:
        """Before GETs, verify the latest upload. Upload the stream first if there is none."""
        if self.method == "PUT":
            return
        if store.bucket not in self.stream.keys:
            TransferStream("PUT", self.stream).stage(store).run(0)
        key, offset = self.stream.keys[store.bucket], 0
        for chunk in store.s3().get_object(Bucket=store.bucket, Key=key)["Body"].iter_chunks(MIB):
            if not self.stream.data.startswith(chunk, offset):
                raise LoadError(f"{store.name}: {key} differs from the upload after byte {offset}")
            offset += len(chunk)

    def stage(self, store: Store) -> StagedRun:
        """Sign the request. Each PUT has a new key, so that no deletion disturbs later runs."""
        signer, size, keys = store.signer(), self.stream.size_bytes, self.stream.keys
        if self.method == "PUT":
            key = keys[store.bucket] = store.new_prefix("stream")
            head = signer.head("PUT", store.path(key), body_sha256=UNSIGNED_PAYLOAD, body_size=size)
            request = Request("PUT", head, memoryview(self.stream.data)[:size])
        else:
            head = signer.head("GET", store.path(keys[store.bucket]))
            request = Request("GET", head, expected_size=size)
        scripts = [send_once([request])]
        return StagedRun(lambda _: run_scripts(store.endpoint, scripts, 0, STREAM_TIMEOUT_S))
