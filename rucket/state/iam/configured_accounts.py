"""Records the configured users whose canonical IDs are derived from their names. No I/O.

Such a user gets the same ID as every earlier user with that name. The record shows whether the
earlier user was removed from the settings (`rucket.service.identity.namesakes`).
"""

from __future__ import annotations

from typing import Final

from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.model.records import Record
from rucket.state.regions.entities import EntityKind, latest_or_present
from rucket.state.rows import Codec


class ConfiguredAccount(Record, frozen=True):
    """What one region's settings last said about a canonical ID.

    Attributes:
        fingerprint: An HMAC of the user's last key and secret. Empty if they are unknown.
    """

    fingerprint: bytes
    is_removed: bool = False


CONFIGURED_ACCOUNT: Final = EntityKind(
    114,
    "configured-account",
    ("canonical_id", "region"),
    Codec(ConfiguredAccount),
    latest_or_present,
    BOUND_GRANTS_VERSION,
)
