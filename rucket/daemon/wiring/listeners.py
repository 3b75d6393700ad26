"""Setup shared by a gateway's HTTP servers for clients, nodes and regions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.net.http.limits import HttpLimits
from rucket.net.http.upgradable_connection import UpgradableServer
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.system import SystemClock
from rucket.service.data.upload_memory import UploadMemory
from rucket.wire.s3.malformed_requests import render_malformed_request

if TYPE_CHECKING:
    import socket
    import ssl

    from rucket.config.settings import Settings
    from rucket.model.encoding.bind_address import BindAddress
    from rucket.net.http.request_head import MalformedRequestError
    from rucket.net.http.server import HttpServer
    from rucket.ports.asgi import Application, HeaderPairs

_BODY_MEMORY_BYTES_MAX: Final = 64 * 1024 * 1024
_HEADER_SIZE_BYTES_MAX: Final = 8 * 1024


def malformed_request_response(error: MalformedRequestError) -> tuple[HeaderPairs, bytes]:
    """Builds the response to a request with malformed headers."""
    return render_malformed_request(error.status, error.reason)


async def serve_nodes(
    settings: Settings,
    application: Application,
    address: BindAddress,
    tls: ssl.SSLContext,
    *,
    idle_s: float,
    send_timeout_s: float,
    listener: socket.socket | None = None,
) -> HttpServer:
    """Starts serving requests from other nodes or regions. All gateway processes share the port.

    Args:
        tls: a server context that requires a client certificate.
        idle_s: the idle timeout of a connection.
        listener: a socket that is already bound to `address`.
    """
    limits = HttpLimits(
        connection_count_max=settings.server.max_connections,
        head_size_bytes_max=_HEADER_SIZE_BYTES_MAX,
        head_timeout_s=idle_s,
        send_timeout_s=send_timeout_s,
    )
    memory = UploadMemory(_BODY_MEMORY_BYTES_MAX)
    server = UpgradableServer(
        application, malformed_request_response, limits, SystemClock(), memory
    )
    server.is_idle = ACTIVITY.is_quiet  # The connections of other nodes stay open.
    if listener is None:
        await server.listen(address.host, address.port, tls)
    else:
        server.listen_on(listener, tls)
    return server
