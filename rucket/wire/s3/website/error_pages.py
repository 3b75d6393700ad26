"""Renders website errors as an HTML page and as headers.

Source: S3 User Guide, "Configuring a custom error document", and responses from S3's website
endpoints.
"""

from __future__ import annotations

from html import escape
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.wire.s3.protocol.error_document import marker_headers, message_of, status_of
from rucket.wire.s3.protocol.header_text import encode_text
from rucket.wire.s3.protocol.operation import S3Response

if TYPE_CHECKING:
    from rucket.model.errors import S3Error

_HTML = ("content-type", "text/html; charset=utf-8")


def error_headers(error: S3Error) -> list[tuple[str, str]]:
    """Returns the error as machine-readable headers."""
    return [
        ("x-amz-error-code", error.code),
        ("x-amz-error-message", encode_text(message_of(error))),
        *(
            (f"x-amz-error-detail-{name}", encode_text(value))
            for name, value in error.details.items()
        ),
        *marker_headers(error),
    ]


def error_page(
    error: S3Error, request_id: str, host_id: str, document_error: S3Error | None = None
) -> S3Response:
    """Renders S3's default error page.

    Args:
        document_error: the reason that the website's own error document could not be served.
    """
    status = status_of(error)
    title = f"{status} {HTTPStatus(status).phrase}"
    items = _items(error) + _item("RequestId", request_id) + _item("HostId", host_id)
    document = ""
    if document_error is not None:
        document = (
            "<h3>An Error Occurred While Attempting to Retrieve a Custom Error Document</h3>\n"
            f"<ul>\n{_items(document_error)}</ul>\n"
        )
    page = (
        f"<html>\n<head><title>{title}</title></head>\n<body>\n<h1>{title}</h1>\n"
        f"<ul>\n{items}</ul>\n{document}<hr/>\n</body>\n</html>\n"
    )
    return S3Response(status, [_HTML, *error_headers(error)], page.encode(errors="replace"))


def _items(error: S3Error) -> str:
    fields = {"Code": error.code, "Message": message_of(error), **error.details}
    return "".join(_item(name, value) for name, value in fields.items())


def _item(name: str, value: str) -> str:
    return f"<li>{escape(name)}: {escape(value)}</li>\n"
