"""Stores when each access key was last used in each region, to within an hour. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.records import Record
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.regions.entities import EntityKind, latest_or_deleted, put_entity
from rucket.state.replay_versions import KEY_USES_VERSION
from rucket.state.rows import Codec, find_access_key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import Entity, EntityWrite
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.outcomes import Rejected


HOUR_MS: Final = 60 * 60 * 1000


class KeyUse(Record, frozen=True):
    """The last recorded use of an access key. Only the first use in each hour is recorded.

    Attributes:
        instance: Distinguishes keys that had the same ID. See `instance_of`.
        service: ``s3``, ``iam`` or ``sts``.
    """

    instance: str
    used_ms: int
    service: str


KEY_USE: Final = EntityKind(
    77,
    "access-key-use",
    ("access_key_id", "region"),
    Codec(KeyUse),
    latest_or_deleted,
    KEY_USES_VERSION,
    affects_authorization=False,
)


def instance_of(snapshot: Snapshot, access_key_id: str) -> str | None:
    """Returns a value that distinguishes the current key with this ID from earlier keys.

    Returns None if no stored access key or service key has the ID.
    """
    access_key = find_access_key(snapshot, access_key_id)
    if access_key is not None:
        return str(access_key.created_hlc)
    record = SERVICE_KEY.get(snapshot, access_key_id)
    return None if record is None else record.instance


def is_newer_use(use: KeyUse, stored: KeyUse | None) -> bool:
    """Returns whether an access key's last-used record should be updated.

    This is the case if the new use is in a later hour or belongs to a newer key with the same ID.
    """
    if stored is None or stored.instance != use.instance:
        return True
    return use.used_ms // HOUR_MS > stored.used_ms // HOUR_MS


def last_use(snapshot: Snapshot, access_key_id: str) -> tuple[KeyUse, str] | None:
    """Returns the last use of a key and the region where it occurred, or None if never used."""
    instance = instance_of(snapshot, access_key_id)
    uses = [
        (KEY_USE.codec.decode(entity.value), entity.key.name)
        for entity in KEY_USE.entities_of(snapshot, access_key_id)
        if entity.value is not None
    ]
    current = [pair for pair in uses if pair[0].instance == instance]
    return max(current, key=lambda pair: pair[0].used_ms, default=None)


class KeyUseView:
    """The `View` of `KEY_USE`. It prevents a delayed write from replacing a more recent use."""

    def check(self, snapshot: Snapshot, writes: Sequence[EntityWrite]) -> Rejected | None:
        """Accepts all writes. `write` skips outdated ones, so that they do not fail the batch."""
        del snapshot, writes
        return None

    def write(self, entities: Sequence[Entity], region: str, transaction: Transaction) -> None:
        """See `View.write`."""
        del region
        for entity in entities:
            stored = KEY_USE.get(transaction, entity.key.owner, entity.key.name)
            if entity.value is None or is_newer_use(KEY_USE.codec.decode(entity.value), stored):
                put_entity(transaction, entity)

    def merge(self, entities: Sequence[Entity], transaction: Transaction) -> bool:
        """See `View.merge`."""
        return sum(KEY_USE.merge(transaction, entity) for entity in entities) > 0

    def problems(self, snapshot: Snapshot, entity: Entity) -> list[str]:
        """See `View.problems`. No rows are derived from usage records."""
        del snapshot, entity
        return []
