"""The requests that clients sent to several regions, with their responses."""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

ROOT: Final = "root"
ANONYMOUS: Final = "anonymous"
ABSENT: Final = ""
"""The value of a missing object, attribute or setting."""

TAGS: Final = "tags"
ACL: Final = "acl"
HOLD: Final = "hold"
RETENTION: Final = "retention"
LOCKS: Final = (HOLD, RETENTION)
PUBLIC: Final = "public"
ON: Final = "on"

POLICY: Final = "policy"
LIFECYCLE: Final = "lifecycle"
VERSIONING: Final = "versioning"
OBJECT_LOCK: Final = "object-lock"
PLACEMENT: Final = "placement"
BLOCK: Final = "public-access-block"
ENABLED: Final = "Enabled"
SUSPENDED: Final = "Suspended"
PRIVATE: Final = "private/"
"""The prefix that only the policy `PUBLIC` opens."""

DENYING: Final = "denying"
EXPIRING: Final = "expiring"
OVERWRITTEN: Final = "overwritten"


class Kind(enum.Enum):
    """What a request means to the checker. Several API operations can have the same kind."""

    WRITE = enum.auto()
    COPY = enum.auto()
    """Copies an object within its bucket, in one request or as a multipart upload."""

    DELETE = enum.auto()
    DELETE_VERSION = enum.auto()
    SET_ATTRIBUTE = enum.auto()
    SET = enum.auto()
    """Stores or deletes a setting of a bucket or an identity."""

    CREATE_BUCKET = enum.auto()
    DELETE_BUCKET = enum.auto()
    RESTORE = enum.auto()
    """Restores a version that lost a conflict."""

    ADMINISTER = enum.auto()
    """Makes a change whose result no rule models."""

    READ = enum.auto()
    READ_ATTRIBUTE = enum.auto()
    GET = enum.auto()
    """Reads a setting."""

    PROBE = enum.auto()
    """Tries a permission."""

    LIST_BUCKETS = enum.auto()
    LIST_VERSIONS = enum.auto()
    LIST_CONFLICTS = enum.auto()


QUERIES: Final = frozenset(
    {
        *(Kind.READ, Kind.READ_ATTRIBUTE, Kind.GET, Kind.PROBE),
        *(Kind.LIST_BUCKETS, Kind.LIST_VERSIONS, Kind.LIST_CONFLICTS),
    }
)


SETTING_CHANGES: Final = frozenset(
    {Kind.SET, Kind.CREATE_BUCKET, Kind.DELETE_BUCKET, Kind.ADMINISTER}
)


class Effect(enum.Enum):
    """What a change to a bucket or an identity does while a region does not confirm it."""

    ORDINARY = "ordinary"
    """It gets 503, unless it changes nothing or the absent region cannot have its item yet."""

    CREATION = "creation"
    """It creates a bucket, an identity or a further key, and succeeds."""

    WITHDRAWAL = "withdrawal"
    """It takes effect in its region at once, and gets 503."""

    LOCAL = "local"
    """It needs no other region, like the start of a session."""


class Requirement(NamedTuple):
    """A setting, and those of its values that permit a request."""

    subject: str
    item: str
    values: frozenset[str]


class Entry(NamedTuple):
    """An entry in a list of buckets, versions or conflicts.

    Attributes:
        subject: The bucket or identity.
        item: The key or setting.
        etag: Empty for anything but a version with data.
        reason: Why a setting is listed as a conflict.
    """

    subject: str
    item: str = ""
    version: str = ""
    etag: str = ""
    reason: str = ""


@dataclass(slots=True, eq=False)
class Call:
    """One request and its response. A request that changes several items has a call for each.

    Attributes:
        action: The name of the API operation.
        subject: The bucket or identity.
        item: The key or setting.
        value: The value to store. For an object, this is an ID that no other write has.
        parent: The identity to which the subject belongs, if the subject is a key.
        source: For a copy, the key that it reads, unless that is its own key.
        attribute: The attribute of an object that the request changes or reads.
        attributes: The attributes that a new object gets.
        version: The version that the request names, or that its response has assigned.
        expected: For a conditional write, the value that it replaces.
        requires: For a probe, all settings that must permit it.
        refusals: The error codes that the API defines for this request in some state.
        status: The HTTP status, or 0 without a response.
        message: The explanation of a 503.
        found: The value that a query has returned.
        body: For a read, the ID of the write that uploaded the data.
    """

    kind: Kind
    action: str
    region: str
    subject: str = ""
    item: str = ""
    value: str = ABSENT
    actor: str = ROOT
    effect: Effect = Effect.ORDINARY
    parent: str = ""
    source: str = ""
    attribute: str = ""
    attributes: Mapping[str, str] = field(default_factory=dict)
    version: str = ""
    expected: str | None = None
    requires: tuple[Requirement, ...] = ()
    refusals: tuple[str, ...] = ()
    started_s: float = 0.0
    ended_s: float = math.inf
    status: int = 0
    code: str = ""
    message: str = ""
    found: str = ABSENT
    body: str = ""
    etag: str = ""
    entries: tuple[Entry, ...] = ()

    def __post_init__(self) -> None:
        """Derives the effect that follows from the kind."""
        if self.kind is Kind.CREATE_BUCKET:
            self.effect = Effect.CREATION

    @property
    def is_done(self) -> bool:
        """Whether the request was acknowledged."""
        return HTTPStatus.OK <= self.status < HTTPStatus.MULTIPLE_CHOICES

    @property
    def is_refused(self) -> bool:
        """Whether the response says that nothing has changed."""
        return HTTPStatus.MULTIPLE_CHOICES <= self.status < HTTPStatus.INTERNAL_SERVER_ERROR

    @property
    def is_unavailable(self) -> bool:
        """Whether the response asks the client to try again later."""
        return self.status == HTTPStatus.SERVICE_UNAVAILABLE

    @property
    def is_unknown(self) -> bool:
        """Whether the request may or may not have taken effect."""
        return not (self.is_done or self.is_refused)

    def __str__(self) -> str:
        """Formats the call as one line."""
        request = [
            self.action,
            "/".join(filter(None, (self.subject, self.item))),
            self.value and f"= {self.value}",
            self.source and f"from {self.source}",
            *(f"{name}={value}" for name, value in self.attributes.items() if value),
            self.version and f"version {self.version}",
            self.expected is not None and f"if {self.expected or 'absent'}",
            self.actor != ROOT and f"as {self.actor}",
        ]
        response = [
            str(self.status or "no response"),
            self.code,
            self.message and f"({self.message})",
            self.found,
            self.body not in {"", self.found} and f"with the data of {self.body}",
            self.kind.name.startswith("LIST") and f"{len(self.entries)} entries",
        ]
        sent, received = (" ".join(it for it in parts if it) for parts in (request, response))
        return f"{self.started_s:.3f}..{self.ended_s:.3f} {self.region}: {sent} -> {received}"


@dataclass(slots=True)
class RegionHistory:
    """All calls of a run, in the order in which they started.

    Attributes:
        contested_names: The bucket names that clients create and delete throughout the run. Every
            other bucket is created once, and has reached all regions before clients use it there.
        aliases: For a setting, the other names under which its conflicts may be listed. For
            example, a membership concerns both a user and a group.
    """

    calls: list[Call] = field(default_factory=list)
    contested_names: set[str] = field(default_factory=set)
    aliases: dict[tuple[str, str], tuple[str, ...]] = field(default_factory=dict)

    def of_kind(self, *kinds: Kind) -> list[Call]:
        """Returns the calls of some kinds."""
        return [call for call in self.calls if call.kind in kinds]

    def by_item(self, *kinds: Kind) -> dict[tuple[str, str], list[Call]]:
        """Groups the calls of some kinds by subject and item, leaving out the contested names."""
        groups: dict[tuple[str, str], list[Call]] = {}
        for call in self.of_kind(*kinds):
            if not self.contested_name(call.subject):
                groups.setdefault((call.subject, call.item), []).append(call)
        return groups

    def contested_name(self, bucket: str) -> str:
        """Returns the contested name that a bucket has, or had before it was renamed."""
        names = self.contested_names
        return next((it for it in names if bucket == it or bucket.startswith(f"{it}-")), "")
