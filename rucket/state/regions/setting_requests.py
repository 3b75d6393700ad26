"""Stores each region's last requests for a setting of a bucket or an identity. No I/O.

::

    ENTITIES   kind 110, setting, region                  the region's last change
               kind 110, setting, region + "/repeated"    its last request that changed nothing

The row of a setting keeps only the last change. These entities add what each request had seen and
what it must follow. Each entity has a single writer, so it needs no merge rule of its own. A change
travels in the same batch as its row (`rucket.state.grants.request_recording`).
"""

from __future__ import annotations

import hashlib
import json
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.encoding.decoders import json_decoder
from rucket.model.entities import EntityKey
from rucket.model.setting_requests import SettingRequest
from rucket.ports.index import Table
from rucket.state.commands import PutBucketConfiguration
from rucket.state.regions.entities import ENTITY, EntityKind, kind_prefix, latest_or_present
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import Codec, prefix_end

if TYPE_CHECKING:
    from rucket.model.entities import Entity, EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.state.commands import PutBucketVersioning

SETTING_REQUEST: Final = EntityKind(
    110,
    "setting-request",
    ("setting", "region"),
    Codec(SettingRequest),
    latest_or_present,
    GUARANTEES_VERSION,
)

BUCKET_SETTING: Final = -1
FIRST_KEY: Final = -2
"""The kind of a user's first access key, which gives its holder all permissions of the user."""

VERSIONING: Final = "versioning"
ALL_NAMES: Final = "\0"
"""The name of the setting that stands for all attachments of one holder."""

_ALL_NAMES_SUFFIX: Final = f",{json.dumps(ALL_NAMES)}]"
_REPEATED: Final = "/repeated"
_DIGEST_SIZE_BYTES: Final = 12


class Setting(NamedTuple):
    """Identifies a setting.

    Attributes:
        kind: The number of an entity kind, `BUCKET_SETTING` or `FIRST_KEY`.
        owner: The owner of the entity, the name of the bucket, or the ID of the key.
        name: The name of the entity, the name of the bucket's document, or `VERSIONING`.
    """

    kind: int
    owner: str
    name: str = ""

    @classmethod
    def of_entity(cls, key: EntityKey) -> Setting:
        """Returns the setting that an entity stores."""
        return cls(key.kind, key.owner, key.name)

    @classmethod
    def decode(cls, text: str) -> Setting:
        """The inverse of `encode`."""
        return json_decoder(cls).decode(text)

    def encode(self) -> str:
        """Returns the owner part of the keys of the setting's requests."""
        return json.dumps(self, separators=(",", ":"))

    @property
    def entity_key(self) -> EntityKey:
        """The key of the entity that stores the setting, which must belong to an identity."""
        return EntityKey(*self)

    def change_key(self, region: str) -> EntityKey:
        """Returns the key of a region's last change."""
        return SETTING_REQUEST.key(self.encode(), region)

    def repetition(self, region: str, request: SettingRequest) -> EntityWrite:
        """Builds the write that records a request which changes nothing in its region."""
        return SETTING_REQUEST.write(self.encode(), request, region + _REPEATED)


class Request(NamedTuple):
    """A stored request, with its value decoded."""

    entity: Entity
    content: SettingRequest

    @property
    def hlc(self) -> int:
        """The timestamp of the request."""
        return self.entity.hlc

    @property
    def region(self) -> str:
        """The region that received the request."""
        return self.entity.key.name.removesuffix(_REPEATED)

    @property
    def is_repetition(self) -> bool:
        """Whether the request changed nothing in its region."""
        return self.entity.key.name.endswith(_REPEATED)

    @property
    def replaces_all(self) -> bool:
        """Whether the request named all attachments of a holder."""
        return self.entity.key.owner.endswith(_ALL_NAMES_SUFFIX)

    @property
    def label(self) -> str:
        """The name of the request in `SettingRequest.seen`."""
        return self.entity.key.name + ("/all" if self.replaces_all else "")

    def has_seen(self, other: Request) -> bool:
        """Returns whether this request was made in knowledge of another request."""
        return self.content.seen.get(other.label, 0) >= other.hlc


def bucket_setting_of(command: PutBucketConfiguration | PutBucketVersioning) -> Setting:
    """Returns the setting that a command writes."""
    name = command.configuration if isinstance(command, PutBucketConfiguration) else VERSIONING
    return Setting(BUCKET_SETTING, command.bucket_name, name)


def digest_of(value: bytes | None) -> bytes | None:
    """Returns what a change stores in place of its value."""
    if value is None:
        return None
    return hashlib.blake2b(value, digest_size=_DIGEST_SIZE_BYTES).digest()


def requests_for(snapshot: Snapshot, setting: Setting) -> list[Request]:
    """Returns the last requests of all regions for one setting."""
    return _decoded(SETTING_REQUEST.entities_of(snapshot, setting.encode()))


def requested_settings(snapshot: Snapshot, kind: int, owner: str) -> list[Setting]:
    """Returns the settings of one kind and owner that have a request."""
    start = Setting(kind, owner).encode().removesuffix('"]')
    prefix = kind_prefix(SETTING_REQUEST.number) + start.encode()
    rows = snapshot.scan(Table.ENTITIES, prefix, prefix_end(prefix), sys.maxsize)
    owners = dict.fromkeys(ENTITY.decode(value).key.owner for _, value in rows)
    return [Setting.decode(each) for each in owners]


def _decoded(entities: list[Entity]) -> list[Request]:
    decode = SETTING_REQUEST.codec.decode
    return [Request(each, decode(each.value)) for each in entities if each.value is not None]
