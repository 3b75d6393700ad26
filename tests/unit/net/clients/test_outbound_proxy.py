"""Outgoing requests through a proxy. A loopback address stands in for a metadata service."""

import json
import random
import socket
import ssl
from contextlib import closing, suppress
from pathlib import Path

import pytest
from pydantic import ValidationError

import rucket
from rucket.cli.login.cache import LoginOptions
from rucket.cli.login.flow import LoginFlow
from rucket.config.tables.endpoints import tls_for
from rucket.config.tables.outbound import OutboundSettings
from rucket.net.clients import http_client
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.outbound_proxy import DIRECT, Proxy
from tests.support.certificates import write_private_chain
from tests.support.tunnel_proxy import tunnel_proxy
from tests.unit.fakes import FakeClock

FORBIDDEN = "127.0.0.9"
ADDRESSES = {
    "127.0.0.1": ["127.0.0.1"],
    "hook.test": ["127.0.0.1"],
    "forbidden.test": [FORBIDDEN],
    "mixed.test": ["127.0.0.1", FORBIDDEN],
}


def _resolve(host, port, *_, **_options):
    if host not in ADDRESSES:
        raise socket.gaierror("unknown name")
    return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (each, port)) for each in ADDRESSES[host]]


@pytest.fixture
def proxy(tmp_path, monkeypatch):
    write_private_chain(tmp_path, "public.test")
    (tmp_path / "credentials").write_text("ada:pw\n")
    monkeypatch.setattr(socket, "getaddrinfo", _resolve)
    monkeypatch.setattr(http_client, "is_metadata_address", lambda host: host == FORBIDDEN)
    with tunnel_proxy(tmp_path) as server:
        OutboundSettings(
            proxy_url=server.url, proxy_credentials_file=tmp_path / "credentials"
        ).activate()
        yield server
    OutboundSettings().activate()


def _get(url, ca_file=None, headers=None, **options):
    with closing(HttpClient(url, 60, tls_for(url, ca_file, "ca_file"), **options)) as client:
        return client.send_request("GET", "/", headers or {}, response_size_bytes_max=99).body


def test_https_is_tunneled_by_name_and_only_the_proxy_sees_its_credentials(proxy, tmp_path):
    assert _get("https://public.test", tmp_path / "root.pem") == b"body"

    [(target, tunnel)], [request] = proxy.tunnels, proxy.requests
    assert (target, tunnel["proxy-authorization"]) == ("public.test:443", "Basic YWRhOnB3")
    assert tunnel["user-agent"] == request["user-agent"] == "rucket"
    assert "proxy-authorization" not in request


def test_no_request_is_sent_if_the_proxy_connects_to_another_server(proxy, tmp_path):
    with pytest.raises(ssl.SSLCertVerificationError):
        _get("https://other.test", tmp_path / "root.pem")
    assert not proxy.requests


def test_plain_http_is_tunneled_only_to_a_checked_address(proxy):
    assert _get(f"http://hook.test:{proxy.server_port}") == b"body"
    with pytest.raises(socket.gaierror):
        _get("http://public.test")

    assert [target for target, _ in proxy.tunnels] == [f"127.0.0.1:{proxy.server_port}"]
    assert proxy.requests[0]["host"] == f"hook.test:{proxy.server_port}"


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("host", ["forbidden.test", "mixed.test"])
def test_a_metadata_address_is_never_requested_from_the_proxy(proxy, scheme, host):
    with pytest.raises(OSError, match="metadata service"):
        _get(f"{scheme}://{host}:{proxy.server_port}")
    assert not proxy.tunnels


def test_the_proxy_cannot_be_a_metadata_address(proxy):
    with pytest.raises(OSError, match="metadata service"):
        _get("https://public.test", proxies={"https": Proxy("forbidden.test", proxy.server_port)})


def test_a_client_can_connect_directly_and_choose_its_user_agent(proxy):
    _get(f"http://hook.test:{proxy.server_port}", headers={"User-Agent": "own"}, proxies=DIRECT)

    assert not proxy.tunnels
    assert proxy.requests[0].get_all("user-agent") == ["own"]


@pytest.mark.parametrize(
    ("response", "reason"),
    [(b"HTTP/1.1 407 No\r\n\r\n", "status 407"), (b"SSH\n\n", "not HTTP"), (b"", "incomplete")],
)
def test_a_failing_proxy_is_named_and_not_bypassed(proxy, response, reason):
    proxy.response = response
    with pytest.raises(OSError, match=f"proxy 127.0.0.1.*{reason}"):
        _get(f"http://hook.test:{proxy.server_port}")
    assert not proxy.requests


def test_a_silent_proxy_times_out():
    ours, theirs = socket.socketpair()
    with ours, theirs, pytest.raises(TimeoutError):
        Proxy("proxy.test", 1).open_tunnel(ours, "public.test", 443, 0.01)


def test_only_a_successful_response_opens_a_tunnel():
    generator, accepted = random.Random(1), []
    pieces = [b"HTTP/1.1 200", b"HTTP/1.1 502", b" ", b"\r\n", b"\n", b"\xff", b"0"]
    for _ in range(500):
        response = b"".join(generator.choices(pieces, k=8))
        ours, theirs = socket.socketpair()
        with ours, theirs, suppress(OSError):
            theirs.sendall(response)
            theirs.shutdown(socket.SHUT_WR)
            Proxy("proxy.test", 1).open_tunnel(ours, "public.test", 443, 60)
            accepted.append(response)
    assert {response.split()[1] for response in accepted} == {b"200"}


def test_exceptions_match_whole_labels_and_networks():
    proxy = Proxy("proxy.test", 1, (".Corp.test", "10.0.0.0/8"))

    assert not any(map(proxy.applies_to, ["corp.test", "a.corp.test", "10.1.2.3", "::1"]))
    assert all(map(proxy.applies_to, ["notcorp.test", "corp.test.other.test", "192.0.2.1"]))


@pytest.mark.parametrize(
    "settings",
    [
        {"proxy_url": "https://proxy.test"},
        {"proxy_url": "http://ada:hunter2@proxy.test"},
        {"proxy_url": "http://proxy.test", "no_proxy": ["a.test,b.test"]},
        {"proxy_regions": True},
    ],
)
def test_unusable_settings_are_refused_without_showing_a_password(settings):
    with pytest.raises(ValidationError) as raised:
        OutboundSettings(**settings)
    assert "hunter2" not in str(raised.value)


def test_login_uses_the_proxy_in_the_environment(proxy, tmp_path, monkeypatch):
    OutboundSettings().activate()
    monkeypatch.setenv("https_proxy", f"ada:p%77@127.0.0.1:{proxy.server_port}")
    monkeypatch.setenv("no_proxy", "other.test")
    options = LoginOptions("https://public.test", ca_file=str(tmp_path / "root.pem"))
    proxy.body = json.dumps({"issuer": options.issuer}).encode()

    LoginFlow(options, FakeClock(), lambda _: None).revoke("token")

    assert proxy.tunnels[0][1]["proxy-authorization"] == "Basic YWRhOnB3"


@pytest.mark.usefixtures("proxy")
@pytest.mark.parametrize("anchor", ["root.pem", "intermediate.pem"])
@pytest.mark.parametrize("flags", [0, ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN])
def test_a_private_ca_works_with_the_defaults_of_every_python(tmp_path, monkeypatch, anchor, flags):
    def create_with_flags(cafile, cadata):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cafile, cadata=cadata)
        context.verify_flags |= flags
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_with_flags)

    assert _get("https://public.test", tmp_path / anchor) == b"body"


def test_only_one_module_uses_the_default_tls_context():
    sources = Path(rucket.__file__).parent.rglob("*.py")
    users = [each.name for each in sources if "create_default_context" in each.read_text()]
    assert users == ["client_tls.py"]
