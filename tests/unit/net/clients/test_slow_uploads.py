"""A request body times out only if the upload makes no progress."""

import socket
import threading
import time
from contextlib import closing

import pytest

from rucket.net.clients.http_client import Connection

TIMEOUT_S = 1.0
CHUNK = bytes(1024 * 1024)


@pytest.fixture
def connected():
    near, far = socket.socketpair()
    near.settimeout(TIMEOUT_S)
    connection = Connection("unused")
    connection.sock = near
    with closing(connection), far:
        yield connection, far


def test_an_upload_may_take_longer_than_the_timeout(connected):
    connection, far = connected
    received = []

    def read_slowly():
        while data := far.recv(len(CHUNK), socket.MSG_WAITALL):
            received.append(len(data))
            time.sleep(TIMEOUT_S / 20)

    reader = threading.Thread(target=read_slowly)
    reader.start()
    try:
        connection.send(CHUNK * 25)
    finally:
        connection.close()
        reader.join()

    assert sum(received) == 25 * len(CHUNK)


def test_a_stalled_upload_times_out(connected):
    connection, _ = connected
    connection.sock.settimeout(0.05)

    with pytest.raises(TimeoutError):
        connection.send(CHUNK * 25)
