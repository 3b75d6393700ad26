"""A small server that speaks the documented protocol of Vault's transit engine, on loopback.

Source: Vault's HTTP API, "Transit secrets engine", "HTTP status codes". Keys are AES-256-GCM, have
versions, and may take a context; what a token may do isn't parted by paths.
"""

from __future__ import annotations

import base64
import hashlib
import json
import secrets
import threading
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from tests.support.stub_server import StubHandler, StubServer, server_tls

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

TOKEN = "a-token-of-the-test"
_NONCE_SIZE_BYTES = 12


class _RefusedError(Exception):
    def __init__(self, status: int, *errors: str) -> None:
        self.status, self.errors = status, errors


@dataclass
class VaultServer:
    """What it does.

    Attributes:
        versions: of its keys, by name.
        derived: the keys that want a context.
        is_sealed: whether it answers nobody.
        delay: waited for before each answer; set unless a test holds it.
        arrived: released for each request, before the delay.
        asked: the paths of requests.
    """

    versions: dict[str, list[bytes]]
    url: str = ""
    token: str = TOKEN
    derived: set[str] = field(default_factory=set)
    is_sealed: bool = False
    delay: threading.Event = field(default_factory=threading.Event)
    arrived: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(0))
    asked: list[str] = field(default_factory=list)

    def rotate(self, name: str) -> None:
        """Gives a key a newer version."""
        self.versions[name].append(secrets.token_bytes(32))

    def answer(self, path: str, token: str, body: dict[str, str]) -> dict[str, str]:
        """The ``data`` of the answer to a POST."""
        self.asked.append(path)
        if self.is_sealed:
            raise _RefusedError(503, "Vault is sealed")
        if token != self.token:
            raise _RefusedError(403, "permission denied")
        *operation, name = path.removeprefix("/v1/transit/").split("/")
        if name not in self.versions:
            raise _RefusedError(400, "encryption key not found")
        context = base64.b64decode(body.get("context", ""))
        if name in self.derived and not context:
            raise _RefusedError(400, "missing 'context' for key derivation")
        context = context if name in self.derived else b""
        if operation == ["datakey", "plaintext"]:
            return self._new_key(name, context)
        if operation == ["decrypt"]:
            return self._open(name, context, body.get("ciphertext", ""))
        raise _RefusedError(404)

    def _cipher(self, name: str, version: int, context: bytes) -> AESGCM:
        return AESGCM(hashlib.sha256(self.versions[name][version - 1] + context).digest())

    def _new_key(self, name: str, context: bytes) -> dict[str, str]:
        key, nonce = secrets.token_bytes(32), secrets.token_bytes(_NONCE_SIZE_BYTES)
        version = len(self.versions[name])
        sealed = nonce + self._cipher(name, version, context).encrypt(nonce, key, None)
        return {
            "plaintext": base64.b64encode(key).decode(),
            "ciphertext": f"vault:v{version}:{base64.b64encode(sealed).decode()}",
        }

    def _open(self, name: str, context: bytes, ciphertext: str) -> dict[str, str]:
        prefix, version, text = (*ciphertext.split(":", 2), "", "")[:3]
        if prefix != "vault":
            raise _RefusedError(400, "invalid ciphertext: no prefix")
        sealed = base64.b64decode(text)
        cipher = self._cipher(name, int(version[1:]), context)
        try:
            key = cipher.decrypt(sealed[:_NONCE_SIZE_BYTES], sealed[_NONCE_SIZE_BYTES:], None)
        except InvalidTag as error:
            raise _RefusedError(400, "cipher: message authentication failed") from error
        return {"plaintext": base64.b64encode(key).decode()}


@contextmanager
def vault_server(*keys: str, certificate: Path | None = None) -> Iterator[VaultServer]:
    """A server with these keys; with the directory of a certificate, by TLS."""
    state = VaultServer({name: [secrets.token_bytes(32)] for name in keys})
    state.delay.set()

    class Handler(StubHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            body = json.loads(self.read_body())
            state.arrived.release()
            state.delay.wait(30)
            answer: dict[str, Any]
            try:
                data = state.answer(self.path, self.headers.get("x-vault-token", ""), body)
                status, answer = 200, {"data": data}
            except _RefusedError as refused:
                status, answer = refused.status, {"errors": list(refused.errors)}
            self.respond_json(status, answer)

    with StubServer(Handler, tls=server_tls(certificate)) as server:
        state.url = server.url
        try:
            yield state
        finally:
            state.delay.set()
