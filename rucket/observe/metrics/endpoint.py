"""A minimal HTTP/1.0 server for ``GET /metrics`` that runs on a dedicated thread.

The server handles one client at a time and disconnects clients that send too slowly or too much. A
monitoring client therefore never blocks the rest of the process.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from typing import TYPE_CHECKING, Final

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4

from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from prometheus_client.registry import Collector

HEAD_SIZE_BYTES_MAX: Final = 8192
RECEIVES_MAX: Final = 8
RECEIVE_TIMEOUT_S: Final = 0.5
SEND_TIMEOUT_S: Final = 5.0

_BACKLOG: Final = 16
_PLAIN_TEXT: Final = "text/plain; charset=utf-8"

_log = get_logger(__name__)


def serve_metrics(
    host: str, port: int, sources: Sequence[Collector], on_scrape: Callable[[], None] = lambda: None
) -> MetricsServer:
    """Starts serving the metrics from `sources`. `on_scrape` is called before each collection.

    Raises:
        OperatingError: the server cannot listen on the address.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        listener = socket.create_server((host, port), family=family, backlog=_BACKLOG)
    except OSError as error:
        raise OperatingError(f"cannot serve metrics on {host} port {port}: {error}") from error
    registry = CollectorRegistry(auto_describe=False)
    for source in sources:
        registry.register(source)
    return MetricsServer(listener, registry, on_scrape)


class MetricsServer:
    """A running metrics server.

    Args:
        listener: the listening socket, which the server takes ownership of.
    """

    def __init__(
        self,
        listener: socket.socket,
        registry: CollectorRegistry,
        on_scrape: Callable[[], None] = lambda: None,
    ) -> None:
        self._on_scrape = on_scrape
        self._listener = listener
        self._registry = registry
        self._thread = threading.Thread(target=self._run, name="metrics", daemon=True)
        self._thread.start()

    @property
    def port(self) -> int:
        """The port that the server listens on."""
        return int(self._listener.getsockname()[1])

    def close(self) -> None:
        """Stops accepting connections and waits for the current response to finish."""
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)  # wakes up the thread
        self._thread.join()
        self._listener.close()

    def _run(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:  # the listener was closed
                return
            with client, contextlib.suppress(OSError):
                self._serve(client)

    def _serve(self, client: socket.socket) -> None:
        request_line = _receive_request_line(client)
        if request_line is None:
            return
        method, _, rest = request_line.partition(" ")
        path = rest.partition(" ")[0].partition("?")[0]
        if path != "/metrics":
            status, content_type, body = "404 Not Found", _PLAIN_TEXT, b"Not found. Use /metrics.\n"
        elif method != "GET":
            status, content_type, body = "405 Method Not Allowed", _PLAIN_TEXT, b"Use GET.\n"
        else:
            status, content_type, body = self._exposition()
        head = (
            f"HTTP/1.0 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
            "Allow: GET\r\nConnection: close\r\n\r\n"
        )
        client.settimeout(SEND_TIMEOUT_S)
        client.sendall(head.encode() + body)

    def _exposition(self) -> tuple[str, str, bytes]:
        self._on_scrape()
        try:
            return "200 OK", CONTENT_TYPE_PLAIN_0_0_4, generate_latest(self._registry)
        except Exception:  # noqa: BLE001 -- a failing collector must not stop this thread
            _log.warning("failed to collect metrics", exc_info=True)
            return "503 Service Unavailable", _PLAIN_TEXT, b"Failed to collect metrics.\n"


def _receive_request_line(client: socket.socket) -> str | None:
    """Reads the request headers and returns the request line.

    Returns None if the headers are incomplete.
    """
    client.settimeout(RECEIVE_TIMEOUT_S)
    head = b""
    for _ in range(RECEIVES_MAX):
        data = client.recv(HEAD_SIZE_BYTES_MAX)
        head += data
        if b"\r\n\r\n" in head:
            return head.partition(b"\r\n")[0].decode("latin-1")
        if not data or len(head) > HEAD_SIZE_BYTES_MAX:
            return None
    return None
