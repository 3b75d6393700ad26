"""Messages between an HTTP server and an application: ASGI, as far as it is used here.

Eight things are as ASGI leaves them open, or more than it has:

- `Send` raises `ClientGoneError`, an OSError, once the client has left.
- ``http.request`` always has a ``body`` and says ``more_body``.
- The body of ``http.request`` may be a ``bytearray``. It is the application's then. That of an
  answer may be any buffer, which must not change any more.
- ``http.response.start`` may hold a ``body``, as ``http.response.body`` does (nothing else follows,
  unless it says ``more_body``): most answers are one message.
- ``scope["rucket.is_one_too_many"]`` says that there are more connections than may be, and that
  this is one of those that came last.
- ``scope["rucket.tls_version"]`` is that of the connection, as ``TLSv1.3``; empty without TLS.
- ``scope["rucket.cipher_suite"]`` is what the connection is encrypted by; empty without TLS.
- ``scope["rucket.is_forwarded"]`` says that another region hands on what a client asked it.

Source: asgi.readthedocs.io, HTTP 2.4.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, Final

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Scope, Receive, Send], Awaitable[None]]
HeaderPairs = list[tuple[bytes, bytes]]

IS_ONE_TOO_MANY: Final = "rucket.is_one_too_many"
TLS_VERSION: Final = "rucket.tls_version"
CIPHER_SUITE: Final = "rucket.cipher_suite"
IS_FORWARDED: Final = "rucket.is_forwarded"
FORWARDED_BUCKET: Final = "rucket.forwarded_bucket"
"""The bucket that the Host header names in the forwarding region. Empty for path style."""


class ClientGoneError(OSError):
    """The client left before it had the whole answer."""
