"""Builds the response header that explains why a request was denied."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.denials import DENIAL_HEADER, EXPLAIN_HEADER
from rucket.service.authorization.explanations import denial_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.authorization.decision import DecisionTrail

_FIELD_LENGTH_MAX: Final = 256
_HEADER_SIZE_BYTES_MAX: Final = 3072
"""The size limit for the header. By default, nginx rejects response headers over 4 KiB in total."""


def denial_header(
    trail: DecisionTrail, operation: str, request_headers: Mapping[str, str]
) -> list[tuple[bytes, bytes]]:
    """Returns the header that explains why a request was denied.

    The list is empty unless the client asked for an explanation and is allowed to see it.

    Presigned URLs and form uploads get no explanation, because they are used by someone other than
    the signer.
    """
    is_signer = "authorization" in request_headers and operation != "PostObject"
    summary = trail.denial_in_own_account()
    if request_headers.get(EXPLAIN_HEADER) != "true" or not is_signer or summary is None:
        return []
    length = _FIELD_LENGTH_MAX
    while True:
        shortened = summary._replace(
            resource=_shorten(summary.resource, length),
            policy=_shorten(summary.policy, length),
            statement=_shorten(summary.statement, length),
        )
        value = json.dumps(msgspec.to_builtins(denial_of(shortened)), separators=(",", ":"))
        if len(value) <= _HEADER_SIZE_BYTES_MAX or length == 1:
            return [(DENIAL_HEADER.encode(), value.encode())]
        length //= 2


def _shorten(text: str, length: int) -> str:
    return text if len(text) <= length else f"{text[:length]}..."
