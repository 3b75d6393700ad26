"""A request to another region times out only if it makes no progress."""

import socket
import threading
import time
from contextlib import contextmanager

import pytest

from rucket.net.clients import paced_client
from rucket.net.clients.outbound_proxy import DIRECT
from rucket.net.clients.paced_client import PacedHttpClient

KIB = 1024
TIMEOUT_S = 1.5


@contextmanager
def _slow_server(body_bytes, read_bytes_max):
    """Reads 400 KiB per second through a small window, and responds after `body_bytes`."""
    stopped = threading.Event()

    def serve(listener):
        with listener.accept()[0] as connection:
            while not connection.recv(KIB, socket.MSG_PEEK).count(b"\r\n\r\n"):
                pass
            connection.recv(connection.recv(KIB, socket.MSG_PEEK).index(b"\r\n\r\n") + 4)
            count = 0
            while count < read_bytes_max and (data := connection.recv(4 * KIB)):
                count += len(data)
                time.sleep(len(data) / (400 * KIB))
            if count == body_bytes:
                connection.sendall(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
            stopped.wait()

    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 * KIB)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        thread = threading.Thread(target=serve, args=(listener,))
        thread.start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        client = PacedHttpClient(url, TIMEOUT_S, proxies=DIRECT)
        try:
            yield client
        finally:
            stopped.set()
            client.close()
            thread.join()


def test_a_slow_request_may_take_longer_than_the_timeout():
    body = bytes(1024 * KIB)
    with _slow_server(len(body), len(body)) as client:
        assert client.exchange("PUT", "/", {}, body, KIB).status == 200


def test_a_request_that_stops_making_progress_times_out():
    body = bytes(1024 * KIB)
    with _slow_server(len(body), 40 * KIB) as client, pytest.raises(TimeoutError):
        client.exchange("PUT", "/", {}, body, KIB)


def test_a_kernel_without_measurements_gets_unpaced_writes(monkeypatch):
    monkeypatch.setattr(paced_client, "_state_of", lambda _: None)
    body = bytes(20 * KIB)
    with _slow_server(len(body), len(body)) as client:
        assert client.exchange("PUT", "/", {}, body, KIB).status == 200
