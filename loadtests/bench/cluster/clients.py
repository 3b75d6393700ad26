"""Clients that retry failed requests on another node, like S3 clients behind a load balancer.

The clients record the total duration of each request, including its retries.
"""

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException
from itertools import count
from typing import Self

from loadtests.bench.http_load import LoadError
from loadtests.bench.signing import EMPTY_SHA256, Signer
from loadtests.bench.store import Body, Store, bodies

TIMEOUT_S = 5.0
WAIT_S_MAX = 30.0
INITIAL_BACKOFF_S = 0.05
BACKOFF_MAX_S = 0.5
THINK_TIME_S = 0.02
SIZES_BYTES = (1024, 64 * 1024)
WRITE = "PUT"
READ = "GET"


@dataclass(frozen=True, slots=True)
class Request:
    """A request, including all its retries.

    Attributes:
        failure_count: The number of failed attempts before the final attempt.
        is_done: Whether the request succeeded before the client gave up.
    """

    method: str
    started_s: float
    ended_s: float
    failure_count: int
    is_done: bool

    @property
    def duration_s(self) -> float:
        """The total time that the client waited."""
        return self.ended_s - self.started_s


class ClusterUsers:
    """Client threads that write new objects and read them back until the context exits."""

    def __init__(self, store: Store, user_count: int) -> None:
        self.requests: list[Request] = []
        self._store = store
        self._is_stopping = threading.Event()
        self._errors: list[Exception] = []
        prefix = store.new_prefix("users")
        self._users = [_User(self, store, f"{prefix}/{number}") for number in range(user_count)]
        self._threads = [
            threading.Thread(target=self._run, args=(number,), daemon=True)
            for number in range(user_count)
        ]

    def __enter__(self) -> Self:
        """Start the client threads."""
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the clients after their in-flight requests finish."""
        self._is_stopping.set()
        for thread in self._threads:
            thread.join()

    def spread(self, nodes: Sequence[int]) -> None:
        """Redistribute the clients over `nodes`, as a load balancer does after a health change."""
        for number, user in enumerate(self._users):
            user.node = nodes[number % len(nodes)]

    @staticmethod
    def now_s() -> float:
        """Return the current time on the clock that timestamps all requests."""
        return time.monotonic()

    def await_each(self, method: str, since_s: float) -> None:
        """Wait until each client has completed a `method` request that started after `since_s`.

        Raises:
            LoadError: A client failed with an error that cannot be retried.
        """
        while any(user.last_success_s.get(method, 0.0) < since_s for user in self._users):
            if self._errors:
                raise LoadError(
                    f"a benchmark client failed: {self._errors[0]!r}"
                ) from self._errors[0]
            time.sleep(0.02)

    def between(self, start_s: float, end_s: float, method: str | None = None) -> list[Request]:
        """Return the completed requests that overlap the given time interval."""
        return [
            request
            for request in self.requests
            if request.ended_s >= start_s
            and request.started_s < end_s
            and (method is None or request.method == method)
        ]

    def _run(self, number: int) -> None:
        user = self._users[number]
        user.node = number
        try:
            for iteration in count():
                if self._is_stopping.is_set():
                    return
                user.write_and_read(iteration)
                time.sleep(THINK_TIME_S)
        except Exception as error:  # noqa: BLE001 -- `await_each` re-raises it
            self._errors.append(error)
        finally:
            user.close()


class _User:
    """A client that keeps a connection to each node that it has used.

    Attributes:
        node: The node that currently receives requests. Advances after a failure.
        last_success_s: The start time of the latest successful request, by method.
    """

    def __init__(self, users: ClusterUsers, store: Store, prefix: str) -> None:
        self.node = 0
        self.last_success_s: dict[str, float] = {}
        self._users = users
        self._store = store
        self._prefix = prefix
        self._connections: dict[tuple[str, int], HTTPConnection] = {}

    def close(self) -> None:
        """Close the client's connections."""
        for connection in self._connections.values():
            connection.close()

    def write_and_read(self, iteration: int) -> None:
        """Upload a new object and read it back.

        Raises:
            LoadError: The downloaded bytes differ from the uploaded bytes.
        """
        body = bodies(SIZES_BYTES[iteration % len(SIZES_BYTES)])[0]
        path = self._store.path(f"{self._prefix}/{iteration}")
        if not self._request(lambda: self._send_request(WRITE, path, body), WRITE):
            return
        found: list[bytes] = []
        if self._request(lambda: found.append(self._send_request(READ, path)), READ) and (
            found[-1] != body.data
        ):
            raise LoadError(f"the content of {path} differs from the uploaded data")

    def _request(self, send: Callable[[], object], method: str) -> bool:
        started_s = time.monotonic()
        pause_s = INITIAL_BACKOFF_S
        for failure_count in count():
            is_done = False
            with suppress(OSError, HTTPException, _Unavailable):
                send()
                is_done = True
            now_s = time.monotonic()
            if is_done or now_s - started_s > WAIT_S_MAX:
                self._users.requests.append(
                    Request(method, started_s, now_s, failure_count, is_done)
                )
                if is_done:
                    self.last_success_s[method] = started_s
                return is_done
            self.node += 1
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, BACKOFF_MAX_S)
        raise AssertionError("unreachable code: the retry loop ended without returning")

    def _send_request(self, method: str, path: str, body: Body | None = None) -> bytes:
        """Send a single request.

        Raises:
            LoadError: The response status is neither 200 nor a retryable server error.
        """
        endpoint = self._store.endpoint
        address = endpoint.address(self.node)
        connection = self._connections.get(address)
        if connection is None:
            connection = HTTPConnection(*address, timeout=TIMEOUT_S)
            self._connections[address] = connection
        signer = Signer(endpoint, datetime.now(UTC))
        target, headers = signer.signed(
            method, path, body_sha256=body.sha256 if body else EMPTY_SHA256
        )
        try:
            connection.request(method, target, body.data if body else None, headers)
            response = connection.getresponse()
            content = response.read()
        except (OSError, HTTPException):
            connection.close()
            raise
        if response.status >= 500:
            raise _Unavailable
        if response.status != 200:
            raise LoadError(f"{method} {path}: status {response.status}: {content[:300]!r}")
        return content


class _Unavailable(Exception):
    """The node responded with a 5xx status."""
