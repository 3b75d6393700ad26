"""A new certificate goes to one node on a host after another, while each is well with it."""

import json
import os
import pwd
import socket
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

import pytest

from rucket.daemon.tls_certificate import ReloadingCertificate
from rucket_platform.errors import SubstrateError
from rucket_platform.hosts.agent import (
    certificates,
    layout,
    system,
)
from rucket_platform.hosts.agent.messages import Refused
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.provider.hosts.host_node import host_plan
from rucket_platform.provider.regions.certificate_authority import Identity, create_ca, issue
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.platform.hosts.fake_hosts import ssh
from tests.unit.platform.provider.hosts.local_agents import KNOWN, node

OWNER: Final = {"stack": "test", "region": "eu", "node": "eu-1"}
AUTHORITY: Final = create_ca("test")
OLD, NEW = (issue(AUTHORITY, ["127.0.0.1"]) for _ in range(2))


class Health(StubHandler):
    """Answers whether the server is ready."""

    def do_GET(self) -> None:
        assert isinstance(self.server, Server)
        self.respond(HTTPStatus.OK if self.server.is_ready else HTTPStatus.BAD_GATEWAY)


class Server(StubServer):
    """Reads its certificate as a node does, unless it is told to take a new one badly."""

    def __init__(self, directory: Path) -> None:
        super().__init__(Health)
        self.files = (directory / "certificate.pem", directory / "key.pem")
        self.is_ready = True
        self.reads_again = True
        self.bears_renewal = True
        self._certificate = ReloadingCertificate(*self.files)

    def get_request(self) -> tuple[socket.socket, Any]:
        if self.reads_again and self._certificate.reload():
            self.is_ready = self.bears_renewal
        connection, address = super().get_request()
        return self._certificate.context.wrap_socket(connection, server_side=True), address

    def handle_error(self, *_: Any) -> None:
        """A client may come for the certificate alone."""

    def has(self) -> Identity:
        return Identity(*(file.read_text() for file in self.files))


def certify(identity: Identity, **more: Any) -> dict[str, Any]:
    texts = {"certificate": identity.certificate, "key": identity.key}
    return certificates.install_certificate(
        {"owner": OWNER, **texts, "has_turn": True, "digest": "1", "timeout_s": 30, **more}
    )


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Server]:
    """A node that serves with the old certificate."""
    monkeypatch.setattr(layout, "SETTINGS", tmp_path)
    monkeypatch.setattr(layout, "LOOPBACK_DROP_IN", tmp_path / "hidden.conf")
    monkeypatch.setattr("rucket_platform.hosts.agent.server.HEALTH_TIMEOUT_S", 30.0)
    monkeypatch.setattr(system, "account", lambda: pwd.getpwuid(os.getuid()))
    monkeypatch.setattr(os, "chown", lambda *_: None)
    certify(OLD, has_turn=False)
    with Server(tmp_path / "tls") as made:
        settings = f'[server]\nbind = "127.0.0.1:{made.server_port}"\ntls_cert = "there"\n'
        (tmp_path / "rucket.toml").write_text(settings)
        (tmp_path / "node.json").write_text(json.dumps(OWNER))
        (tmp_path / "applied").write_text("1")
        yield made


def test_a_node_that_serves_gets_another_certificate_in_its_turn(server: Server) -> None:
    """The turn ends once clients are shown it; the one that it has takes no turn."""
    assert certify(OLD, has_turn=False) == {"needs_turn": False}
    assert certify(NEW, has_turn=False) == {"needs_turn": True}
    assert server.has() == OLD

    certify(NEW)

    assert ssl.get_server_certificate(("127.0.0.1", server.server_port)) == NEW.certificate


def test_a_node_that_is_not_ready_needs_no_turn(server: Server) -> None:
    """It has nothing to lose, and the certificate may be what it lacks."""
    server.is_ready = False

    assert certify(NEW, has_turn=False) == {"needs_turn": False}
    assert server.has() == NEW


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("reads_again", "did not serve the new certificate"),
        ("bears_renewal", "was not ready with the new"),
    ],
)
def test_a_node_that_is_not_well_gets_its_certificate_back(
    server: Server, fault: str, reason: str
) -> None:
    """And the reason is told."""
    setattr(server, fault, False)

    with pytest.raises(Refused, match=reason):
        certify(NEW, timeout_s=0)

    assert server.has() == OLD


def test_a_pair_that_can_not_be_used_does_not_stay(server: Server) -> None:
    """The server would go on with the one before, and fail at its next start."""
    with pytest.raises(Refused, match="can't be used on the host"):
        certify(Identity(NEW.certificate, OLD.key))

    assert server.has() == OLD


def test_a_node_that_restarts_next_is_judged_by_that(server: Server) -> None:
    """Where all have to restart together, one loses its quorum to the restart of the others."""
    server.bears_renewal = False

    certify(NEW, digest="2")

    assert server.has() == NEW


def test_no_other_node_gets_a_certificate_that_one_was_not_well_with(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The engine changes all of them at once."""
    turns = tmp_path / "turns"
    refuse = f"""echo turn >> {turns}; echo '{{"refused": "it is not well"}}'"""
    wait = """echo '{"needs_turn": true}'"""
    ssh(
        monkeypatch,
        tmp_path,
        f"""if tail -n 1 | grep -q '"has_turn": true'; then {refuse}; else {wait}; fi""",
    )
    names = ("eu-1", "eu-2", "eu-3")
    hosts = {name: {"name": name, "address": "127.0.0.1"} for name in names}
    more = {"bind": "0.0.0.0", "s3_region": "eu", "data_dir": "/", "start_timeout_s": 5}
    texts = {"certificate": NEW.certificate, "certificate_key": NEW.key}
    nodes = HostNodes()

    def ensure(name: str) -> str:
        inputs = {**KNOWN, **node(name), "node": name, "hosts": hosts, **more, **texts}
        with pytest.raises(SubstrateError) as raised:
            nodes.ensure(host_plan(inputs))
        return str(raised.value)

    with ThreadPoolExecutor(len(names)) as pool:
        reasons = list(pool.map(ensure, names))

    assert turns.read_text() == "turn\n"
    assert sum("it is not well" in reason for reason in reasons) == 1
    assert sum("was left unchanged" in reason for reason in reasons) == 2
