"""Runs the production client and server of the blob link on simulated connections.

Streamed reads use a `ScheduledLink`, whose bytes arrive in virtual time. Blocking work is a single
step in the simulator, so it uses an `InlineLink`, which completes each transfer within that step.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress

from rucket.model.errors import OperatingError
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.link_client import UPLOAD_WINDOW_BYTES, PeerLink
from rucket.ports.replicas import never_skip
from rucket.wire.internode.link_server import ServedLink
from tests.simulator.errors import ProcessKilled, SimulationError
from tests.unit.net.cluster.link_world import LinkWorld

_CHECK_S = 0.25
_DELAYS_S = (0.0005, 0.005)
_STALL_S_MAX = 0.6
_BUFFER_BYTES = 3000
_HEADER_BYTES_MAX = 100


class _End:
    """One end of a connection. Implements the `Duplex` port."""

    def __init__(self, link, process, handler):
        self.process, self.handler = process, handler
        self.other = None
        self.is_open = self.is_reading = True
        self._link = link
        self._unsent = bytearray()
        self._forget = process.at_end(self.abort)

    @property
    def is_writable(self):
        return self.is_open and len(self._unsent) < _BUFFER_BYTES

    def write(self, buffers):
        if not self._unsent:
            self._schedule()
        self._unsent += b"".join(buffers)
        if len(buffers[-1]) > _HEADER_BYTES_MAX and self._link.is_fault_due():
            self._unsent[-1] ^= 1

    def set_reading(self, *, enabled):
        self.is_reading = enabled

    def abort(self):
        for end in (self, self.other):
            if end.is_open:
                end.is_open = False
                end._forget()
                _later(end.process, 0.0, end.handler.closed)

    def _schedule(self):
        link = self._link
        delay_s = _STALL_S_MAX if link.is_fault_due() else link.random.choice(_DELAYS_S)
        _later(self.other.process, delay_s * link.random.random(), self._deliver)

    def _deliver(self):
        if self._link.is_fault_due():
            self.abort()
        if not self.is_open:
            return
        if not (self._link.is_routed() and self.other.is_reading):
            _later(self.other.process, _CHECK_S, self._deliver)
            return
        was_writable = self.is_writable
        data = self._unsent[: self._link.random.randint(1, 4 * len(self._unsent))]
        del self._unsent[: len(data)]
        self._link.transferred_bytes += len(data)
        if self._unsent:
            self._schedule()
        if self.is_writable and not was_writable:
            _later(self.process, 0.0, self.handler.writable)
        self.other.handler.received(memoryview(data))


def _later(process, delay_s, work):
    def run():
        with suppress(ProcessKilled):
            work()

    process.scheduler.call_later(delay_s, run, process)


class ScheduledLink:
    """The link from a process to a peer. Implements the `Dialer` and `FragmentSource` ports.

    Args:
        peer: provides `PeerState`, `link_service()`, which returns the serving process and its
            `LinkService` or None, `is_routed()`, and `is_fault_due()`. A fault breaks the
            connection, stalls it, or damages a byte.
    """

    def __init__(self, process, peer, clock, random):
        self.random = random
        self.is_routed, self.is_fault_due = peer.is_routed, peer.is_fault_due
        self.transferred_bytes = 0
        self._process, self._peer = process, peer
        self._link = PeerLink(peer, self, clock)
        self._posted = deque()
        self._server = None
        self._is_checking = False

    def read_fragment(self, *arguments):
        self._process.scheduler.refuse_in_blocking_work("read a fragment")
        self._link.read_fragment(*arguments)
        if not self._is_checking:
            self._is_checking = True
            _later(self._process, _CHECK_S, self._check)

    def _check(self):
        """Enforces the timeouts while reads are in progress."""
        self._is_checking = any(self._link._reading_bytes.values())
        if not self._is_checking:
            return
        _later(self._process, _CHECK_S, self._check)
        self._link.reset() if self._peer.is_unreachable else self._link.check()
        if (server := self._server) is not None:
            _later(
                server.process, 0.0, lambda: server.handler.check(server.process.scheduler.now_s)
            )

    def post(self, work):
        self._posted.append(work)
        _later(self._process, 0.0, self._run_posted)

    def _run_posted(self):
        self._posted.popleft()()

    def dial(self, handler, on_failure):
        def connect():
            served = self._peer.link_service()
            if served is None:
                on_failure(ConnectionRefusedError())
                return
            client = _End(self, self._process, handler)
            server = self._server = _End(self, served[0], ServedLink(served[1]))
            client.other, server.other = server, client
            server.handler.opened(server)
            handler.opened(client)

        self.post(connect)


class InlineLink(LinkWorld):
    """A link to the given store for a single transfer. A fault breaks the connection."""

    def __init__(self, name, store, is_fault_due):
        super().__init__()
        self.name = name
        self.service.store = store
        self._is_fault_due = is_fault_due

    def run_on_device(self, device, work, *arguments):
        def run():
            try:
                return work(*arguments)
            except OperatingError, FileNotFoundError, MalformedMessageError:
                raise
            except Exception as error:  # The server would hide a bug in an error response.
                raise SimulationError(f"the link's server failed: {error!r}") from error

        return super().run_on_device(device, run)

    run_cacheable_on_device = run_on_device

    def _transfer(self):
        if self._is_fault_due():
            self.step()
            self.break_connections()
        self.settle()

    def upload(self, blob_id, size_bytes, chunks):
        """Returns whether the peer has confirmed the blob."""
        results = []
        upload = self.link.send(blob_id, size_bytes, results.append, never_skip, "")
        for chunk in _within_upload_window(chunks):
            upload.write_parts(chunk)
            self._transfer()
        upload.finish()
        return self._only(results)

    def store_batch(self, batch):
        """Returns whether the peer has confirmed the blobs."""
        results = []
        self.link.send_batch(batch, results.append, never_skip, "")
        return self._only(results)

    def read(self, blob_id, offset, size_bytes):
        result = self.link.read(blob_id, offset, size_bytes, "")
        return self._only([result]).result(0).data

    def _only(self, results):
        self._transfer()
        self.assert_nothing_is_held()
        (result,) = results
        return result


def _within_upload_window(chunks):
    """Splits the chunks whose writer would wait for a confirmation, which no thread could send."""
    step_bytes = UPLOAD_WINDOW_BYTES // 2
    for chunk in chunks:
        if sum(map(len, chunk)) <= UPLOAD_WINDOW_BYTES:
            yield chunk
        else:
            data = b"".join(chunk)
            yield from ([data[at : at + step_bytes]] for at in range(0, len(data), step_bytes))
