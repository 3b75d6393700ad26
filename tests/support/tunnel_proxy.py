"""A proxy on loopback that serves its tunnels itself, so it never connects to anything."""

import socket
from contextlib import contextmanager, suppress

from tests.support.stub_server import StubHandler, StubServer, server_tls

_TLS_HANDSHAKE = b"\x16"


class _Handler(StubHandler):
    def do_CONNECT(self):
        self.server.tunnels.append((self.path, self.headers))
        with suppress(OSError):
            self.wfile.write(self.server.response)
            if not self.server.response.startswith(b"HTTP/1.1 200"):
                return
            tunnel = self.connection.dup()
            if tunnel.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE:
                tunnel = self.server.tls.wrap_socket(tunnel, server_side=True)
            with tunnel:
                _Handler(tunnel, self.client_address, self.server)

    def do_GET(self):
        self.server.requests.append(self.headers)
        self.server.targets.append(self.path)
        self.respond(200, self.server.body)


@contextmanager
def tunnel_proxy(certificate_directory):
    """Runs the proxy. TLS inside a tunnel uses `cert.pem` and `key.pem` from the directory."""
    with StubServer(_Handler) as server:
        server.tunnels, server.requests, server.targets = [], [], []
        server.response, server.body = b"HTTP/1.1 200 Connection established\r\n\r\n", b"body"
        server.tls = server_tls(certificate_directory)
        yield server
