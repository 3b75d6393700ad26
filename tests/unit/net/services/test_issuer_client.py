"""Fetching an issuer's keys from a server on loopback, as the settings describe it."""

import asyncio
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from pydantic import ValidationError

from rucket.config.settings import AuthSettings
from rucket.config.tables.oidc import IssuerSettings
from rucket.model.errors import ConfigurationError
from rucket.ports.issuers import IssuerError
from tests.support.certificates import write_certificate
from tests.support.stub_server import StubHandler, StubServer, server_tls

DISCOVERY = "/.well-known/openid-configuration"
KEYS = b'{"keys": []}'


class Server(StubServer):
    def __init__(self, certificate: Path | None) -> None:
        super().__init__(Handler, tls=server_tls(certificate))
        self.discovery = {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
        self.requests: list[tuple[str, str | None]] = []
        self.stopped = threading.Event()


class Handler(StubHandler):
    server: Server

    def do_GET(self) -> None:
        self.server.requests.append((self.path, self.headers["authorization"]))
        if self.path == "/hang":
            self.server.stopped.wait()
            return
        if self.path == "/keys" and "application/jwk-set+json" not in self.headers["accept"]:
            self.send_error(406)  # as Kubernetes does
            return
        self.send_response(302 if self.path == "/redirect" else 200)
        self.send_header("location", "/keys")
        self.end_headers()
        bodies = {DISCOVERY: json.dumps(self.server.discovery).encode(), "/large": b" " * 2**20}
        with suppress(OSError):
            while self.path == "/trickle" and not self.server.stopped.wait(0.02):
                self.wfile.write(b" ")
            self.wfile.write(bodies.get(self.path, KEYS))


@pytest.fixture
def start() -> Iterator[Callable[..., Server]]:
    def start(certificate: Path | None = None) -> Server:
        server = stack.enter_context(Server(certificate))
        stack.callback(server.stopped.set)
        return server

    with ExitStack() as stack:
        yield start


def fetch(url: str, **settings: Any) -> bytes:
    issuer = IssuerSettings(url=url, audiences=("rucket",), **{"timeout_s": 60} | settings)
    return asyncio.run(issuer.to_issuer().keys.fetch_key_set())


def test_a_private_ca_verifies_the_issuer(start: Callable[..., Server], tmp_path: Path) -> None:
    write_certificate(tmp_path, "127.0.0.1")
    server = start(tmp_path)

    assert fetch(server.url, ca_file=tmp_path / "cert.pem") == KEYS
    with pytest.raises(IssuerError, match="CERTIFICATE_VERIFY_FAILED"):
        fetch(server.url)
    with pytest.raises(ConfigurationError, match="ca_file"):
        fetch(server.url, ca_file=tmp_path / "missing.pem")
    server.discovery["jwks_uri"] = f"{start().url}/keys"
    with pytest.raises(IssuerError, match="not an https URL"):
        fetch(server.url, ca_file=tmp_path / "cert.pem")


def test_the_bearer_token_goes_only_to_servers_in_the_settings(
    start: Callable[..., Server], tmp_path: Path
) -> None:
    issuer, other, file = start(), start(), tmp_path / "token"
    issuer.discovery["jwks_uri"] = f"{other.url}/keys"
    with pytest.raises(IssuerError, match="token_file"):
        fetch(issuer.url, token_file=file)
    file.write_text("abc\n")

    fetch(issuer.url, token_file=file)
    fetch(issuer.url, token_file=file, jwks_url=f"{other.url}/named")

    assert issuer.requests == [(DISCOVERY, "Bearer abc")]
    assert other.requests == [("/keys", None), ("/named", "Bearer abc")]


def test_the_discovery_document_must_describe_the_issuer(start: Callable[..., Server]) -> None:
    server = start()
    server.discovery["issuer"] += "/"

    with pytest.raises(IssuerError, match="must match exactly"):
        fetch(server.url)


@pytest.mark.parametrize(
    ("path", "timeout_s", "reason"),
    [
        ("/hang", 0.2, "did not respond within"),
        ("/trickle", 0.2, "did not respond within"),
        ("/large", 60, "exceeds"),
        ("/redirect", 60, "status 302"),
    ],
)
def test_a_misbehaving_issuer_is_cut_off(
    start: Callable[..., Server], path: str, timeout_s: float, reason: str
) -> None:
    server = start()

    with pytest.raises(IssuerError, match=reason):
        fetch(server.url, jwks_url=server.url + path, timeout_s=timeout_s)


@pytest.mark.parametrize(
    "changes",
    [
        [{"url": "http://login.example.com"}],
        [{"url": "https://user@login.example.com"}],
        [{"url": "login.example.com"}],
        [{"jwks_url": "http://login.example.com/keys"}],
        [{"audiences": []}],
        [{}, {}],
    ],
)
def test_unsafe_issuer_settings_are_refused(changes: list[dict[str, Any]]) -> None:
    usual = {"url": "https://login.example.com", "audiences": ["rucket"]}
    AuthSettings.model_validate({"issuers": [usual]})

    with pytest.raises(ValidationError):
        AuthSettings.model_validate({"issuers": [usual | change for change in changes]})
