"""Redacts secrets from log events, based on field names and on patterns in strings.

This is only a safety net. Code must not pass secrets to the logger in the first place.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, MutableMapping
from typing import Any, Final
from urllib.parse import unquote

from rucket.model.encoding.percent_escapes import unescape

REDACTED: Final = "***"

_SECRET_NAMES: Final = (
    "secret",
    "password",
    "passphrase",
    "authorization",
    "signature",
    "security_token",
    "session_token",
    "identity_token",
    "refresh_token",
    "sealing_key",
    "master_key",
    "previous_keys",
    "peer_keys",
    "active_secrets",
    "private_key",
)
_SECRET_PARAMETERS: Final = (
    "signature",
    "security-token",
    "webidentity",
    "customer-key",
    "password",
    "secret",
)
_DEPTH_MAX: Final = 4

_HEADER_IN_TEXT = re.compile(r"(?i)(\bauthorization\b['\"]?\s*[:=]\s*['\"]?)[^'\"\r\n]+")
_PAIR_IN_TEXT = re.compile(
    r"(?i)((?:signature|security-token|(?:session|identity|access|refresh)_?token|customer-key|secret[a-z_-]*|master[_-]key|password)['\"]?\s*[:=]\s*['\"]?)[^\s'\"&,;]+"
)


def redact_event(_logger: object, _method: str, event: MutableMapping[str, Any]) -> Any:
    """A structlog processor that redacts the secrets in an event."""
    return {name: _redacted(name, value, depth=0) for name, value in event.items()}


def redact_text(text: str) -> str:
    """Redacts authorization headers, signatures and secrets in `text`."""
    return _PAIR_IN_TEXT.sub(rf"\1{REDACTED}", _HEADER_IN_TEXT.sub(rf"\1{REDACTED}", text))


def redact_target(target: str) -> str:
    """Redacts the query parameters that hold signatures, keys or passwords in a request target.

    This avoids `redact_text`, whose regular expressions take as long as the rest of an S3 request.
    """
    path, mark, query = target.partition("?")
    if not mark or not _may_have_secret(query):
        return target
    parameters = [
        f"{parameter.partition('=')[0]}={REDACTED}" if _has_secret(parameter) else parameter
        for parameter in query.split("&")
    ]
    return f"{path}?{'&'.join(parameters)}"


def _may_have_secret(query: str) -> bool:
    """Returns whether a query string may contain a secret.

    This quick check rules out most queries, so their parameters need not be examined one by one.
    """
    text = unescape(query.encode(errors="replace")).decode(errors="replace").lower()
    return any(map(text.__contains__, _SECRET_PARAMETERS))


def _has_secret(parameter: str) -> bool:
    name = parameter.partition("=")[0]
    if "%" in name:  # the server decodes parameter names before matching them
        name = unquote(name)
    name = name.lower()
    return any(marker in name for marker in _SECRET_PARAMETERS)


def _redacted(name: object, value: object, depth: int) -> object:
    plain_name = str(name).lower().replace("-", "_")
    if any(marker in plain_name for marker in _SECRET_NAMES):
        return REDACTED
    match value:
        case None | bool() | int() | float():
            return value
        case Mapping() | list() | tuple() if depth == _DEPTH_MAX:
            return "…"
        case Mapping():
            return {key: _redacted(key, item, depth + 1) for key, item in value.items()}
        case list() | tuple():
            return [_redacted("", item, depth + 1) for item in value]
        case _:
            text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
            return redact_text(text)
