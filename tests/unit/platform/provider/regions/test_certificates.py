"""By what clients know the nodes of a deployment."""

import datetime as dt
import json
import os
import pwd
import ssl
from pathlib import Path
from typing import Any

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.hosts.agent import (
    certificates,
    layout,
    system,
)
from rucket_platform.hosts.agent.messages import Refused
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.regions import certificate_authority
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.stacks.status import certificates_due
from tests.support.certificates import write_certificate
from tests.unit.platform.resource_inputs import given

KIND = CertificatesKind()
REGION = {"name": "eu", "nodes": [{"name": "eu-1", "port": 9000, "metrics_port": 9001}]}


def inputs(**changes: Any) -> dict[str, Any]:
    """Two nodes, each with its own address."""
    names = {"eu/eu-1": ["10.0.0.1"], "eu/eu-2": ["eu-2.example.com"]}
    return {"stack": "test", "names": names, "more_names": [], "renewal": "not due", **changes}


def shake_hands(certificate: str, key: str, trusted: str, name: str, directory: Path) -> None:
    """Have a client that trusts an authority reach a server by `name`, in memory.

    Raises:
        SSLError: The client refuses the certificate.
    """
    (directory / "shown.pem").write_text(certificate + key)
    server_side = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_side.load_cert_chain(directory / "shown.pem")
    client_side = ssl.create_default_context(cadata=trusted)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_side.wrap_bio(to_client, to_server, server_hostname=name)
    server = server_side.wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server, client, server):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue


def test_clients_know_each_node_by_its_own_names(tmp_path: Path) -> None:
    """And on its own machine; another node's certificate is refused."""
    _, state = KIND.create(inputs(more_names=["s3.example.com"]))
    first = state["issued"]["eu/eu-1"]

    for name in ("10.0.0.1", "s3.example.com", "127.0.0.1", "localhost"):
        shake_hands(*first.values(), state["authority"], name, tmp_path)

    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(*first.values(), state["authority"], "eu-2.example.com", tmp_path)


def test_only_new_nodes_get_new_certificates() -> None:
    """The others keep theirs, and clients the authority."""
    _, before = KIND.create(inputs())
    names = {**before["names"], "eu/eu-2": ["10.0.0.2"], "eu/eu-3": ["10.0.0.3"]}

    after = KIND.update("test", before, inputs(names=names))

    assert KIND.diff(before, inputs()) == {}
    assert KIND.diff(before, inputs(names=names)) == {"names": Effect.UPDATE}
    assert after["authority"] == before["authority"]
    kept = [node for node, one in after["issued"].items() if one == before["issued"].get(node)]
    assert kept == ["eu/eu-1"]


def test_certificates_are_renewed_before_they_expire(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Clients that know the old authority accept what the renewed one issues."""
    soon = dt.timedelta(minutes=10)
    with monkeypatch.context() as patched:
        patched.setattr(certificate_authority, "_CERTIFICATE_LIFETIME", soon)
        patched.setattr(certificate_authority, "_CA_LIFETIME", soon)
        _, old = KIND.create(inputs())

    found = KIND.read("test", old, inputs())
    assert found is not None
    new = KIND.update("test", found.state, inputs())
    again = KIND.read("test", new, inputs())

    exported = {"4dabf18193072939515e22adb298388d": "1b", "plaintext": json.dumps(old["issued"])}
    resource = {"type": KIND.token, "outputs": {**old, "issued": exported}}
    assert certificates_due([resource])
    assert not certificates_due([{**resource, "outputs": new}])
    assert KIND.diff(found.state, inputs()) == {"renewal": Effect.UPDATE}
    assert KIND.preview(found.state, inputs())["issued"] == UNKNOWN
    assert again is not None
    assert KIND.diff(again.state, inputs()) == {}
    assert new["authority"] != old["authority"]
    for trusted in (old["authority"], new["authority"]):
        shake_hands(*new["issued"]["eu/eu-1"].values(), trusted, "10.0.0.1", tmp_path)


def test_a_given_certificate_is_shown_by_all_nodes(tmp_path: Path) -> None:
    """One that clients would refuse is refused before any node changes."""
    write_certificate(tmp_path, "127.0.0.1")
    texts = {name: (tmp_path / f"{name}.pem").read_text() for name in ("cert", "key")}
    given_one = {"given_certificate": texts["cert"], "given_key": texts["key"]}
    fit = inputs(names={"eu/eu-1": ["127.0.0.1"]}, **given_one)

    _, state = KIND.create(fit)

    assert KIND.check(fit) == {}
    assert state["issued"]["eu/eu-1"]["certificate"] == texts["cert"]
    assert state["authority"] is None
    # What is None, the engine doesn't give back.
    kept = {key: value for key, value in state.items() if value is not None}
    found = KIND.read("test", kept, fit)
    assert found is not None
    assert KIND.diff(found.state, fit) == {}
    wrong = KIND.check(inputs(**given_one))["given_certificate"]
    assert wrong == (
        "is not valid for 10.0.0.1, which clients use to reach a node. It is valid for 127.0.0.1"
    )
    other_key = certificate_authority.create_ca("other").key
    assert "does not match" in KIND.check({**fit, "given_key": other_key})["given_certificate"]


def test_a_stack_file_names_files_or_has_the_texts(tmp_path: Path) -> None:
    """A text may have been kept as a secret of the stack, with whichever line ends: nodes would
    restart at every `up` if it differed from what they read back.
    """
    write_certificate(tmp_path, "127.0.0.1")
    key = (tmp_path / "key.pem").read_text()
    tls = {"certificate": str(tmp_path / "cert.pem"), "key": key.replace("\n", "\r\n")}

    read = read_topology({"regions": [REGION], "tls": tls}).tls

    assert read is not None
    assert (read.certificate, read.key) == ((tmp_path / "cert.pem").read_text(), key)
    assert key not in repr(read)


@pytest.mark.parametrize(
    ("tls", "more", "path", "reason"),
    [
        ({"certificate": "-----BEGIN X"}, {}, "tls.key", "is missing"),
        ({"certificate": "/no/such/file"}, {}, "tls.certificate", "can't be read"),
        ({"authority": "-----BEGIN X"}, {}, "tls.authority", "supply your own certificate"),
        ({"names": ["a b"]}, {}, "tls.names[0]", "is not an IP address or a host name"),
        ({"name": "a"}, {}, "tls.name", "is not a valid key"),
        ({}, {"substrate": "containers"}, "tls", "Terminate TLS in a reverse proxy"),
    ],
)
def test_a_wrong_declaration_of_tls_is_told_by_its_place(
    tls: dict[str, Any], more: dict[str, Any], path: str, reason: str
) -> None:
    """Before anything runs."""
    with pytest.raises(TopologyError) as caught:
        read_topology({"regions": [REGION], "tls": tls, **more})

    assert caught.value.path == path
    assert reason in caught.value.reason


@pytest.mark.parametrize(
    ("stack", "node", "address"),
    [("local", "Node eu-eu-1", "127.0.0.1"), ("hosts", "HostNode eu-eu-1", "10.0.0.11")],
)
def test_each_node_is_told_its_own_certificate(
    stack: str, node: str, address: str, tmp_path: Path
) -> None:
    """Which names where clients reach it; buckets and users are made over TLS as well."""
    resources = given(stack, tls={})

    told = resources[node]
    key = told["certificate_key"]["value"]  # a secret, as the engine wraps it
    shake_hands(told["certificate"], key, told["authority"], address, tmp_path)
    assert "authority_key" not in told


def test_a_host_gets_a_certificate_beside_its_settings(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """A node of somebody else's keeps what it has."""
    monkeypatch.setattr(layout, "SETTINGS", tmp_path / "rucket")
    monkeypatch.setattr(system, "account", lambda: pwd.getpwuid(os.getuid()))
    monkeypatch.setattr(os, "chown", lambda *_: None)
    owner = {"stack": "test", "region": "eu", "node": "eu-1"}

    certificates.install_certificate({"owner": owner, "certificate": "one", "key": "two"})
    key = tmp_path / "rucket" / "tls" / "key.pem"
    written = key.stat()
    certificates.install_certificate({"owner": owner, "certificate": "other", "key": "two"})
    (tmp_path / "rucket" / "node.json").write_text('{"stack": "another"}')

    assert (written.st_mode & 0o777, key.read_text()) == (0o600, "two")
    assert key.stat().st_ino == written.st_ino
    assert key.with_name("certificate.pem").read_text() == "other"
    with pytest.raises(Refused):
        certificates.install_certificate({"owner": owner, "certificate": "one", "key": "two"})
