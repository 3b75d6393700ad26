import socket
import ssl
import threading
from contextlib import suppress

import pytest

from rucket_platform.clients.connection import Connection
from rucket_platform.verify.certificate_checks import check_certificate
from rucket_platform.verify.results import Status
from tests.support.certificates import write_certificate


@pytest.mark.parametrize(
    ("address", "is_trusted", "days", "status", "text"),
    [
        ("127.0.0.1", True, 0, Status.PASSED, "is trusted"),
        ("127.0.0.1", True, 21, Status.FAILED, "in less than 21 days"),
        ("127.0.0.2", True, 0, Status.FAILED, "mismatch"),
        ("127.0.0.1", False, 0, Status.FAILED, "--ca-bundle"),
    ],
)
def test_the_served_certificate_must_be_valid(tmp_path, address, is_trusted, days, status, text):
    write_certificate(tmp_path, address)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    authority = (tmp_path / "cert.pem").read_text() if is_trusted else None

    def serve():
        with suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as peer:
            peer.recv(1)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = threading.Thread(target=serve, daemon=True)
        server.start()
        url = f"https://127.0.0.1:{listener.getsockname()[1]}"
        evidence = check_certificate(Connection(url, "", "", "", authority=authority), days)
        server.join()

    assert evidence.status is status
    assert text in evidence.text
