"""A KMS client for the transit engine of HashiCorp Vault or OpenBao.

::

    new key    POST /v1/transit/datakey/plaintext/NAME   {context}
    open key   POST /v1/transit/decrypt/NAME             {context, ciphertext}

The stored ciphertext is Vault's ``vault:v1:…`` string. It includes the key version, so keys can be
rotated in Vault at any time.

Vault ignores the context unless key derivation is enabled, so Rucket binds each key to its context
itself. The key that Rucket uses is an HMAC-SHA256 over the key name and the context, keyed with
Vault's data key. Source: Vault's HTTP API, "Transit secrets engine".
"""

from __future__ import annotations

import base64
import binascii
import hmac
import json
import logging
import threading
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, override
from urllib.parse import quote

from rucket.model.errors import (
    AccessDenied,
    CorruptionError,
    KeyServiceUnavailableError,
    KMSNotFoundException,
    OperatingError,
)
from rucket.net.clients.http_client import REQUEST_ERRORS, HttpClient
from rucket.ports.key_service import KeyService

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

_KEY_SIZE_BYTES: Final = 32
_RESPONSE_SIZE_BYTES_MAX: Final = 64 * 1024
_BAD_REQUEST, _FORBIDDEN, _NOT_FOUND = 400, 403, 404
_SEALED: Final = 503
_NO_KEY: Final = "encryption key not found"

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class VaultTarget:
    """The connection settings for Vault.

    Attributes:
        url: the http or https URL. Any path is placed before ``/v1``.
        mount: the mount path of the transit engine.
        keys: the keys that clients may use. The first key is the default.
        read_token: called before every request, so that the token can be renewed.
        timeout_s: the timeout for connecting and for each response.
        tls: the TLS context, or None for plain HTTP.
    """

    url: str
    mount: str
    keys: tuple[str, ...]
    read_token: Callable[[], str] = field(repr=False)
    timeout_s: float
    tls: ssl.SSLContext | None = None


class VaultTransit(KeyService):
    """Generates and decrypts data keys with Vault.

    If Vault stops responding, only one call at a time is allowed to probe it, and the other calls
    fail immediately. Otherwise, the waiting calls would tie up threads that are also needed for
    blob I/O.
    """

    def __init__(self, target: VaultTarget) -> None:
        self._target = target
        self._client = HttpClient(target.url, target.timeout_s, target.tls)
        self._host = self._client.host
        self._prefix = f"{self._client.path.rstrip('/')}/v1/{quote(target.mount)}"
        self._problem = ""
        self._is_unresponsive = False
        self._probe_lock = threading.Lock()

    @property
    @override
    def default_key_id(self) -> str:
        return self._target.keys[0]

    @property
    @override
    def key_ids(self) -> tuple[str, ...]:
        return tuple(self._target.keys)

    @override
    def has_key(self, key_id: str) -> bool:
        return key_id in self._target.keys

    @override
    def generate_key(self, key_id: str, context: bytes) -> tuple[bytes, bytes]:
        generated = self._send_request(
            f"datakey/plaintext/{quote(key_id, safe='')}", key_id, context
        )
        try:
            secret, sealed = _decode_key(generated["plaintext"]), generated["ciphertext"].encode()
        except (KeyError, AttributeError, ValueError) as error:
            raise self._unavailable("the response from Vault contains no valid key") from error
        return _derive_key(secret, key_id, context), sealed

    @override
    def decrypt_key(self, key_id: str, sealed: bytes, context: bytes) -> bytes:
        ciphertext = sealed.decode("latin-1")
        path = f"decrypt/{quote(key_id, safe='')}"
        decrypted = self._send_request(path, key_id, context, ciphertext=ciphertext)
        try:
            return _derive_key(_decode_key(decrypted["plaintext"]), key_id, context)
        except (KeyError, ValueError) as error:
            raise self._unavailable("the response from Vault contains no valid key") from error

    def _send_request(
        self, path: str, key_id: str, context: bytes, **fields: str
    ) -> dict[str, Any]:
        """Sends a request and returns the ``data`` field of the response.

        Raises:
            KMSNotFoundException: the key does not exist.
            AccessDenied: the token is not allowed to use the key.
            CorruptionError: Vault cannot decrypt the ciphertext.
            KeyServiceUnavailableError: Vault is unreachable or failing.
        """
        if not self._is_unresponsive:
            return self._request_now(path, key_id, context, fields)
        if not self._probe_lock.acquire(blocking=False):
            raise KeyServiceUnavailableError(f"the KMS at {self._host} is still not responding")
        try:
            return self._request_now(path, key_id, context, fields)
        finally:
            self._probe_lock.release()

    def _request_now(
        self, path: str, key_id: str, context: bytes, fields: dict[str, str]
    ) -> dict[str, Any]:
        # A key with derivation rejects an empty context.
        body = {"context": base64.b64encode(b"rucket:" + context).decode(), **fields}
        try:
            headers = {
                "content-type": "application/json",
                "x-vault-token": self._target.read_token(),
            }
            status, content, *_ = self._client.send_request(
                "POST",
                f"{self._prefix}/{path}",
                headers,
                json.dumps(body).encode(),
                response_size_bytes_max=_RESPONSE_SIZE_BYTES_MAX,
            )
        except OperatingError as error:
            raise self._unavailable(str(error)) from error
        except REQUEST_ERRORS as error:
            self._is_unresponsive = True
            raise self._unavailable(f"{type(error).__name__} {error}") from error
        self._is_unresponsive = False
        response = _json_object(content)
        if status // 100 == 2:  # noqa: PLR2004 - 2xx
            if self._problem:
                self._problem = ""
                _logger.info("the KMS at %s is responding again", self._host)
            data = response.get("data")
            return data if isinstance(data, dict) else {}
        text = "; ".join(map(str, response.get("errors") or [])) or f"status {status}"
        if status == _NOT_FOUND or (status == _BAD_REQUEST and _NO_KEY in text):
            self._log_problem(
                f"the key {key_id!r} does not exist at {self._target.mount!r}. Create the key in "
                "Vault"
            )
            raise KMSNotFoundException(f"Key '{key_id}' does not exist")
        if status == _FORBIDDEN:
            self._log_problem(
                f"Vault rejected the token for the key {key_id!r} ({text}): renew the token, and "
                "make sure that its policy grants the `update` capability on "
                f"{self._target.mount}/datakey/plaintext/{key_id} and "
                f"{self._target.mount}/decrypt/{key_id}"
            )
            raise AccessDenied(f"This server isn't allowed to use the KMS key '{key_id}'.")
        if status == _BAD_REQUEST and fields:
            raise CorruptionError(
                "an encrypted data key",
                f"Vault failed to decrypt the data key with KMS key {key_id!r}: {text}",
            )
        if status == _SEALED:
            text = f"Vault is sealed, or has no leader: unseal it ({text})"
        raise self._unavailable(text)

    def _unavailable(self, problem: str) -> KeyServiceUnavailableError:
        self._log_problem(problem)
        return KeyServiceUnavailableError(f"the KMS at {self._host} is unavailable: {problem}")

    def _log_problem(self, problem: str) -> None:
        """Logs a problem unless it is the same as the previous problem."""
        if problem != self._problem:
            self._problem = problem
            _logger.error("the KMS at %s can't be used: %s", self._host, problem)


def _json_object(content: bytes) -> dict[str, Any]:
    """Decodes a JSON object from a response. Returns an empty dict for any other content."""
    try:
        response = json.loads(content)
    except ValueError:
        response = None
    return response if isinstance(response, dict) else {}


def _decode_key(text: str) -> bytes:
    try:
        secret = base64.b64decode(text, validate=True)
    except (binascii.Error, TypeError) as error:
        raise ValueError("the key returned by Vault is not valid base64") from error
    if len(secret) != _KEY_SIZE_BYTES:
        raise ValueError("the key returned by Vault is not 256 bits long")
    return secret


def _derive_key(secret: bytes, key_id: str, context: bytes) -> bytes:
    return hmac.digest(secret, b"rucket key v1\0" + key_id.encode() + b"\0" + context, "sha256")
