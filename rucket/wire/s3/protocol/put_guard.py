"""Decides which PUT requests may skip the read barrier, and holds the state that is needed to check
them safely.

A PUT without a barrier is checked against an index that may be stale. If the check passes, `apply`
confirms the decision (`rucket.service.s3.reauthorization`). If the check fails, the application
does not send the error. It waits for a barrier and checks the request again.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.wire.s3.protocol.user_metadata import EXTRACT_ARCHIVE

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.policy.requester import Requester

PROVISIONAL_BODY_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest body for which a PUT skips the read barrier. For a larger upload, the barrier adds
little latency and can avoid the transfer of a body that would be rejected.
"""

_LENGTH_DIGITS_MAX: Final = len(str(PROVISIONAL_BODY_BYTES_MAX))
_PLAIN_QUERIES: Final = frozenset({b"", b"x-id=PutObject"})
_READING_HEADERS: Final = frozenset(
    {"if-match", "if-none-match", "x-amz-copy-source", "x-amz-replication-status"}
)
"""The headers that cause the gateway to read an existing object. Such requests need a read barrier,
because changes to objects do not advance the authorization epoch.
"""


@dataclass(slots=True)
class PutGuard:
    """The progress of a PUT through its checks.

    Attributes:
        epoch: The authorization epoch before the first check.
        is_provisional: Whether the request skipped the read barrier.
        authenticate: Verifies the request's signature again with the current index.
        is_accepted: Whether the operation has begun to store the body. Until then, the request can
            be repeated from the start.
    """

    epoch: int
    is_provisional: bool
    authenticate: Callable[[], Requester]
    is_accepted: bool = False


def may_skip_barrier(raw_query: bytes, headers: Mapping[str, str]) -> bool:
    """Returns whether a PUT to an object is a small, unconditional PutObject."""
    length = headers.get("content-length", "")
    return (
        raw_query in _PLAIN_QUERIES
        and length.isdecimal()
        and len(length) <= _LENGTH_DIGITS_MAX
        and int(length) <= PROVISIONAL_BODY_BYTES_MAX
        and _READING_HEADERS.isdisjoint(headers)
        and EXTRACT_ARCHIVE not in headers
    )
