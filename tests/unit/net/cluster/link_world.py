"""A link client and server that run in one thread, joined by connections that the test controls."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

from rucket.model.errors import DeviceUnavailableError, StorageFullError
from rucket.model.names import BlobId
from rucket.net.cluster.link_client import PeerLink
from rucket.wire.internode.link_server import LinkService, ServedLink

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Generator, Sequence

    from rucket.ports.duplex import DuplexHandler

BUFFER_BYTES = 300_000


def blob_id(number: int) -> BlobId:
    return BlobId(number.to_bytes(16, "big"))


class Pipe:
    """One direction of a connection, and the `Duplex` of its sender."""

    def __init__(self, owner: DuplexHandler) -> None:
        self.owner = owner
        self.back: Pipe
        self.data = bytearray()
        self.is_open = self.is_read = True
        self.is_closing = self.has_ended = False

    @property
    def is_writable(self) -> bool:
        return self.is_open and not self.is_closing and len(self.data) < BUFFER_BYTES

    def write(self, buffers: Sequence[bytes]) -> None:
        assert self.is_writable
        self.data += b"".join(buffers)

    def set_reading(self, *, enabled: bool) -> None:
        self.back.is_read = enabled

    def close(self) -> None:
        self.is_closing = True

    def abort(self) -> None:
        self.is_open = self.back.is_open = False

    def deliver(self, size_bytes: int) -> bool:
        """Delivers some bytes or the end of the connection. Returns whether anything happened."""
        if self.is_closing and not self.data:
            self.abort()
        if not self.is_open:
            had_ended, self.has_ended = self.has_ended, True
            if not had_ended:
                self.back.owner.closed()
            return not had_ended
        if not (self.data and self.is_read):
            return False
        part = bytes(self.data[:size_bytes])
        del self.data[:size_bytes]
        self.back.owner.received(memoryview(part))
        if self.is_writable:
            self.owner.writable()
        return True


class Promise:
    def __init__(self) -> None:
        self.is_done = False
        self.error: BaseException | None = None
        self.value: Any = None

    def set_result(self, value: object) -> None:
        self.is_done, self.value = True, value

    def __await__(self) -> Generator[None, None, Any]:
        while not self.is_done:
            yield
        if self.error is not None:
            raise self.error
        return self.value


class Store:
    """The parts of `ReplicaStore` that the link uses."""

    def __init__(self) -> None:
        self.blobs: dict[bytes, bytes] = {}
        self.writers: set[Writer] = set()
        self.is_full = False

    def device_of(self, _: BlobId) -> int:
        return 0

    device_for_replica = device_of

    def create_replica(self, name: BlobId, _: int | None) -> Writer:
        return Writer(self, name)

    def store_replicas(self, copies: Sequence[tuple[BlobId, bytes]]) -> None:
        if self.is_full:
            raise StorageFullError("the device is full")
        self.blobs.update((name, bytes(data)) for name, data in copies)

    def open_cached(self, name: BlobId) -> Reader | None:
        return self.open(name) if name in self.blobs and name[-1] % 2 else None

    def open(self, name: BlobId) -> Reader:
        if name not in self.blobs:
            raise FileNotFoundError(name.hex())
        return Reader(self.blobs[name])


class Writer:
    def __init__(self, store: Store, name: BlobId) -> None:
        self._store, self._name, self._data = store, name, bytearray()
        store.writers.add(self)

    def write(self, data: bytes) -> None:
        if self._store.is_full:
            raise StorageFullError("the device is full")
        self._data += data

    def finish(self) -> None:
        self._store.blobs[self._name] = bytes(self._data)
        self._store.writers.remove(self)

    def abort(self) -> None:
        self._store.writers.discard(self)


class Reader:
    def __init__(self, data: bytes) -> None:
        self._data, self.size_bytes = data, len(data)

    def read(self, offset: int, size_bytes: int) -> bytes:
        assert offset + size_bytes <= self.size_bytes
        return self._data[offset : offset + size_bytes]

    read_cached = read

    def close(self) -> None:
        self._data = b""


class LinkWorld:
    """Implements the clock, the dialer, the peer's state and the server's tasks.

    Attributes:
        pipes: both directions of every connection, with the client's direction first.
        disk: the blocking work that has not run yet.
    """

    name = "peer"

    def __init__(self) -> None:
        self.now_s = 0.0
        self.is_unreachable = self.is_frozen = self.is_disk_hung = False
        self.dial_error: Exception | None = None
        self.pipes: list[Pipe] = []
        self.served: list[ServedLink] = []
        self.disk: list[tuple[Promise, Callable[[], Any]]] = []
        self._posted: deque[Callable[[], None]] = deque()
        self._tasks: list[tuple[Promise, Coroutine[Any, Any, Any]]] = []
        self.store = Store()
        self.service = LinkService(self.store, self)
        self.link = PeerLink(self, self, self)

    # --- the client's ports

    def monotonic_s(self) -> float:
        return self.now_s

    def mark_down(self, _: Exception) -> None:
        self.is_unreachable = True
        self.link.reset()

    def post(self, work: Callable[[], None]) -> None:
        self._posted.append(work)

    def dial(self, handler: DuplexHandler, on_failure: Callable[[Exception], None]) -> None:
        error = self.dial_error
        self.post(lambda: self.connect(handler) if error is None else on_failure(error))

    def connect(self, handler: DuplexHandler) -> None:
        served = ServedLink(self.service)
        out, back = Pipe(handler), Pipe(served)
        out.back, back.back = back, out
        self.pipes += (out, back)
        self.served.append(served)
        served.opened(back)
        handler.opened(out)

    # --- the server's ports

    def promise(self) -> Promise:
        return Promise()

    def spawn(self, coroutine: Coroutine[Any, Any, Any], _: str) -> Promise:
        self._tasks.append((Promise(), coroutine))
        return self._tasks[-1][0]

    def run_on_device(self, _: int, work: Callable[..., Any], *arguments: object) -> Promise:
        self.disk.append((Promise(), lambda: work(*arguments)))
        return self.disk[-1][0]

    run_cacheable_on_device = run_on_device

    async def within(self, seconds: float, promise: Promise) -> Any:
        deadline_s = self.now_s + seconds
        while not promise.is_done:
            if self.now_s > deadline_s:
                raise TimeoutError
            await _Turn()
        return await promise

    async def await_device(self, _: int, promise: Promise) -> Any:
        try:
            return await self.within(30.0, promise)
        except TimeoutError as error:
            raise DeviceUnavailableError("the device has not responded") from error

    # --- scheduling

    def run_posted(self) -> bool:
        has_run = bool(self._posted)
        while self._posted:
            self._posted.popleft()()
        return has_run

    def run_tasks(self) -> bool:
        before = list(self._tasks)
        for task in before:
            try:
                task[1].send(None)
            except StopIteration:
                task[0].set_result(None)
                self._tasks.remove(task)
        return before != self._tasks

    def run_disk(self, position: int = 0) -> bool:
        if self.is_disk_hung or not self.disk:
            return False
        promise, work = self.disk.pop(position % len(self.disk))
        try:
            promise.value = work()
        except Exception as error:  # noqa: BLE001 - for whoever awaits the result
            promise.error = error
        promise.is_done = True
        return True

    def step(self) -> bool:
        results = [self.run_posted()]
        if not self.is_frozen:
            results += [pipe.deliver(100_000) for pipe in self.pipes]
            results += [self.run_tasks(), self.run_disk()]
        return any(results)

    def settle(self) -> None:
        while self.step() or self.step():
            pass

    def wait(self, seconds: float) -> None:
        """Lets the time pass in steps of half a second."""
        for _ in range(round(seconds * 2)):
            self.settle()
            self.now_s += 0.5
            for served in () if self.is_frozen else self.served:
                served.check(self.now_s)
            self.link.check()
        self.settle()

    def break_connections(self) -> None:
        for pipe in self.pipes:
            pipe.abort()

    def assert_nothing_is_held(self) -> None:
        self.settle()
        assert (self.link.queued_bytes, self.service.reserved_bytes) == (0, 0)
        assert not self.store.writers
        assert not self._tasks


class _Turn:
    def __await__(self) -> Generator[None]:
        yield
