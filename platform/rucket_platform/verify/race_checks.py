"""Checks concurrent requests for one key, which the sequential model of S3 cannot judge."""

from __future__ import annotations

import os
import threading
from concurrent.futures import wait
from functools import partial
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from rucket_platform.clients.retries import UncertainOutcome, status_of
from rucket_platform.verify.results import Evidence, require
from rucket_platform.verify.runner import in_background

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.verify.scratch import Scratch, Space
    from rucket_platform.verify.subject import Region

_WRITER_COUNT = 6
_RACE_COUNT = 3


def is_refused(request: Callable[[], object], *statuses: int) -> bool:
    """Return whether a request fails with one of the statuses. Any other error is raised."""
    try:
        request()
    except ClientError as error:
        if status_of(error) not in statuses:
            raise
        return True
    return False


def _has_won(write: Callable[[], object]) -> bool | None:
    """Return None if a server error has left open whether a conditional write took effect."""
    try:
        return not is_refused(write, 409, 412)
    except UncertainOutcome:
        return None


class Races:
    """Sends concurrent requests through different nodes, below an unused prefix of `space`."""

    def __init__(self, region: Region, scratch: Scratch, space: Space) -> None:
        self._region = region
        self._scratch = scratch
        self._space = space

    def _at_once(self, functions: Sequence[Callable[[], Any]]) -> list[Any]:
        barrier, pacer = threading.Barrier(len(functions)), self._region.target.pacer

        def call(function: Callable[[], Any]) -> Any:
            if pacer is not None:  # Evenly spaced requests would never overlap.
                pacer.wait_ahead()
            barrier.wait()
            return function()

        futures = [in_background(partial(call, function)) for function in functions]
        wait(futures)
        return [future.result() for future in futures]

    def _call(self, operation: str, node: int = 0, **parameters: Any) -> Any:
        urls = self._region.responding
        client = self._scratch.client(
            self._region.target.connection(endpoint=urls[node % len(urls)])
        )
        for name in parameters.keys() & {"Key", "Prefix"}:
            parameters[name] = f"{self._space.prefix}race/{parameters[name]}"
        return getattr(client, operation)(Bucket=self._space.bucket, **parameters)

    def _put(self, key: str, body: bytes, node: int = 0, **options: object) -> Any:
        return self._call("put_object", node, Key=key, Body=body, **options)

    def conditional_writes(self, *, is_create: bool) -> Evidence:
        """Require that exactly one of several writes with the same condition succeeds."""
        for number in range(_RACE_COUNT):
            key = f"{'create' if is_create else 'update'}-{number}"
            condition = (
                {"IfNoneMatch": "*"} if is_create else {"IfMatch": self._put(key, b"old")["ETag"]}
            )
            bodies = [os.urandom(20_000) for _ in range(_WRITER_COUNT)]
            writes = (
                partial(self._put, key, body, n, **condition) for n, body in enumerate(bodies)
            )
            outcomes = self._at_once([partial(_has_won, write) for write in writes])
            winners = [body for body, has_won in zip(bodies, outcomes, strict=True) if has_won]
            unsure = [body for body, one in zip(bodies, outcomes, strict=True) if one is None]
            require(
                len(winners) == 1 or (unsure and not winners),
                f"{len(winners)} of {_WRITER_COUNT} concurrent writes with the same condition "
                "succeeded. Exactly one must succeed.",
            )
            is_equal = self._call("get_object", Key=key)["Body"].read() in (winners or unsure)
            require(is_equal, f"Object {key!r} differs from its last acknowledged write.")
        return Evidence(f"Exactly one of {_WRITER_COUNT} writers won each of {_RACE_COUNT} races.")

    def overwrites(self) -> Evidence:
        """Require that every read returns the body, ETag and metadata of a single write."""
        key, etags = "overwritten", {}
        bodies = [os.urandom(150_000 + number // 2) for number in range(_WRITER_COUNT + 1)]
        reads: list[tuple[bytes, Any]] = []

        def write(number: int) -> None:
            response = self._put(key, bodies[number], number, Metadata={"writer": str(number)})
            etags[number] = response["ETag"]

        def read(node: int, count: int = 3) -> None:
            for _ in range(count):
                response = self._call("get_object", node, Key=key)
                reads.append((response["Body"].read(), response))

        write(_WRITER_COUNT)
        writes = [partial(write, number) for number in range(_WRITER_COUNT)]
        self._at_once([*writes, partial(read, 0), partial(read, 1)])
        read(2, 1)
        for body, response in reads:
            require(body in bodies, "A read during concurrent writes returned a mixture of them.")
            number = bodies.index(body)
            metadata = {name.lower(): value for name, value in response["Metadata"].items()}
            require(
                (response["ETag"], metadata) == (etags[number], {"writer": str(number)}),
                "A read returned the body of one write with the ETag or metadata of another.",
            )
        last, response = reads[-1]
        require(last != bodies[-1], "All concurrent writes were acknowledged, but none was stored.")
        listed = self._call("list_objects_v2", Prefix=key).get("Contents", ())
        require(
            [(entry["Size"], entry["ETag"]) for entry in listed] == [(len(last), response["ETag"])],
            "After concurrent writes, a listing and a read disagree about the object.",
        )
        return Evidence(f"Reads during {_WRITER_COUNT} concurrent writes each returned one write.")

    def versions(self) -> Evidence:
        """Require that concurrent writes in a versioned bucket each keep their version."""
        key, bodies = "versions", [os.urandom(1000) for _ in range(_WRITER_COUNT)]
        responses = self._at_once(
            [partial(self._put, key, body, n) for n, body in enumerate(bodies)]
        )
        ids = [response.get("VersionId", "null") for response in responses]
        listed = self._call("list_object_versions", Prefix=key).get("Versions", ())
        # A retry after a server error may add a version.
        kept = set(ids) & {entry.get("VersionId") for entry in listed}
        require(len(kept) == len(ids), f"{len(ids)} concurrent writes left {len(kept)} versions.")
        for version_id, body in zip(ids, bodies, strict=True):
            found = self._call("get_object", Key=key, VersionId=version_id)["Body"].read()
            require(found == body, "A version has the content of a concurrent write.")
        return Evidence(f"Each of {_WRITER_COUNT} concurrent writes kept its own version.")
