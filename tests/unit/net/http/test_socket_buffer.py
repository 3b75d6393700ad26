"""The bound on a connection's receive buffer."""

import socket

from rucket.net.http.socket_buffer import BOUNDED_BYTES, BoundedBuffer, excess_bytes


def size_of(sock):
    return sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)


def test_a_bounded_buffer_does_not_grow_and_regains_its_size():
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as server,
    ):
        usual_bytes, buffer = size_of(server), BoundedBuffer(server)
        client.settimeout(30)
        for _ in range(100):
            unread_bytes = client.send(bytes(1024 * 1024))
            while unread_bytes:
                unread_bytes -= len(server.recv(unread_bytes))
        assert size_of(server) <= BOUNDED_BYTES
        assert excess_bytes(server) == 0

        buffer.restore()

        assert size_of(server) == usual_bytes
