"""Keys of Vault's transit engine, over real sockets."""

from __future__ import annotations

import logging
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from rucket.config.tables.encryption import EncryptionSettings
from rucket.config.tables.vault import VaultSettings
from rucket.model.errors import (
    AccessDenied,
    ConfigurationError,
    CorruptionError,
    KeyServiceUnavailableError,
    KMSNotFoundException,
)
from rucket.runtime.system import SystemRandom
from tests.support.certificates import write_certificate
from tests.support.vault_server import TOKEN, VaultServer, vault_server

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket.ports.key_service import KeyService

# Connections are kept as long as the threads that have them.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")

CONTEXT = b'{"of": "an object"}'


@pytest.fixture
def vault() -> Iterator[VaultServer]:
    """A server with two keys, one of which is derived."""
    with vault_server("first", "second") as server:
        server.derived.add("second")
        yield server


def _service(vault: VaultServer, **settings: object) -> KeyService:
    given = {"url": vault.url, "keys": ["first", "second", "third"], "token": TOKEN, **settings}
    service = VaultSettings.model_validate(given).key_service()
    assert service is not None
    return service


@pytest.mark.parametrize("name", ["first", "second"])
def test_keys_open_as_they_were_sealed(vault: VaultServer, name: str) -> None:
    """After a rotation, too; under another context something else comes out, or nothing."""
    service = _service(vault)

    key, sealed = service.generate_key(name, CONTEXT)
    vault.rotate(name)

    assert len(key) == 32
    assert key not in sealed
    assert service.decrypt_key(name, sealed, CONTEXT) == key
    assert service.generate_key(name, CONTEXT)[1].startswith(b"vault:v2:")
    try:
        assert service.decrypt_key(name, sealed, b"") != key
    except CorruptionError:
        assert name in vault.derived


def test_clients_may_name_the_keys_of_the_configuration(vault: VaultServer) -> None:
    """And no others; nobody is asked for it."""
    service = _service(vault)

    assert service.default_key_id == "first"
    assert [service.has_key(name) for name in ("second", "fourth", "../sys/seal")] == [
        True,
        False,
        False,
    ]
    assert vault.asked == []


def test_an_operator_is_told_once_what_to_do(
    vault: VaultServer, caplog: pytest.LogCaptureFixture
) -> None:
    """A client gets S3's error for it."""
    caplog.set_level(logging.INFO)
    service = _service(vault)
    _, sealed = service.generate_key("first", CONTEXT)

    with pytest.raises(KMSNotFoundException):
        service.generate_key("third", CONTEXT)
    with pytest.raises(CorruptionError):
        service.decrypt_key("first", sealed[:-8] + b"AAAAAAA=", CONTEXT)
    vault.is_sealed = True
    for _ in range(2):
        with pytest.raises(KeyServiceUnavailableError, match="unseal"):
            service.decrypt_key("first", sealed, CONTEXT)
    vault.is_sealed, vault.token = False, "renewed"
    with pytest.raises(AccessDenied):
        service.decrypt_key("first", sealed, CONTEXT)
    vault.token = TOKEN
    service.decrypt_key("first", sealed, CONTEXT)

    told = [record.getMessage() for record in caplog.records]
    assert [text.partition(": ")[2][:18] for text in told] == [
        *("the key 'third' do", "Vault is sealed, o", "Vault rejected the", "")
    ]
    assert not any(TOKEN in text for text in told)


def test_a_server_that_is_away_or_silent_is_told_as_such(vault: VaultServer) -> None:
    """Soon; and it is found again when it is back."""
    service = _service(vault, timeout_s=0.2)
    vault.delay.clear()
    with pytest.raises(KeyServiceUnavailableError, match="timed out"):
        service.generate_key("first", CONTEXT)
    vault.delay.set()
    assert service.generate_key("first", CONTEXT)

    with vault_server("first") as gone:
        service = _service(gone)
    with pytest.raises(KeyServiceUnavailableError, match="refused"):
        service.generate_key("first", CONTEXT)


def test_a_silent_server_holds_one_thread_at_most(vault: VaultServer) -> None:
    """Those that everything else needs stay free."""
    service = _service(vault, timeout_s=2)
    vault.delay.clear()
    with pytest.raises(KeyServiceUnavailableError, match="timed out"):
        service.generate_key("first", CONTEXT)
    vault.arrived = threading.Semaphore(0)
    with ThreadPoolExecutor(1) as threads:
        trial = threads.submit(service.generate_key, "first", CONTEXT)
        vault.arrived.acquire()

        with pytest.raises(KeyServiceUnavailableError, match="is still not responding"):
            service.generate_key("first", CONTEXT)

        vault.delay.set()
        assert trial.result()
    assert service.generate_key("first", CONTEXT)


def test_a_token_is_read_anew(vault: VaultServer, tmp_path: Path) -> None:
    """So that an agent can renew it."""
    file = tmp_path / "token"
    file.write_text("old\n")
    service = _service(vault, token="", token_file=file)
    with pytest.raises(AccessDenied):
        service.generate_key("first", CONTEXT)

    file.write_text(f"{TOKEN}\n")
    assert service.generate_key("first", CONTEXT)
    file.unlink()
    with pytest.raises(KeyServiceUnavailableError, match="token_file"):
        service.generate_key("first", CONTEXT)


def test_a_certificate_is_looked_at(tmp_path: Path) -> None:
    """By the authority that the settings name."""
    write_certificate(tmp_path, "127.0.0.1")
    with vault_server("first", certificate=tmp_path) as vault:
        assert _service(vault, ca_file=tmp_path / "cert.pem").generate_key("first", CONTEXT)
        with pytest.raises(KeyServiceUnavailableError, match="CERTIFICATE_VERIFY_FAILED"):
            _service(vault).generate_key("first", CONTEXT)
        with pytest.raises(ConfigurationError, match="ca_file"):
            _service(vault, ca_file=tmp_path / "none.pem")


def test_keys_of_both_kinds_are_there(vault: VaultServer) -> None:
    """What was sealed under one of the configuration opens beside those of Vault."""
    settings = {"kms_keys": [f"old:{'1a' * 32}"]}
    before = EncryptionSettings.model_validate(settings).key_service(SystemRandom())
    assert before is not None
    key, sealed = before.generate_key("old", CONTEXT)
    of_vault = {"url": vault.url, "keys": ["first"], "token": TOKEN}

    now = EncryptionSettings.model_validate({**settings, "vault": of_vault}).key_service(
        SystemRandom()
    )

    assert now is not None
    assert now.default_key_id == "first"
    assert now.decrypt_key("old", sealed, CONTEXT) == key
    assert now.decrypt_key("first", now.generate_key("first", CONTEXT)[1], CONTEXT)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"url": "http://vault.example.com:8200"}, "unencrypted"),
        ({"url": "https://user:secret@vault.example.com"}, "user name"),
        ({"keys": []}, "keys"),
        ({"keys": ["../sys/seal"]}, "letters"),
        ({"mount": "/transit"}, "transit"),
        ({"token": ""}, "token"),
        ({"token_file": "/a/file"}, "exactly one of"),
    ],
)
def test_settings_that_can_not_work_are_refused(changes: dict[str, object], message: str) -> None:
    """With what to write."""
    good = {"url": "https://vault.example.com:8200", "keys": ["first"], "token": TOKEN}
    assert VaultSettings.model_validate(good)
    with pytest.raises(ValueError, match=message):
        VaultSettings.model_validate({**good, **changes})
