"""Clients that retry failed requests on another node, like S3 clients behind a load balancer.

The clients record the total duration of each request, including its retries.
"""

import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from loadtests.bench.clients import http_load
from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.clients.store import Store, bodies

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
            user.run(self._is_stopping)
        except Exception as error:  # noqa: BLE001 -- `await_each` re-raises it
            self._errors.append(error)


class _User:
    """A client that alternately uploads a new object and reads it back.

    Attributes:
        node: The node that currently receives requests. Advances after a failure.
        last_success_s: The start time of the latest successful request, by method.
    """

    def __init__(self, users: ClusterUsers, store: Store, prefix: str) -> None:
        self.node = 0
        self.last_success_s: dict[str, float] = {}
        self._users, self._store, self._prefix = users, store, prefix
        self._number, self._method = 0, WRITE
        self._started_s, self._failure_count = 0.0, 0

    def run(self, stopping: threading.Event) -> None:
        """Send requests until `stopping` is set and no retry is pending."""
        self._started_s = time.monotonic()
        while self._failure_count or not stopping.is_set():
            node, script = self._store.endpoint.node(self.node), self._script(self.node, stopping)
            try:
                http_load.run_scripts(node, [script], float("inf"), TIMEOUT_S)
            except http_load.UnavailableError:
                self.node += 1
                if time.monotonic() - self._started_s > WAIT_S_MAX:
                    self._finish(is_done=False)
                else:
                    time.sleep(min(INITIAL_BACKOFF_S * 2**self._failure_count, BACKOFF_MAX_S))
                    self._failure_count += 1

    def _script(self, node: int, stopping: threading.Event) -> http_load.Script:
        while self.node == node and (self._failure_count or not stopping.is_set()):
            size = SIZES_BYTES[self._number % len(SIZES_BYTES)]
            signer, body = self._store.signer(), bodies(size)[0]
            path = self._store.path(f"{self._prefix}/{self._number}")
            if self._method == WRITE:
                head = signer.head(WRITE, path, body_sha256=body.sha256, body_size=size)
                yield http_load.Request(WRITE, head, body.data)
            else:
                response = yield http_load.Request(READ, signer.head(READ, path), keep_body=True)
                if response.body != body.data:
                    raise LoadError(f"the content of {path} differs from the uploaded data")
            self.last_success_s[self._method] = self._started_s
            self._finish(is_done=True)

    def _finish(self, *, is_done: bool) -> None:
        """Record the current request, and choose the next one."""
        self._users.requests.append(
            Request(self._method, self._started_s, time.monotonic(), self._failure_count, is_done)
        )
        if is_done and self._method == WRITE:
            self._method = READ
        else:
            self._number, self._method = self._number + 1, WRITE
            time.sleep(THINK_TIME_S)
        self._started_s, self._failure_count = time.monotonic(), 0
