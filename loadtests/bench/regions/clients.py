"""Clients that write to one region at a steady rate and poll for the objects in the other."""

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from itertools import count, islice
from queue import PriorityQueue
from typing import NamedTuple, Self

from loadtests.bench.clients.http_load import LoadError, Request, Script, run_scripts
from loadtests.bench.clients.signing import EMPTY_SHA256
from loadtests.bench.clients.store import Store, object_key
from rucket_platform.clients.listings import keys_of

WRITER_COUNT = 16
READER_COUNT = 8
CHECK_PAUSE_S = 0.05
POLL_PAUSE_S = 0.01
POLL_PAUSE_SHARE = 0.2
POLL_PAUSE_S_MAX = 1.0
FOREVER_S = 1e9
PAGE_SIZE = 1000


class Acknowledgement(NamedTuple):
    """The acknowledgement of a write.

    Attributes:
        region: The number of the region that acknowledged the write.
        client: The number of the client that sent the write.
    """

    at_s: float
    region: int
    client: int


class Writers:
    """Clients that upload numbered objects at a fixed total rate until the context exits.

    Each client uses the first store until a request fails. The client then fails over to the next
    store and retries the unacknowledged object.

    Args:
        stores: The same bucket in each region that the clients may use.
        on_acknowledged: Called with the object number and the time of each acknowledgement.

    Attributes:
        acknowledged: The acknowledgements by object number.
    """

    def __init__(
        self,
        stores: Sequence[Store],
        prefix: str,
        object_count: int,
        size_bytes: int,
        per_second: float,
        on_acknowledged: Callable[[int, float], None] | None = None,
    ) -> None:
        numbers = range(object_count)
        self._stores = stores
        self._requests = [store.put_requests(prefix, numbers, size_bytes) for store in stores]
        self._per_second = per_second
        self._on_acknowledged = on_acknowledged
        self._numbers = count()
        self._errors: list[Exception] = []
        self._is_stopping = False
        self.acknowledged: dict[int, Acknowledgement] = {}
        self.started_s = 0.0
        self._threads = [
            threading.Thread(target=self._run, args=(client,), daemon=True)
            for client in range(WRITER_COUNT)
        ]

    def __enter__(self) -> Self:
        """Start the client threads."""
        self.started_s = time.monotonic()
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the clients after their in-flight requests finish."""
        self._is_stopping = True
        for thread in self._threads:
            thread.join()

    def run_for(self, seconds: float) -> None:
        """Wait until the clients have run for `seconds` or have written all objects.

        Raises:
            LoadError: A client's requests failed in every region.
        """
        end_s = self.started_s + seconds
        while time.monotonic() < end_s and any(thread.is_alive() for thread in self._threads):
            self.check()
            time.sleep(CHECK_PAUSE_S)
        self.check()

    def check(self) -> None:
        """Verify that no client has failed.

        Raises:
            LoadError: A client's requests failed in every region.
        """
        if self._errors:
            raise LoadError(
                f"a benchmark client failed to write an object: {self._errors[0]}"
            ) from self._errors[0]

    def _run(self, client: int) -> None:
        pending: list[int] = []
        error: Exception | None = None
        for region, store in enumerate(self._stores):
            try:
                run_scripts(store.endpoint, [self._script(region, client, pending)], FOREVER_S)
            except LoadError as failure:
                error = failure
            else:
                return
        if error is not None:
            self._errors.append(error)

    def _script(self, region: int, client: int, pending: list[int]) -> Script:
        requests = self._requests[region]
        while not self._is_stopping:
            if not pending:
                pending.append(next(self._numbers))
            number = pending[0]
            if number >= len(requests):
                return
            _sleep_until(self.started_s + number / self._per_second)
            yield requests[number]
            now_s = time.monotonic()
            self.acknowledged[number] = Acknowledgement(now_s, region, client)
            pending.clear()
            if self._on_acknowledged is not None:
                self._on_acknowledged(number, now_s)


class Readers:
    """Clients that poll for objects until they appear.

    The polling interval grows over time. Each arrival time is accurate to within 10 ms plus a fifth
    of the object's lag.

    Args:
        store: The store to poll.
        size_bytes: The size of each object.
        headers: Request headers that make the region serve only its local data.

    Attributes:
        arrived_s: The arrival times by object number.
        expected: The numbers of all objects that have been polled for.
    """

    def __init__(
        self, store: Store, prefix: str, size_bytes: int, headers: Mapping[str, str]
    ) -> None:
        self._store = store
        self._prefix = prefix
        self._size_bytes = size_bytes
        self._headers = dict(headers)
        self._signer = store.signer()
        self._due: PriorityQueue[tuple[float, int, float, Request | None]] = PriorityQueue()
        self._errors: list[Exception] = []
        self.arrived_s: dict[int, float] = {}
        self.expected: set[int] = set()
        self._threads = [
            threading.Thread(target=self._run, daemon=True) for _ in range(READER_COUNT)
        ]

    def __enter__(self) -> Self:
        """Start the client threads."""
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the clients after their in-flight requests finish."""
        for reader in range(READER_COUNT):
            self._due.put((-1.0, reader, 0.0, None))
        for thread in self._threads:
            thread.join()

    def poll_for(self, number: int, since_s: float) -> None:
        """Start polling for an object."""
        head = self._signer.head(
            "GET",
            self._store.path(object_key(self._prefix, number)),
            headers=self._headers,
            body_sha256=EMPTY_SHA256,
        )
        request = Request("GET", head, expected_size=self._size_bytes, alternative_status=404)
        self.expected.add(number)
        self._due.put((since_s, number, since_s, request))

    def await_all(self, timeout_s: float) -> None:
        """Wait until all expected objects have arrived or the timeout expires.

        Raises:
            LoadError: The region returned an error.
        """
        deadline_s = time.monotonic() + timeout_s
        while len(self.arrived_s) < len(self.expected) and time.monotonic() < deadline_s:
            if self._errors:
                raise LoadError(
                    f"a benchmark client failed to read an object: {self._errors[0]}"
                ) from self._errors[0]
            time.sleep(CHECK_PAUSE_S)

    def _run(self) -> None:
        try:
            run_scripts(self._store.endpoint, [self._script()], FOREVER_S)
        except LoadError as error:
            self._errors.append(error)

    def _script(self) -> Script:
        while True:
            due_s, number, since_s, request = self._due.get()
            if request is None:
                return
            _sleep_until(due_s)
            response = yield request
            now_s = time.monotonic()
            if response.status == request.expected_status:
                self.arrived_s[number] = now_s
            else:
                pause_s = min((now_s - since_s) * POLL_PAUSE_SHARE, POLL_PAUSE_S_MAX)
                self._due.put((now_s + max(POLL_PAUSE_S, pause_s), number, since_s, request))


class ArrivalTracker:
    """Counts replicated objects by listing a store, up to the first gap in their numbering."""

    def __init__(self, store: Store, prefix: str) -> None:
        self._s3 = store.s3()
        self._bucket = store.bucket
        self._prefix = prefix
        self.contiguous_count = 0

    def check(self, object_count: int) -> int:
        """Resume the listing, and return the number of objects before the first gap."""
        while self.contiguous_count < object_count:
            last = object_key(self._prefix, self.contiguous_count - 1)
            listed = keys_of(
                self._s3,
                Bucket=self._bucket,
                Prefix=f"{self._prefix}/",
                StartAfter=last if self.contiguous_count else f"{self._prefix}/",
                MaxKeys=PAGE_SIZE,
            )
            keys = list(islice(listed, PAGE_SIZE))
            before = self.contiguous_count
            self.contiguous_count += count_contiguous(keys, self._prefix, self.contiguous_count)
            if self.contiguous_count - before < PAGE_SIZE:
                break
        return self.contiguous_count


def count_contiguous(keys: Sequence[str], prefix: str, first: int) -> int:
    """Count the leading `keys` that are numbered consecutively from `first`."""
    for index, key in enumerate(keys):
        if key != object_key(prefix, first + index):
            return index
    return len(keys)


def list_numbers(store: Store, prefix: str) -> set[int]:
    """Return the numbers of all objects under `prefix`."""
    keys = keys_of(store.s3(), Bucket=store.bucket, Prefix=f"{prefix}/")
    return {int(key.rpartition("/")[2]) for key in keys}


def _sleep_until(at_s: float) -> None:
    pause_s = at_s - time.monotonic()
    if pause_s > 0:
        time.sleep(pause_s)
