"""The records that describe requests for bucket settings and identities. Performs no I/O."""

from __future__ import annotations

import msgspec

from rucket.model.records import Hlc, Record, StreamPosition, VersionName


class Dependency(Record, frozen=True):
    """What a grant must follow in one region.

    Attributes:
        removal_hlc: The region's last deletion or overwrite in the scope of the grant, or 0.
        position: The region's log position at that time. If its log no longer has this position,
            the region has lost changes.
        overwrites: The buckets in which the region has overwritten an object that it had not
            received. Such a write is not a removal yet, so all of the bucket's changes up to the
            timestamp must arrive. An empty name stands for all buckets.
    """

    removal_hlc: Hlc
    position: StreamPosition
    overwrites: dict[str, Hlc] = msgspec.field(default_factory=dict)


class UnsentWrite(Record, frozen=True):
    """A version that may not have reached all of the regions that take part in a grant."""

    bucket_name: str
    key: str
    version: VersionName


class UnsentWrites(Record, frozen=True):
    """The unsent writes in the scope of a grant. A long backlog is not listed completely."""

    writes: tuple[UnsentWrite, ...] = ()
    is_complete: bool = True

    def __bool__(self) -> bool:
        return bool(self.writes) or not self.is_complete


class DependencyQuery(Record, frozen=True):
    """The details of a granting region's request for a `Dependency`.

    Attributes:
        regions: The regions that take part in the grant.
        unsent: The unsent writes of the other regions, as far as they are known.
        relay_to: The region that must respond instead, because the sender cannot reach it.
    """

    regions: tuple[str, ...] = ()
    unsent: UnsentWrites = UnsentWrites()
    relay_to: str = ""


Dependencies = dict[str, Dependency]
"""The dependency in each region that was reachable when a change was made."""


class SettingRequest(Record, frozen=True):
    """One region's last change to a setting, or its last request that changed nothing there.

    Attributes:
        value: The value that a repetition asked for, or a digest of the value that a change wrote.
            None stands for a deletion. A change of a policy's default version keeps its value.
        repeated_hlc: For a repetition, the timestamp of the setting in that region. It is also set
            for a new default version with the same document, which is written although it repeats.
        owner_id: The owner of the bucket, because two owners can use one name during an outage.
        seen: The timestamps of the other requests for this setting that the region had received.
        kept: For a request that replaced all attachments of a holder, the names that it kept.
    """

    value: bytes | None
    repeated_hlc: Hlc = 0
    owner_id: str = ""
    seen: dict[str, Hlc] = msgspec.field(default_factory=dict)
    dependencies: Dependencies = msgspec.field(default_factory=dict)
    kept: tuple[str, ...] = ()
