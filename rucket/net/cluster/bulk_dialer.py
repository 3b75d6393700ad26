"""Opens bulk connections (`rucket.model.messages.bulk_handshake`)."""

from __future__ import annotations

import logging
import socket
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, cast, override

from rucket.model.messages.bulk_handshake import BULK_PATH, READY, BulkOffer, decode_offer
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.bulk_connection import BulkConnection, create_offer
from rucket.net.cluster.link_dialer import TlsDialer
from rucket.net.cluster.link_upgrade import (
    HANDSHAKE_S_MAX,
    RESPONSE_SIZE_BYTES_MAX,
    UpgradeResponse,
    encode_request,
    parse_response,
)

if TYPE_CHECKING:
    import ssl

    from rucket.net.clients.http_client import HttpClient
    from rucket.net.cluster.link_loops import LinkLoop, MainLoop
    from rucket.ports.duplex import BulkHandler, DuplexHandler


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
    async def _connect(self, handler: DuplexHandler) -> None:
        upgraded = await self._open(partial(upgrade, self._client, self._trusted_network), _close)
        if upgraded is None:
            await super()._connect(handler)
        else:
            BulkConnection(*upgraded, cast("BulkHandler", handler), is_client=True).start()


def _close(upgraded: Upgraded | None) -> None:
    if upgraded is not None:
        upgraded.sock.close()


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
        tls.sendall(encode_request(BULK_PATH, client.host_header, own.encode()))
        response = _read_response(tls)
        if not response.is_accepted:
            return None
        other = decode_offer(response.headers)
        try:
            if response.rest or tls.recv(1):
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


def _read_response(tls: ssl.SSLSocket) -> UpgradeResponse:
    received = b""
    while (response := parse_response(received)) is None:
        if not (data := tls.recv(RESPONSE_SIZE_BYTES_MAX)):
            raise ConnectionResetError("the node closed the connection")
        received += data
    return response
