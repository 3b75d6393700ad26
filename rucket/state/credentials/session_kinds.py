"""The entity kinds that support temporary credentials. Sessions are not stored. No I/O."""

from __future__ import annotations

from typing import Any, Final

from rucket.model.records import Record
from rucket.state.regions.entities import (
    EntityKind,
    latest_or_deleted,
    latest_or_present,
)
from rucket.state.replay_versions import GUARANTEES_VERSION, SESSIONS_VERSION
from rucket.state.rows import Codec


class SessionKey(Record, frozen=True):
    """A key that encrypts session tokens.

    Attributes:
        secret: The key material. In the log and the index it is wrapped with the region's sealing
            key. It is sent to other regions without that wrapping, like the secret of an access
            key.
        created_ms: The creation time. The newest active key encrypts new tokens.
        is_active: Whether every region has received the key.
        retired_ms: The time at which every region had a newer active key, or 0.
    """

    secret: bytes
    created_ms: int
    is_active: bool = False
    retired_ms: int = 0


SESSION_KEY: Final = EntityKind(
    60, "session-key", ("key_id",), Codec(SessionKey), latest_or_deleted, SESSIONS_VERSION
)

REVOCATION: Final = EntityKind(
    61,
    "session-revocation",
    ("scope", "id"),
    Codec(bool),
    latest_or_present,
    SESSIONS_VERSION,
    repeat_rule=bool,
)
"""A revocation marker. A session is revoked if a node issued it before seeing this marker.

See `rucket.service.sessions.revocation`.
"""

KNOWN_SUBJECT: Final = EntityKind(
    112,
    "known-subject",
    ("digest",),
    Codec(bool),
    latest_or_present,
    GUARANTEES_VERSION,
    affects_authorization=False,
)
"""Marks an issuer's subject, user name or email address that has signed in, by its SHA-256."""

SESSION_KINDS: Final[dict[int, EntityKind[Any]]] = {
    kind.number: kind for kind in (SESSION_KEY, REVOCATION, KNOWN_SUBJECT)
}
