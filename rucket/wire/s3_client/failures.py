"""Classifies the error responses of other S3 servers for imports, replication and backups."""

from __future__ import annotations

import html
import re
from enum import Enum, auto
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from rucket.ports.http_peer import PeerResponse

# A proxy or a truncated response can break the XML, so the fields are matched as text.
_FIELD: Final = re.compile(r"<(Code|Message|Region)>([^<]{0,1000})")
_SEARCHED_BYTES: Final = 64 * 1024
_REGION: Final = re.compile(r"[\w.-]{1,64}", re.ASCII)
_OUTAGE_STATUSES: Final = frozenset({408, 429, 502, 503, 504, 509, *range(520, 531)})
"""Content delivery networks report an unreachable origin with the statuses from 520 to 530."""


class FailureKind(Enum):
    """What a client must change before a failed request can succeed."""

    CREDENTIALS = auto()
    """The key, its session or the client's clock is invalid for every request."""
    SIGNATURE = auto()
    """The secret key is wrong, or a proxy has changed this request."""
    REGION = auto()
    """The request was signed for another region, or sent to another region's endpoint."""
    OUTAGE = auto()
    """The server is overloaded or partly down, so the client must wait."""
    TRANSIENT = auto()
    """This request failed, but may succeed when it is repeated."""
    DIGEST = auto()
    """The request's body does not match its digest."""
    REJECTED = auto()
    """The server would reject the same request again."""


_KINDS: Final = {
    code: kind
    for kind, codes in {
        FailureKind.CREDENTIALS: """
            ExpiredToken InvalidAccessKeyId InvalidSecurity InvalidToken RequestTimeTooSkewed
            TokenRefreshRequired
        """,
        FailureKind.SIGNATURE: "SignatureDoesNotMatch",
        FailureKind.REGION: """
            AuthorizationHeaderMalformed IllegalLocationConstraintException InvalidRegion
            PermanentRedirect
        """,
        FailureKind.OUTAGE: "SlowDown",
        FailureKind.TRANSIENT: """
            ConditionalRequestConflict IncompleteBody OperationAborted RequestTimeout
        """,
        FailureKind.DIGEST: "BadDigest XAmzContentSHA256Mismatch",
    }.items()
    for code in codes.split()
}


class Failure(NamedTuple):
    """An error response. `region` is the region that the server expects. Any text may be empty."""

    kind: FailureKind
    code: str
    message: str
    region: str


def classify(response: PeerResponse) -> Failure:
    """Interprets a response with an error status or an error document."""
    fields = dict(_FIELD.findall(response.body[:_SEARCHED_BYTES].decode(errors="replace")))
    code = fields.get("Code", "")
    region = response.headers.get("x-amz-bucket-region") or fields.get("Region", "")
    return Failure(
        _kind_of(response.status, code),
        code,
        html.unescape(fields.get("Message", "")),
        region if _REGION.fullmatch(region) else "",
    )


def _kind_of(status: int, code: str) -> FailureKind:
    kind = _KINDS.get(code, FailureKind.REJECTED)
    if kind in {FailureKind.CREDENTIALS, FailureKind.SIGNATURE, FailureKind.OUTAGE}:
        return kind
    if status in _OUTAGE_STATUSES:
        return FailureKind.OUTAGE
    # A slow operation can send status 200 first, and then an error document.
    if status == HTTPStatus.INTERNAL_SERVER_ERROR or status // 100 == HTTPStatus.OK // 100:
        return FailureKind.TRANSIENT
    if status == HTTPStatus.MOVED_PERMANENTLY:
        return FailureKind.REGION
    return kind
