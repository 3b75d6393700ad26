"""Builds an S3 error document for a request that the HTTP server could not parse.

Source: S3 API Reference, "Error responses".
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from rucket.ports.asgi import HeaderPairs

_CODES = {
    HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE: "RequestHeaderSectionTooLarge",
    HTTPStatus.NOT_IMPLEMENTED: "NotImplemented",
    HTTPStatus.SERVICE_UNAVAILABLE: "ServiceUnavailable",
    HTTPStatus.HTTP_VERSION_NOT_SUPPORTED: "HttpVersionNotSupported",
}
_DEFAULT_CODE = "BadRequest"


def render_malformed_request(status: HTTPStatus, reason: str) -> tuple[HeaderPairs, bytes]:
    """Returns the response headers and body. An unparsed request has no request ID."""
    code = _CODES.get(status, _DEFAULT_CODE)
    document = (
        '<?xml version="1.0" encoding="UTF-8"?>\n'
        f"<Error><Code>{code}</Code><Message>{escape(reason)}</Message></Error>"
    )
    return [(b"content-type", b"application/xml"), (b"server", b"Rucket")], document.encode()
