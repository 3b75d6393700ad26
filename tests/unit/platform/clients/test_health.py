"""Whether a node is ready, as the front and `up` ask it."""

import ssl
from http.server import ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from rucket_platform.clients.health import Health, is_live, probe
from tests.support.certificates import write_certificate
from tests.unit.platform.substrates.stand_in_server import Health as Answer


def test_a_node_whose_certificate_names_another_host_is_ready(tmp_path: Path) -> None:
    """It names what clients call the service, not the address at which each node is asked."""
    write_certificate(tmp_path, "10.9.9.9")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    with ThreadingHTTPServer(("127.0.0.1", 0), Answer) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever).start()
        endpoint = f"https://127.0.0.1:{server.server_port}"

        found = probe(endpoint, timeout_s=5), is_live(endpoint, timeout_s=5)
        server.shutdown()

    assert found == (Health.READY, True)
