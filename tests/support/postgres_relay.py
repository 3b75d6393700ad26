"""A relay for unencrypted PostgreSQL connections that can lose the responses to commits."""

import re
import select
import socket
import socketserver
import threading
from contextlib import contextmanager, suppress

from rucket.database.postgres.statements import APPEND, COUNTING_APPEND

_APPENDS = b"|".join(map(re.escape, (APPEND, COUNTING_APPEND)))
_PREPARATION = re.compile(rb"(rucket_\d+\0)(?:%s)" % _APPENDS)
_COMMITTED = b"SELECT 1\0Z\0\0\0\5I"
"""The end of the response to an append that has passed the fence and has been committed."""


class _Connection(socketserver.BaseRequestHandler):
    def handle(self):
        relay, client = self.server, self.request
        with suppress(OSError), socket.create_connection(("127.0.0.1", relay.target)) as server:
            for each in (client, server):
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            name, is_appending = None, False
            while True:
                sender = select.select([client, server], [], [])[0][0]
                if not (data := sender.recv(1 << 20)):
                    return
                if sender is client:
                    if found := _PREPARATION.search(data):
                        name = found[1]
                    is_appending |= name is not None and name in data
                elif is_appending and data.endswith(_COMMITTED) and relay.losses_left:
                    relay.losses_left -= 1
                    return
                else:
                    is_appending = False
                (server if sender is client else client).sendall(data)


@contextmanager
def postgres_relay(target):
    """Relays connections to a port. Set `losses_left` to lose the next responses to commits."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), _Connection) as relay:
        relay.socket.listen(100)
        relay.daemon_threads, relay.target, relay.losses_left = True, target, 0
        threading.Thread(target=relay.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield relay
        finally:
            relay.shutdown()
