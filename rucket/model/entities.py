"""The record types for replicated entities, shared by index rows, commands and messages."""

from __future__ import annotations

from typing import Annotated

import msgspec

from rucket.model.records import Hlc, Record

KindNumber = Annotated[int, msgspec.Meta(ge=0, lt=1 << 16)]
"""Identifies a kind of entity. Stored as a u16 in row keys."""


class EntityKey(Record, frozen=True):
    """Identifies an entity.

    Attributes:
        owner: the ID of the entity's owner, such as a user.
        name: distinguishes entities with the same kind and owner. Empty for a singleton.
    """

    kind: KindNumber
    owner: str
    name: str = ""


class EntityWrite(Record, frozen=True):
    """A new value for an entity.

    The entity's kind determines how the value is encoded. A value of None deletes the entity.
    """

    key: EntityKey
    value: bytes | None


class Entity(Record, frozen=True):
    """The state of an entity.

    Attributes:
        value: the encoded value, whose format depends on the entity's kind. None means that the
            entity was deleted.
        hlc: the timestamp of the write.
        inferred_hlc: 0 for an explicit write. If the value was instead inferred from a complete
            user record, this is the timestamp of that record. In that case, `hlc` is the timestamp
            of the newest explicit write that the value supersedes
            (`rucket.state.users.legacy_users`).
    """

    key: EntityKey
    value: bytes | None
    hlc: Hlc
    inferred_hlc: Hlc = 0

    @property
    def newest_hlc(self) -> int:
        """The later of `hlc` and `inferred_hlc`."""
        return max(self.hlc, self.inferred_hlc)
