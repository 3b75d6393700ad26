"""Whether a node is ready, as the front and `up` ask it."""

from pathlib import Path

from rucket_platform.clients.health import Health, is_live, probe
from tests.support.certificates import write_certificate
from tests.support.stub_server import StubServer, server_tls
from tests.unit.platform.substrates.stand_in_server import Health as Answer


def test_a_node_whose_certificate_names_another_host_is_ready(tmp_path: Path) -> None:
    """It names what clients call the service, not the address at which each node is asked."""
    write_certificate(tmp_path, "10.9.9.9")
    with StubServer(Answer, tls=server_tls(tmp_path)) as server:
        endpoint = server.url

        found = probe(endpoint, timeout_s=5), is_live(endpoint, timeout_s=5)

    assert found == (Health.READY, True)
