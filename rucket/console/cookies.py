"""Encrypted cookies.

::

    base64url( nonce, 12 bytes | AES-256-GCM( MessagePack([expires_ms, value]) ) )

Each cookie's purpose is authenticated along with its value, so one kind of cookie cannot be
substituted for another. A value that exceeds the browser size limit is split across several
cookies.
"""

from __future__ import annotations

import base64
import hashlib
from typing import TYPE_CHECKING, Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rucket.model.encoding.base64url import from_base64url
from rucket.model.encoding.decoders import msgpack_decoder

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.console.options import ConsoleOptions


_NONCE_SIZE_BYTES: Final = 12
_PART_LENGTH_MAX: Final = 3800
_PARTS_MAX: Final = 3


class Cookies:
    """Reads and writes the console's cookies.

    Args:
        prefix: the path below which the console is served, or an empty string.
    """

    def __init__(self, options: ConsoleOptions, prefix: str) -> None:
        self._options = options
        self._cipher = AESGCM(options.cookie_key)
        self._path = prefix or "/"
        # Browsers send a host's cookies to all its ports, so each deployment needs its own names.
        self._deployment = hashlib.sha256(options.cookie_key).hexdigest()[:6]

    def read[T](self, request: Request, purpose: str, kind: type[T]) -> T | None:
        """Returns the value of a cookie, or None if it is missing, altered or expired."""
        text = "".join(request.cookies.get(name, "") for name in self._names(request, purpose))
        if not text:
            return None
        try:
            raw = from_base64url(text)
            nonce, sealed = raw[:_NONCE_SIZE_BYTES], raw[_NONCE_SIZE_BYTES:]
            packed = self._cipher.decrypt(nonce, sealed, purpose.encode())
            expires_ms, value = msgpack_decoder(tuple[int, msgspec.Raw]).decode(packed)
            found = msgpack_decoder(kind).decode(value)
        except ValueError, InvalidTag, msgspec.DecodeError:
            return None
        return found if self._options.clock.wall_ms() < expires_ms else None

    def write(
        self, request: Request, response: Response, purpose: str, value: object, lifetime_s: int
    ) -> None:
        """Sets a cookie."""
        nonce = self._options.random.token_bytes(_NONCE_SIZE_BYTES)
        packed = msgspec.msgpack.encode((self._options.clock.wall_ms() + lifetime_s * 1000, value))
        raw = nonce + self._cipher.encrypt(nonce, packed, purpose.encode())
        text = base64.urlsafe_b64encode(raw).rstrip(b"=").decode()
        assert len(text) <= _PARTS_MAX * _PART_LENGTH_MAX, "the value exceeds the cookie size limit"
        self._set(request, response, purpose, text, lifetime_s)

    def clear(self, request: Request, response: Response, purpose: str) -> None:
        """Removes a cookie if the browser has it."""
        self._set(request, response, purpose, "", 0)

    def _set(
        self, request: Request, response: Response, purpose: str, text: str, lifetime_s: int
    ) -> None:
        for number, name in enumerate(self._names(request, purpose)):
            part = text[number * _PART_LENGTH_MAX :][:_PART_LENGTH_MAX]
            if part or name in request.cookies:
                response.set_cookie(
                    name,
                    part,
                    max_age=lifetime_s if part else 0,
                    path=self._path,
                    secure=self._is_secure(request),
                    httponly=True,
                    samesite="lax",
                )

    def _names(self, request: Request, purpose: str) -> list[str]:
        prefix = ""
        if self._is_secure(request):
            # Browsers do not let a sibling domain set a cookie with the prefix __Host-.
            prefix = "__Host-" if self._path == "/" else "__Secure-"
        name = f"{prefix}rucket-{self._deployment}-{purpose}"
        return [name, *(f"{name}-{number}" for number in range(1, _PARTS_MAX))]

    def _is_secure(self, request: Request) -> bool:
        return request.scope["scheme"] == "https" or self._options.public_url.startswith("https:")
