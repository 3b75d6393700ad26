"""The page that a browser shows when a share link no longer works."""

from __future__ import annotations

from html import escape
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.wire.s3.protocol.error_document import status_of
from rucket.wire.s3.protocol.operation import S3Response

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.errors import S3Error

LINK_QUERY: Final = "response-content-disposition=attachment"
"""A browser must not run an uploaded page, so a link always downloads the object."""

_HEADERS: Final = (
    ("content-type", "text/html; charset=utf-8"),
    ("content-security-policy", "default-src 'none'"),
    ("cache-control", "no-store"),
)


def is_link_in_browser(method: str, raw_query: bytes, headers: Mapping[str, str]) -> bool:
    """Recognizes a link by its form, because an expired token may no longer be readable."""
    return (
        method == "GET"
        and headers.get("accept", "").startswith("text/html")
        and LINK_QUERY.encode() in raw_query.split(b"&")
        and b"X-Amz-Security-Token=" in raw_query
    )


def ended_link_page(error: S3Error, request_id: str) -> S3Response:
    """Explains a failure to a recipient, who knows nothing about S3."""
    status = status_of(error)
    title = "This link no longer works"
    text = (
        "The link has expired, was withdrawn or is incomplete, or the file is no longer "
        "available. Ask the person who sent it for a new link."
    )
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        title, text = "The file is temporarily unavailable", "Try again in a few minutes."
    page = (
        '<!doctype html>\n<html lang="en">\n<head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f'<meta name="color-scheme" content="light dark"><title>{title}</title></head>\n'
        f"<body><main><h1>{title}</h1>\n<p>{text}</p>\n"
        f"<p><small>{escape(error.code)}, request {escape(request_id)}</small></p></main></body>\n"
        "</html>\n"
    )
    return S3Response(status, [*_HEADERS], page.encode())
