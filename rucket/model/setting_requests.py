"""The records that describe requests for bucket settings and identities. Performs no I/O."""

from __future__ import annotations

import msgspec

from rucket.model.records import Hlc, Record, StreamPosition


class Dependency(Record, frozen=True):
    """What a grant must follow in one region.

    Attributes:
        removal_hlc: The region's last deletion or overwrite in the scope of the grant, or 0.
        position: The region's log position at that time. If its log no longer has this position,
            the region has lost changes.
    """

    removal_hlc: Hlc
    position: StreamPosition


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
