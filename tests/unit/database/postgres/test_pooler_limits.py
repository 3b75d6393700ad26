"""A client limit of PgBouncer counts as a full server. The messages are from its `src/client.c`."""

import socketserver
import struct
import threading
from contextlib import closing

import pytest

from rucket.database.postgres.pool import Pool
from rucket.ports.database import DatabaseUnavailableError
from rucket.runtime.system import SystemClock


@pytest.mark.parametrize(
    "message",
    [
        b"no more connections allowed (max_client_conn)",
        b"client connections exceeded (max_db_client_connections)",
        b"client connections exceeded (max_user_client_connections)",
    ],
)
def test_a_client_limit_is_reported_as_a_lack_of_connections(message):
    class Refusal(socketserver.StreamRequestHandler):
        def handle(self):
            (size_bytes,) = struct.unpack(">i", self.rfile.read(4))
            self.rfile.read(size_bytes - 4)
            fields = b"SFATAL\0C08P01\0M%b\0\0" % message
            self.wfile.write(b"E" + struct.pack(">i", len(fields) + 4) + fields)

    with socketserver.TCPServer(("127.0.0.1", 0), Refusal) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        port = server.server_address[1]
        url = f"postgresql://user@127.0.0.1:{port}/store?sslmode=disable&gssencmode=disable"
        try:
            with (
                closing(Pool(url, lambda: "password", SystemClock(), 1, 4)) as pool,
                pytest.raises(DatabaseUnavailableError, match="no free connection"),
                pool.connection(),
            ):
                pass
        finally:
            server.shutdown()
