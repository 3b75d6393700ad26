"""Opens bulk connections (`rucket.model.messages.bulk_handshake`)."""

from __future__ import annotations

import asyncio
import logging
import socket
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from typing_extensions import override

from rucket.model.errors import DeviceError
from rucket.model.messages.bulk_handshake import BULK_PATH, READY, BulkOffer, decode_offer
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.bulk_connection import BulkConnection, create_offer
from rucket.net.cluster.link_dialer import HANDSHAKE_S_MAX, TlsDialer

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable
    from concurrent.futures import Future

    from rucket.net.clients.http_client import HttpClient
    from rucket.net.cluster.link_dialer import LinkLoop, MainLoop
    from rucket.ports.duplex import BulkHandler, DuplexHandler

_RESPONSE_SIZE_BYTES_MAX: Final = 8192
_SWITCHING: Final = b"HTTP/1.1 %d " % HTTPStatus.SWITCHING_PROTOCOLS

_logger = logging.getLogger(__name__)


class Upgraded(NamedTuple):
    """A socket that is ready for records, and the offers of both sides."""

    sock: socket.socket
    own: BulkOffer
    other: BulkOffer


class BulkDialer(TlsDialer):
    """Opens a bulk connection, or an ordinary blob link if the peer does not offer one.

    The handlers must be `BulkHandler`s.

    Args:
        trusted_network: see `BulkOffer`.
    """

    def __init__(
        self, loop: LinkLoop | MainLoop, client: HttpClient, trusted_network: bytes = b""
    ) -> None:
        super().__init__(loop, client)
        self._trusted_network = trusted_network

    @override
    async def _dial(self, handler: DuplexHandler, failed: Callable[[Exception], None]) -> None:
        try:
            pending = self._threads.submit(partial(upgrade, self._client, self._trusted_network))
            try:
                upgraded = await asyncio.wrap_future(pending)
            except asyncio.CancelledError:
                pending.add_done_callback(_close_unused)
                raise
        except MalformedMessageError as error:
            failed(DeviceError(f"unexpected response to the protocol upgrade: {error}"))
        except (OSError, RuntimeError) as error:  # RuntimeError: no thread could be started
            failed(error)
        else:
            if upgraded is None:
                await super()._dial(handler, failed)
            else:
                BulkConnection(*upgraded, cast("BulkHandler", handler), is_client=True).start()


def _close_unused(pending: Future[Upgraded | None]) -> None:
    if not pending.cancelled() and pending.exception() is None and (unused := pending.result()):
        unused.sock.close()


def upgrade(client: HttpClient, trusted_network: bytes) -> Upgraded | None:
    """Performs the client's handshake. This call blocks.

    Returns None if the peer declines, or if the connection fails after the peer has accepted.

    Raises:
        OSError: the connection has failed or timed out.
        MalformedMessageError: the peer has violated the protocol.
    """
    assert client.tls is not None, "the secrets need TLS"
    own = create_offer(trusted_network)
    with client.open_socket() as sock:
        sock.settimeout(HANDSHAKE_S_MAX)
        tls = client.tls.wrap_socket(sock, server_hostname=client.server_name)
    with tls:
        request = f"GET {BULK_PATH} HTTP/1.1\r\nhost: {client.host_header}\r\n"
        tls.sendall(request.encode() + own.encode())
        head, _, rest = _read_response(tls).partition(b"\r\n\r\n")
        if not head.startswith(_SWITCHING):
            return None
        lines = (line.partition(b": ") for line in head.split(b"\r\n")[1:])
        other = decode_offer((name, value) for name, _, value in lines)
        try:
            if rest or tls.recv(1):
                raise MalformedMessageError("the node did not end the TLS session")
            tls.unwrap()
            _await_ready(tls)
        except OSError as error:
            # A firewall may permit only TLS. If the peer is down instead, the next dial fails.
            _logger.warning(
                "cannot switch to a bulk connection with %s: %s. Trying the slower TLS link "
                "instead. If this repeats, check for a firewall that inspects TLS on that port",
                client.host_header,
                error,
            )
            return None
        return Upgraded(socket.socket(fileno=tls.detach()), own, other)


def _await_ready(sock: socket.socket) -> None:
    if sock.recv(len(READY)) != READY:
        raise ConnectionResetError("the node closed the connection")


def _read_response(tls: ssl.SSLSocket) -> bytes:
    response = b""
    while b"\r\n\r\n" not in response:
        if len(response) >= _RESPONSE_SIZE_BYTES_MAX:
            raise MalformedMessageError("the response headers are too large")
        if not (data := tls.recv(_RESPONSE_SIZE_BYTES_MAX)):
            raise ConnectionResetError("the node closed the connection")
        response += data
    return response
