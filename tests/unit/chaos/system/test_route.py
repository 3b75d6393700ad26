"""Behind the fault proxy, clients still use the server's own name."""

from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest

from chaos.clients.workload import connect
from chaos.system import route as route_module
from chaos.system.route import fault_proxy
from chaos.system.stage import Stage
from rucket_platform.targets.target import Account, Target
from tests.support.certificates import write_private_chain
from tests.support.stub_server import StubHandler, StubServer, server_tls
from tests.support.tunnel_proxy import tunnel_proxy


class EchoHost(StubHandler):
    def do_GET(self):
        self.respond(200, self.headers["host"].encode())


@pytest.fixture(autouse=True)
def upstreams(monkeypatch):
    """Replaces Toxiproxy, which needs Go, with a direct connection to its upstream."""
    found = []

    @contextmanager
    def proxy_to(_, host, port):
        found.append(port)
        yield SimpleNamespace(endpoint=f"http://{host.replace('localhost', '127.0.0.1')}:{port}")

    monkeypatch.setattr(route_module, "proxy_to", proxy_to)
    return found


def read(url, directory):
    authority = (directory / "root.pem").read_text()
    target = Target("store", (url,), "us-east-1", (Account("a", "b", "c"),), authority=authority)
    with fault_proxy(target.connection(), None) as (proxy, route):
        (endpoint,) = Stage(target, (proxy,), route=route).client_endpoints
        assert proxy.endpoint.removeprefix("http://") in (route.proxy or endpoint)
        with closing(connect(target.connection(), endpoint, route)) as client:
            return client.get_object(Bucket="bucket", Key="key")["Body"].read().decode()


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_the_certificate_and_the_host_header_need_only_the_servers_name(tmp_path, scheme):
    write_private_chain(tmp_path, "localhost")
    with StubServer(EchoHost, tls=server_tls(tmp_path if scheme == "https" else None)) as server:
        host = f"localhost:{server.server_port}"

        assert read(f"{scheme}://{host}", tmp_path) == host


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_faults_are_injected_in_front_of_a_companys_proxy(tmp_path, monkeypatch, upstreams, scheme):
    write_private_chain(tmp_path, "store.test")
    with tunnel_proxy(tmp_path) as proxy:
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv(f"{scheme}_proxy", f"ada:pw@127.0.0.1:{proxy.server_port}")

        assert read(f"{scheme}://store.test", tmp_path) == "body"

    (headers,) = [headers for _, headers in proxy.tunnels] or proxy.requests
    assert headers["proxy-authorization"] == "Basic YWRhOnB3"
    assert upstreams == [proxy.server_port]
