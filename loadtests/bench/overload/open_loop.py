"""Sends PUTs or GETs at a fixed rate, whether or not the store keeps up.

Like boto3, the client sends ``Expect: 100-continue`` and reuses idle connections. Latency is
measured from the time at which a request was due, so a slow client cannot hide a slow store.
"""

import asyncio
import random
import re
import resource
import time
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from http import HTTPStatus

import uvloop

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.store import body_of

TIMEOUT_S = 10.0
KEY_COUNT = 64
_LENGTH = re.compile(rb"content-length: *(\d+)")

_Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclass(frozen=True, slots=True)
class Load:
    """The requests of one user.

    Attributes:
        rate_per_s: The offered rate.
        jitter_seed: If set, each request is due at a random time within its interval. Two loads
            with fixed intervals would either always collide or never collide.
        connection_count: If set, this many connections are opened in advance and used in rotation,
            so that the requests reach all gateways.
    """

    endpoint: Endpoint
    bucket: str
    size_bytes: int
    seconds: float
    rate_per_s: float = 0.0
    method: str = "PUT"
    jitter_seed: int | None = None
    connection_count: int = 0
    timeout_s: float = TIMEOUT_S

    def due_times_s(self) -> Iterator[float]:
        """Yield the time of each request at the offered rate, relative to the start."""
        jitter = None if self.jitter_seed is None else random.Random(self.jitter_seed)
        for number in range(round(self.rate_per_s * self.seconds)):
            yield (number + (jitter.random() if jitter else 0)) / self.rate_per_s


@dataclass(slots=True)
class Outcome:
    """The results of a `Load`.

    Attributes:
        served_s, refused_s: The latencies of the responses with status 200 and 503.
        failures: The number of other results, by status or by exception.
        elapsed_s: The time until the last successful response, and at least the load's duration.
    """

    served_s: list[float] = field(default_factory=list)
    refused_s: list[float] = field(default_factory=list)
    failures: Counter[str] = field(default_factory=Counter)
    elapsed_s: float = 0.0

    @property
    def served_per_s(self) -> float:
        """The rate of successful requests."""
        return len(self.served_s) / self.elapsed_s

    @property
    def error_count(self) -> int:
        """The number of requests that did not succeed."""
        return len(self.refused_s) + self.failures.total()


def run(load: Load) -> Outcome:
    """Send the load, and wait for all responses."""
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    return uvloop.run(_Client(load).run())


class _Client:
    def __init__(self, load: Load) -> None:
        self._load = load
        self._outcome = Outcome(elapsed_s=load.seconds)
        self._idle: deque[_Connection] = deque()
        self._take_idle = self._idle.popleft if load.connection_count else self._idle.pop
        self._started_s = 0.0
        self._body = body_of(0, load.size_bytes)
        signer = load.endpoint.signer()
        self._heads = [
            signer.head(
                "PUT",
                f"/{load.bucket}/{number}",
                headers={"expect": "100-continue"},
                body_sha256=self._body.sha256,
                body_size=load.size_bytes,
            )
            if load.method == "PUT"
            else signer.head(load.method, f"/{load.bucket}/{number}")
            for number in range(KEY_COUNT)
        ]

    async def run(self) -> Outcome:
        load = self._load
        for _ in range(load.connection_count):
            self._idle.append(await self._connect())
        self._started_s = time.monotonic()
        async with asyncio.TaskGroup() as group:
            for number, offset_s in enumerate(load.due_times_s()):
                due_s = self._started_s + offset_s
                if due_s > time.monotonic():
                    await asyncio.sleep(due_s - time.monotonic())
                group.create_task(self._put(number, min(due_s, time.monotonic())))
        for _, writer in self._idle:
            writer.transport.abort()
        return self._outcome

    async def _put(self, number: int, due_s: float) -> None:
        outcome = self._outcome
        try:
            async with asyncio.timeout(self._load.timeout_s):
                status = await self._send(self._heads[number % KEY_COUNT])
        except (OSError, EOFError) as error:
            outcome.failures[type(error).__name__] += 1
            return
        now_s = time.monotonic()
        if status == HTTPStatus.OK:
            outcome.served_s.append(now_s - due_s)
            outcome.elapsed_s = max(outcome.elapsed_s, now_s - self._started_s)
        elif status == HTTPStatus.SERVICE_UNAVAILABLE:
            outcome.refused_s.append(now_s - due_s)
        else:
            outcome.failures[str(status)] += 1

    async def _connect(self) -> _Connection:
        return await asyncio.open_connection(*self._load.endpoint.address(0))

    async def _send(self, request_head: bytes) -> int:
        reader, writer = self._take_idle() if self._idle else await self._connect()
        is_reusable = False
        try:
            writer.write(request_head)
            head = await reader.readuntil(b"\r\n\r\n")
            was_accepted = int(head[9:12]) == HTTPStatus.CONTINUE
            if was_accepted:
                writer.write(self._body.data)
                head = await reader.readuntil(b"\r\n\r\n")
            if length := _LENGTH.search(head.lower()):
                await reader.readexactly(int(length[1]))
            has_sent_all = was_accepted or self._load.method != "PUT"
            is_reusable = has_sent_all and b"connection: close" not in head.lower()
            return int(head[9:12])
        finally:
            if is_reusable:
                self._idle.append((reader, writer))
            else:
                writer.transport.abort()
