"""An HTTP server on loopback whose responses are scripted by a test.

Example:
    class Unavailable(StubHandler):
        def do_GET(self):
            self.respond(503, b"try again")

    with StubServer(Unavailable) as server:
        httpx.get(server.url)
"""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

_SHUTDOWN_POLL_S = 0.01


class StubHandler(BaseHTTPRequestHandler):
    """Subclasses define `do_GET` and similar methods."""

    def read_body(self):
        return self.rfile.read(int(self.headers.get("content-length", 0)))

    def respond(self, status, body=b"", headers=None):
        self.send_response(status)
        for name, value in {"content-length": str(len(body)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if body and self.command != "HEAD":
            self.wfile.write(body)

    def respond_json(self, status, document):
        self.respond(status, json.dumps(document).encode(), {"content-type": "application/json"})

    def log_message(self, *_):
        """Keeps the access log out of the test's output."""


class StubServer(ThreadingHTTPServer):
    """Serves requests in background threads for the duration of a `with` block."""

    def __init__(self, handler, *, port=0, tls=None):
        super().__init__(("127.0.0.1", port), handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'http' if tls is None else 'https'}://127.0.0.1:{self.server_port}"
        self._thread = threading.Thread(
            target=self.serve_forever, args=(_SHUTDOWN_POLL_S,), daemon=True
        )

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        """Refuses new connections from now on. A test may call this before its block ends."""
        self.shutdown()
        self._thread.join()
        self.server_close()


def server_tls(directory):
    """Returns a TLS context for `cert.pem` and `key.pem`, or None if there is no directory."""
    if directory is None:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "cert.pem", directory / "key.pem")
    return context
