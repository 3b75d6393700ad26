"""Protects against cross-site request forgery (CSRF).

SameSite cookies are not enough, because the S3 endpoint is usually the same site and serves HTML
that users have uploaded. A request therefore needs a token that only the console's pages contain.
"""

from __future__ import annotations

import hmac
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.console.api import ApiError
from rucket.model.encoding.base64url import from_base64url

if TYPE_CHECKING:
    from rucket.console.page import Page


async def require_token(page: Page, expected: str | None) -> None:
    """Checks the token in the ``X-CSRF-Token`` header or in the form field ``csrf``.

    Raises:
        ApiError: the request comes from another origin, or its token is wrong.
    """
    headers = page.request.headers
    if expected and headers.get("sec-fetch-site", "same-origin") == "same-origin":
        submitted = headers.get("x-csrf-token") or (await page.form()).get("csrf", "")
        if hmac.compare_digest(_unmask_token(submitted), expected.encode()):
            return
    raise ApiError(
        HTTPStatus.FORBIDDEN,
        "InvalidCsrfToken",
        "This form has expired or was sent by another site. Reload the page and try again.",
    )


def _unmask_token(text: str) -> bytes:
    """Reverses `Page.mask_token`."""
    try:
        raw = from_base64url(text)
        half = len(raw) // 2
        return bytes(left ^ right for left, right in zip(raw[:half], raw[half:], strict=True))
    except ValueError:
        return b""
