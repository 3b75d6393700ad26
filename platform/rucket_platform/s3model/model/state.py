"""What the model knows about the keys below one prefix of a bucket."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket_platform.s3model.model.content import Content

if TYPE_CHECKING:
    from datetime import datetime

CONTENT_HEADERS = {
    "CacheControl": "cache-control",
    "ContentDisposition": "content-disposition",
    "ContentEncoding": "content-encoding",
    "ContentLanguage": "content-language",
    "ContentType": "content-type",
    "Expires": "expires",
    "WebsiteRedirectLocation": "x-amz-website-redirect-location",
}


@dataclass(frozen=True, slots=True)
class Properties:
    """What a client stores with an object, apart from its content."""

    headers: dict[str, str] = field(default_factory=dict)
    metadata: dict[str, str] = field(default_factory=dict)
    tags: dict[str, str] = field(default_factory=dict)
    storage_class: str = "STANDARD"


type Grants = frozenset[tuple[str, str]]
"""The grantee and permission of each entry of an ACL, except the owner's entry."""


class Retention(NamedTuple):
    """A version's retention. The date of a default retention is approximate."""

    mode: str
    until: datetime
    is_default: bool = False


@dataclass(frozen=True, slots=True)
class Protection:
    """What protects a version, or the version that an upload will create.

    Attributes:
        owner: The caller that owns the version, or an empty string for the bucket's owner.
        customer_key: The MD5 digest of the SSE-C key, if there is one.
        is_encrypted: Whether the store must report SSE-S3.
    """

    retention: Retention | None = None
    is_held: bool = False
    grants: Grants = frozenset()
    owner: str = ""
    customer_key: str = ""
    is_encrypted: bool = False


@dataclass(slots=True)
class Settings:
    """What protects a bucket. Programs first undo the stricter defaults of Amazon S3.

    Attributes:
        statements: The statements of the bucket policy.
        blocks: The public access blocks that are on.
        unavailable: The settings outside the model that even the owner could not store.
    """

    statements: list[dict[str, Any]] = field(default_factory=list)
    grants: Grants = frozenset()
    blocks: frozenset[str] = frozenset()
    ownership: str = ""
    has_lock: bool = False
    default_retention: dict[str, Any] = field(default_factory=dict)
    is_encrypted: bool = False
    cors_rules: list[dict[str, Any]] = field(default_factory=list)
    unavailable: frozenset[str] = frozenset()

    @property
    def has_acls(self) -> bool:
        """Whether ACLs are enabled."""
        return self.ownership != "BucketOwnerEnforced"


@dataclass(slots=True)
class Site:
    """What is known about the store and its accounts. An empty string means unavailable.

    Attributes:
        domain: The domain below which the store serves virtual-hosted addresses.
        owner_id: The canonical ID of the bucket's owner.
        second_id: The canonical ID of the second account.
        may_trust_client: Whether the store may be configured to treat the client as its proxy.
    """

    has_tls: bool = False
    domain: str = ""
    owner_id: str = ""
    second_id: str = ""
    may_trust_client: bool = False


@dataclass(slots=True)
class Timing:
    """When a write happened. The store chooses the timestamp, so the model only limits it.

    Attributes:
        started_s: The client's monotonic time before the first request of the write.
        finished_s: The client's monotonic time after the last response.
        server_time: The Date header of that response.
        not_before: The earliest timestamp that is consistent with the key's previous write.
        reported: The timestamp that the store first reported in a "header" and in a "listing".
    """

    started_s: float
    finished_s: float
    server_time: datetime | None
    not_before: datetime | None = None
    reported: dict[str, datetime] = field(default_factory=dict)


@dataclass(eq=False, slots=True)
class Version:
    """A version of an object, or a delete marker.

    Attributes:
        writer: The operation that created the version.
        id: The version ID, or None until the store has revealed it.
        parts: The number and size of each part, or None if AWS leaves the layout open.
        checksums: The checksums that the store must return, by algorithm.
    """

    key: str
    writer: str
    timing: Timing
    id: str | None = "null"
    is_marker: bool = False
    content: Content = Content()  # noqa: RUF009 -- immutable
    etag: str = ""
    properties: Properties = Properties()
    parts: dict[int, int] | None = field(default_factory=dict)
    checksums: dict[str, str] = field(default_factory=dict)
    protection: Protection = Protection()


@dataclass(frozen=True, slots=True)
class Part:
    """An uploaded part."""

    content: Content
    etag: str


@dataclass(eq=False, slots=True)
class Upload:
    """A multipart upload. It stays in the model after it has been completed or aborted."""

    key: str
    id: str
    timing: Timing
    properties: Properties
    algorithm: str
    is_composite: bool
    parts: dict[int, Part] = field(default_factory=dict)
    replaced_parts: dict[int, Part] = field(default_factory=dict)
    is_open: bool = True
    is_completed: bool = False
    protection: Protection = Protection()

    def set_part(self, number: int, part: Part) -> None:
        """Add a part, or replace the part with the same number."""
        if number in self.parts:
            self.replaced_parts[number] = self.parts[number]
        self.parts[number] = part


@dataclass(frozen=True, slots=True)
class Cursor:
    """The end of a truncated page.

    Attributes:
        markers: The parameters that request the next page.
        name: The last key or common prefix that has been listed.
        listed: The versions or uploads of that key that have been listed.
        empty_pages: The number of consecutive pages without entries.
    """

    operation: str
    markers: dict[str, Any]
    name: str = ""
    listed: frozenset[Version | Upload] | None = None
    empty_pages: int = 0


@dataclass(slots=True)
class Bucket:
    """The state of the model.

    Attributes:
        versioning: "", "Enabled" or "Suspended".
        is_own: Whether the run created the bucket, which therefore has default settings.
        versions: The versions of every key that has been used, from oldest to newest.
        removed: The key and ID of each version that has been deleted permanently.
        former_etags: The ETag that each key had before it was last overwritten or deleted.
        changed_s: When the latest write or deletion of each key started.
        has_tagging: Whether the store has shown that it supports tags.
        lacks_sse_s3: Whether the store has refused a valid request for SSE-S3.
        alternatives: The other states that all responses so far allow.
        is_protected: Whether the program controls the bucket's protections.
        neighbor: The program's other bucket, for copies between buckets.
    """

    name: str
    prefix: str = ""
    versioning: str = ""
    is_own: bool = True
    exists: bool = True
    versions: dict[str, list[Version]] = field(default_factory=dict)
    removed: list[tuple[str, str]] = field(default_factory=list)
    former_etags: dict[str, str] = field(default_factory=dict)
    changed_s: dict[str, float] = field(default_factory=dict)
    uploads: list[Upload] = field(default_factory=list)
    cursor: Cursor | None = None
    has_tagging: bool = False
    lacks_sse_s3: bool = False
    alternatives: list[Bucket] = field(default_factory=list)
    is_protected: bool = False
    settings: Settings = field(default_factory=Settings)
    site: Site = field(default_factory=Site)
    neighbor: Bucket | None = field(default=None, repr=False, compare=False)

    def named(self, parameters: dict[str, Any]) -> Bucket:
        """Return the bucket of a request or of a copy's source, which is by default this bucket."""
        is_other = self.neighbor and parameters.get("Bucket") == self.neighbor.name
        return self.neighbor if self.neighbor and is_other else self

    def find(self, key: str, version_id: str | None = None) -> Version | None:
        """Return a version or delete marker, by default the newest."""
        versions = reversed(self.versions.get(key, ()))
        return next((one for one in versions if version_id in {None, one.id}), None)

    def current(self, key: str) -> Version | None:
        """Return the object that a read without a version ID finds."""
        version = self.find(key)
        return None if version is None or version.is_marker else version

    def note_change(self, key: str, started_s: float) -> None:
        """Record that a key is about to be overwritten or deleted."""
        self.changed_s[key] = max(started_s, self.changed_s.get(key, started_s))
        if current := self.current(key):
            self.former_etags[key] = current.etag

    def remove(self, key: str, version_id: str) -> None:
        """Delete a version permanently, if it exists."""
        versions = self.versions.setdefault(key, [])
        if version := self.find(key, version_id):
            versions.remove(version)
            self.removed.append((key, version_id))
