"""Every client command treats the proxy variables as boto3 does.

The proxy on loopback responds itself. No other name resolves, so no request can bypass it.
"""

import os
import socket
import subprocess
import sys
from contextlib import ExitStack, closing
from urllib.parse import urlsplit
from urllib.request import getproxies

import httpx
import pytest
from botocore.utils import get_environ_proxies

from rucket.cli.admin import client as client_module
from rucket.cli.imports.connections import SourceEndpoint, SourceOptions
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.outbound_proxy import parse_proxy_variables, select_proxy
from rucket.runtime.system import SystemClock
from rucket.wire.sigv4.signer import SigningCredentials
from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.health import Health, probe
from rucket_platform.clients.outbound_proxy import proxy_for
from rucket_platform.clients.s3 import s3_client
from rucket_platform.proxy.background import running_proxy
from rucket_platform.proxy.upstream import UpstreamSettings
from rucket_platform.targets.target import Account, Target
from rucket_platform.verify.certificate_checks import check_certificate
from rucket_platform.verify.results import Status
from tests.support.certificates import write_private_chain
from tests.support.tunnel_proxy import tunnel_proxy

_LOAD_REQUEST = """
from gevent import monkey
monkey.patch_all()
import sys
from loadtests.generator.transport import Transport
transport = Transport(sys.argv[1], sys.argv[2], 60, print)
assert transport._proxy is not None
assert transport.exchange(b"GET /b/k HTTP/1.1\\r\\nhost: store.test\\r\\n\\r\\n").status == 200
"""


@pytest.fixture(autouse=True)
def _isolate(monkeypatch):
    resolve = socket.getaddrinfo

    def resolve_loopback(host, *arguments, **options):
        if host != "127.0.0.1":
            raise socket.gaierror("unknown name")
        return resolve(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_loopback)
    for name in [each for each in os.environ if each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@pytest.fixture(params=["http", "https"])
def proxy(request, tmp_path, monkeypatch):
    """Checks afterwards that the store was reached in the way that Squid allows by default."""
    write_private_chain(tmp_path, "store.test")
    with tunnel_proxy(tmp_path) as server:
        server.body, server.ca_file = b"{}", tmp_path / "root.pem"
        server.store = f"{request.param}://store.test"
        monkeypatch.setenv(f"{request.param}_proxy", f"ada:p%77@127.0.0.1:{server.server_port}")
        yield server
    if request.param == "http":
        assert not server.tunnels
        assert all(each.startswith("http://store.test/") for each in server.targets)
        received = server.requests
    else:
        assert {target for target, _ in server.tunnels} == {"store.test:443"}
        assert not any("proxy-authorization" in each for each in server.requests)
        received = [headers for _, headers in server.tunnels]
    assert {each["proxy-authorization"] for each in received} == {"Basic YWRhOnB3"}


def _connection(proxy):
    account, authority = Account("main", "key", "secret"), proxy.ca_file.read_text()
    return Target(
        "store", (proxy.store,), "us-east-1", (account,), authority=authority
    ).connection()


@pytest.mark.parametrize(
    "no_proxy",
    [
        "",
        "*",
        "store.test",
        ".test",
        "TEST",
        "ore.test",
        "store.test:9000",
        "store.test:90",
        "a, test",
    ],
)
@pytest.mark.parametrize("variable", ["http_proxy", "HTTP_PROXY", "https_proxy", "all_proxy"])
def test_both_programs_choose_the_same_route_as_boto3(monkeypatch, variable, no_proxy):
    monkeypatch.setenv(variable, "http://proxy.test:3128")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    for url in ("http://store.test:9000", "https://store.test", "https://a.store.test:9000"):
        parts, proxies = urlsplit(url), parse_proxy_variables(getproxies())
        expected = get_environ_proxies(url).get(parts.scheme)

        assert proxy_for(url) == expected
        chosen = select_proxy(proxies, parts.scheme, parts.hostname, parts.port or 443)
        assert (chosen is None) == (expected is None)


@pytest.mark.parametrize("host", ["localhost", "127.0.0.2", "[::1]", "10.1.2.3"])
def test_loopback_and_listed_networks_are_reached_directly(monkeypatch, host):
    monkeypatch.setenv("http_proxy", "http://proxy.test:3128")
    monkeypatch.setenv("no_proxy", "10.0.0.0/8")

    assert proxy_for(f"http://{host}:9000") is None
    assert select_proxy(parse_proxy_variables(getproxies()), "http", host.strip("[]"), 9000) is None


def test_a_proxy_that_needs_tls_is_not_bypassed():
    proxies = parse_proxy_variables({"http": "https://proxy.test"})
    with pytest.raises(OSError, match="TLS to the proxy"):
        HttpClient("http://store.test", 1, proxies=proxies).connect()


async def test_the_import(proxy, monkeypatch):
    monkeypatch.setenv("RUCKET_SOURCE_ACCESS_KEY", "key")
    monkeypatch.setenv("RUCKET_SOURCE_SECRET_KEY", "secret")
    ca_file = proxy.ca_file if proxy.store.startswith("https") else None
    source = SourceEndpoint(proxy.store, SourceOptions(retry_seconds=0, source_ca=ca_file))
    with ExitStack() as stack:
        assert (await source.open(stack).call("GET", "bucket/key", {})).body == b"{}"


def test_the_admin_command(proxy):
    key, tls = SigningCredentials("key", "secret"), create_client_context(proxy.ca_file)
    client = client_module.AdminClient(urlsplit(proxy.store), key, SystemClock(), tls)

    assert client.request("GET", "info") == {}


def test_the_clients_of_the_kits(proxy):
    connection = _connection(proxy)
    with closing(s3_client(connection, attempt_count_max=0)) as client:
        assert client.get_object(Bucket="bucket", Key="key")["Body"].read() == b"{}"
    assert AdminClient(connection).document("/_admin/v1/info") == {}
    assert probe(proxy.store, timeout_s=60, proxy=connection.proxy) is Health.READY
    assert check_certificate(connection, 0).status not in {Status.UNCHECKED, Status.FAILED}


def test_the_fault_proxy(proxy):
    with running_proxy(UpstreamSettings(proxy.store, proxy.ca_file.read_text())) as faults:
        for _ in range(2):
            assert httpx.get(f"{faults.endpoint}/b/k%2F?a=%2B", trust_env=False).content == b"{}"
    assert proxy.targets[0].endswith("/b/k%2F?a=%2B")


def test_the_load_generator(proxy):
    """It runs in another process, because gevent patches the standard library."""
    command = [sys.executable, "-c", _LOAD_REQUEST, proxy.store, proxy.ca_file.read_text()]
    subprocess.run(command, check=True, timeout=120)
