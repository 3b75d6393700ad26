"""Compares the time in a request with the server's clock."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl

from rucket.model.hlc import JUMP_MS_MIN
from rucket.wire.http.timestamps import parse_basic, parse_http_date

if TYPE_CHECKING:
    from rucket.ports.asgi import Scope

_PRESIGNED_MS_MAX: Final = 7 * 24 * 60 * 60 * 1000
_READ_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})


def client_agrees(scope: Scope, now_ms: int) -> bool:
    """Returns whether a request supports the server's time.

    A write without a time counts as support, because that write needs a timestamp now. The
    signature is not checked, because the result only ends a precaution.
    """
    headers = dict(scope["headers"])
    if (header := headers.get(b"x-amz-date") or headers.get(b"date")) is not None:
        text = header.decode("latin-1")
        sent_ms = parse_basic(text) or parse_http_date(text)
        return sent_ms is not None and abs(now_ms - sent_ms) <= JUMP_MS_MIN
    if scope["method"] in _READ_METHODS:
        return False
    signed = dict(parse_qsl(scope["query_string"].decode("latin-1"))).get("X-Amz-Date")
    return signed is None or now_ms - (parse_basic(signed) or 0) <= _PRESIGNED_MS_MAX
