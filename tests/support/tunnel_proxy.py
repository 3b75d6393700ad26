"""A proxy on loopback that serves its tunnels itself, so it never connects to anything."""

import socket
import ssl
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

_TLS_HANDSHAKE = b"\x16"


class _Handler(BaseHTTPRequestHandler):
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
        self.send_response(200)
        self.send_header("content-length", str(len(self.server.body)))
        self.end_headers()
        self.wfile.write(self.server.body)

    def log_message(self, *_):
        pass


@contextmanager
def tunnel_proxy(certificate_directory):
    """Runs the proxy. TLS inside a tunnel uses `cert.pem` and `key.pem` from the directory."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.tunnels, server.requests = [], []
        server.response, server.body = b"HTTP/1.1 200 Connection established\r\n\r\n", b"body"
        server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.tls.load_cert_chain(
            certificate_directory / "cert.pem", certificate_directory / "key.pem"
        )
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
