"""Explains why access was denied, for clients that ask for the reason."""

from __future__ import annotations

from typing import Final

import msgspec

EXPLAIN_HEADER: Final = "x-rucket-explain"
"""The request header that asks for an explanation. Its value is ``true``."""

DENIAL_HEADER: Final = "x-rucket-denial"
"""The response header that contains a `Denial` as ASCII JSON."""


class Denial(msgspec.Struct, frozen=True):
    """The reason why a request was denied.

    Attributes:
        reason: A stable name for the deciding rule, as in the audit log.
        policy: The name of the deciding policy. Empty if no policy matched.
        statement: The Sid of the deciding statement, or else its 1-based position.
        message: The same information, written out in complete sentences.
    """

    action: str
    resource: str
    reason: str
    policy: str
    statement: str
    message: str
