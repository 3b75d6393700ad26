"""Implements the `MemberTransport` port with TLS over TCP.

Certificates authenticate both nodes (`rucket.net.cluster.member_identity`), and the nodes then
exchange hellos (`rucket.net.cluster.member_handshake`). `rucket.net.sockets.framed_connection`
defines the message framing.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections import defaultdict
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any, Final, override

from rucket.model.encoding.bind_address import NOWHERE
from rucket.net.cluster.member_handshake import (
    MEMBER_FEATURE_LEVEL,
    UnknownHelloError,
    exchange_hellos,
)
from rucket.net.cluster.member_identity import peer_name, server_name
from rucket.net.cluster.refused_connections import (
    Refusal,
    RefusedConnections,
    explain_certificate_error,
)
from rucket.net.sockets.acceptor import (
    ACCEPT_BATCH_SIZE,
    Acceptor,
    detach_for_transport,
    has_disconnected,
    peek_first_bytes,
)
from rucket.net.sockets.client_transports import connect_socket, open_transport
from rucket.net.sockets.framed_connection import FramedConnection, FramingFault
from rucket.ports.member_transport import MemberTransport
from rucket.ports.transport import Connection, ConnectionLostError, Listener

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.net.cluster.member_identity import MemberIdentity
    from rucket.net.cluster.refused_connections import RefusalObserver

Address = tuple[str, int]
"""An IP address and a port."""

CONNECTIONS_PER_MEMBER_MAX: Final = 8
"""The maximum number of connections from one node. Above this limit, the oldest connection is
closed, because it is probably left over from a power failure.
"""

HANDSHAKES_MAX: Final = ACCEPT_BATCH_SIZE
"""The maximum number of concurrent handshakes. Above this limit, the oldest handshake is aborted.
Legitimate nodes complete their handshakes long before that happens.
"""

_BACKLOG: Final = 128
_TLS_HANDSHAKE: Final = b"\x16"
_BAD_CERTIFICATE_ALERT: Final = bytes([21, 3, 3, 0, 2, 2, 42])  # RFC 8446, sections 5.1 and 6
_FAULTS: Final = {
    FramingFault.OVERSIZE: Refusal.OVERSIZE_MESSAGE,
    FramingFault.TRUNCATED: Refusal.TRUNCATED_MESSAGE,
}

_logger = logging.getLogger(__name__)


class _RefusedError(Exception):
    """Raised to reject an incoming connection."""

    def __init__(self, refusal: Refusal, reason: str) -> None:
        super().__init__(reason)
        self.refusal = refusal


class MemberSockets(MemberTransport):
    """Connects this node to its peers.

    Args:
        addresses: the address of each node, by name. Connections from unlisted nodes are rejected.
        bind: the address on which this node listens.
        timeout_s: the handshake timeout, and the time for which a peer may leave data unread.
        feature_level: the feature level that this node announces.

    Attributes:
        feature_levels, newest_versions: the values from each peer's most recent hello.
    """

    def __init__(
        self,
        identity: MemberIdentity,
        addresses: Mapping[str, Address],
        bind: Address,
        observer: RefusalObserver,
        timeout_s: float = 10.0,
        feature_level: int = MEMBER_FEATURE_LEVEL,
    ) -> None:
        self.identity = identity
        self.addresses = addresses
        self.timeout_s = timeout_s
        self.refused = RefusedConnections(observer)
        self.feature_levels: dict[str, int] = {}
        self.newest_versions: dict[str, int] = {}
        self._feature_level = feature_level
        self._bind = bind

    @override
    async def connect(self, member: str) -> Connection:
        host, port = self.addresses[member]
        if (host, port) == (NOWHERE.host, NOWHERE.port):
            raise ConnectionLostError(f"can't connect to node {member}: its address is unknown")
        connection = FramedConnection()
        with ExitStack() as cleanup:
            cleanup.callback(connection.abort)
            try:
                async with asyncio.timeout(self.timeout_s):
                    await self._connect_tls(connection, member, (host, port))
                    self.set_options(_transport_info(connection, "socket"))
                    await self.handshake(connection, member)
            except (OSError, ConnectionLostError) as error:
                reason = self._explain(error)
                raise ConnectionLostError(
                    f"can't connect to node {member} at {host}, port {port}: {reason}"
                ) from error
            cleanup.pop_all()
        return connection

    async def _connect_tls(
        self, connection: FramedConnection, member: str, address: Address
    ) -> None:
        tls, name = self.identity.client, server_name(member)
        with await connect_socket(*address) as sock:
            try:
                await open_transport(lambda: connection, sock.dup(), tls, name, self.timeout_s)
            except ssl.SSLCertVerificationError:
                # The event loop discards OpenSSL's alert. Without an alert, the peer cannot
                # distinguish a rejected certificate from a timeout.
                with suppress(OSError):
                    sock.send(_BAD_CERTIFICATE_ALERT)
                raise

    async def handshake(self, connection: FramedConnection, member: str) -> None:
        """Exchanges hellos with a peer and records the peer's versions.

        Raises:
            UnknownHelloError, ConnectionLostError: see `exchange_hellos`.
        """
        hello = await exchange_hellos(connection, self._feature_level)
        self.feature_levels[member], self.newest_versions[member] = hello

    def _explain(self, error: Exception) -> str:
        if isinstance(error, TimeoutError):
            return f"no response within {self.timeout_s:g} s"
        if isinstance(error, ssl.SSLCertVerificationError):
            return explain_certificate_error(error)
        if isinstance(error, ConnectionLostError) and not isinstance(error, UnknownHelloError):
            return "the peer closed the connection: see its log for the reason"
        return str(error) or "the connection was closed during the handshake"

    @override
    async def listen(self, handler: Callable[[Connection, str], Awaitable[None]]) -> MemberListener:
        """See `MemberTransport.listen`.

        Raises:
            OSError: the address is not local, or the port is in use.
        """
        listener = socket.create_server(
            self._bind,
            family=socket.AF_INET6 if ":" in self._bind[0] else socket.AF_INET,
            backlog=_BACKLOG,
        )
        listener.settimeout(0)
        return MemberListener(self, handler, listener)

    def set_options(self, sock: socket.socket) -> None:
        """Disables Nagle's algorithm and sets a timeout for peers that stop reading."""
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(self.timeout_s * 1000))


class MemberListener(Listener):
    """Accepts and authenticates connections from peers, starting immediately.

    Args:
        handler: runs as a task for each connection.
        listener: a non-blocking listening socket, which is closed by `close`.
    """

    def __init__(
        self,
        sockets: MemberSockets,
        handler: Callable[[Connection, str], Awaitable[None]],
        listener: socket.socket,
    ) -> None:
        self._sockets = sockets
        self._handler = handler
        self._tasks: set[asyncio.Task[None]] = set()
        self._handshakes: dict[asyncio.Task[None], str] = {}
        self._connections: defaultdict[str, dict[FramedConnection, None]] = defaultdict(dict)
        self._is_closed = False
        self.port: int = listener.getsockname()[1]
        self._acceptor = Acceptor(listener, self._on_accept)

    @override
    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._acceptor.close()
            for task in self._handshakes:
                task.cancel()

    def _on_accept(self, client: socket.socket) -> None:
        task = asyncio.get_running_loop().create_task(self._serve(client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, client: socket.socket) -> None:
        try:
            host = client.getpeername()[0]
            self._sockets.set_options(client)
        except OSError as error:
            _logger.debug("a peer closed its connection to this node: %s", error)
            client.close()
            return
        if self._is_closed:
            client.close()
            return
        connection = FramedConnection()
        member = await self._authenticate(connection, client, host)
        if member:
            await self._handle(connection, member, host)
        if connection.fault is not None:
            self._refuse(_FAULTS[connection.fault], host, connection.fault)

    async def _authenticate(
        self, connection: FramedConnection, client: socket.socket, host: str
    ) -> str:
        """Runs the handshake and returns the peer's name.

        Returns an empty string if the peer is rejected.
        """
        task = asyncio.current_task()
        assert task is not None, "this coroutine must run in a task"
        if len(self._handshakes) >= HANDSHAKES_MAX:
            oldest = next(iter(self._handshakes))
            reason = f"{HANDSHAKES_MAX} handshakes are already in progress"
            self._refuse(Refusal.TOO_MANY, self._handshakes.pop(oldest), reason)
            oldest.cancel()
        self._handshakes[task] = host
        with ExitStack() as cleanup:
            cleanup.callback(client.close)
            cleanup.callback(connection.abort)
            try:
                async with asyncio.timeout(self._sockets.timeout_s):
                    member = await self._tls_handshake(connection, client)
                    await self._sockets.handshake(connection, member)
            except TimeoutError:
                reason = f"no TLS handshake within {self._sockets.timeout_s:g} s"
                self._refuse(Refusal.SILENT, host, reason)
            except _RefusedError as error:
                self._refuse(error.refusal, host, str(error))
            except UnknownHelloError as error:
                self._refuse(Refusal.UNKNOWN_VERSION, host, str(error))
            except (OSError, ConnectionLostError) as error:
                _logger.debug("the client at %s has closed the connection: %s", host, error)
            else:
                cleanup.pop_all()
                return member
            finally:
                self._handshakes.pop(task, None)
        return ""

    async def _tls_handshake(self, connection: FramedConnection, client: socket.socket) -> str:
        """Runs the TLS handshake and returns the peer's name.

        Raises:
            _RefusedError: the peer is not a node of this cluster.
        """
        first_byte = await peek_first_bytes(client, 1)
        if not first_byte:
            raise ConnectionLostError("the client sent no data")
        if first_byte != _TLS_HANDSHAKE:
            raise _RefusedError(
                Refusal.NO_TLS, "the client does not use TLS, so it is not a Rucket node"
            )
        if has_disconnected(client):  # It has not seen the certificate, so it has not rejected it.
            raise ConnectionLostError("the client did not wait for the handshake")
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: connection,
                detach_for_transport(client),
                ssl=self._sockets.identity.server,
                ssl_shutdown_timeout=self._sockets.timeout_s,
            )
            member = peer_name(_transport_info(connection, "ssl_object"))
        except ssl.SSLEOFError:
            raise
        except ssl.SSLError as error:  # A lost connection is no evidence of a wrong secret.
            reason = (
                f"the peer may have a different cluster.secret or peer key: see its log ({error})"
            )
            raise _RefusedError(Refusal.WRONG_SECRET, reason) from error
        if member not in self._sockets.addresses:
            reason = f"{member} isn't a node of this cluster: it has left, or never joined"
            raise _RefusedError(Refusal.UNKNOWN_MEMBER, reason)
        return member

    async def _handle(self, connection: FramedConnection, member: str, host: str) -> None:
        connections = self._connections[member]
        if len(connections) >= CONNECTIONS_PER_MEMBER_MAX:
            reason = (
                f"node {member} has more than {CONNECTIONS_PER_MEMBER_MAX} connections, so the "
                "oldest was closed"
            )
            self._refuse(Refusal.TOO_MANY, host, reason)
            oldest = next(iter(connections))
            del connections[oldest]
            oldest.abort()
        connections[connection] = None
        try:
            await self._handler(connection, member)
        except ConnectionLostError:
            pass
        finally:
            connections.pop(connection, None)
            connection.close()

    def _refuse(self, refusal: Refusal, host: str, reason: str) -> None:
        self._sockets.refused.report(refusal, host, reason)


def _transport_info(connection: FramedConnection, name: str) -> Any:
    """Returns a property of the connection's transport.

    Raises ConnectionResetError if the connection was closed before it was set up.
    """
    if connection.transport is None:
        raise ConnectionResetError("the peer closed the connection")
    return connection.transport.get_extra_info(name)
