"""The documents of the object import protocol, which the server and the command share.

`docs/internals/object-import.md` describes the operations that exchange them.
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import TYPE_CHECKING, Annotated, Final, Literal

import msgspec

from rucket.model.encoding.decoders import json_decoder
from rucket.model.records import Checksum, Retention, SizeBytes  # noqa: TC001 -- read by msgspec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo

IMPORT: Final = "import"
"""The name of the `ImportState` document in `BucketInfo.configurations`."""

ADDITIONS: Final = "adding"
"""The pass ID for adding versions after an import has ended. Such a request changes no existing
version, and cannot displace the current version of a key."""

CHANGES_MAX: Final = 256
MANIFEST_BYTES_MAX: Final = 4 * 1024 * 1024
BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
"""The limit for the object data in a request with several changes."""

OPAQUE_ETAG_SUFFIX: Final = "-1"
"""Marks an imported ETag that looks like an MD5 digest, but does not derive from the data."""

MANIFEST_LENGTH: Final = struct.Struct(">I")

_Time = Annotated[int, msgspec.Meta(ge=0, lt=2**47)]
_Order = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class ImportState(msgspec.Struct, frozen=True):
    """The import into a bucket.

    Attributes:
        source: Identifies the source bucket. It must not contain credentials.
        pass_id: The only pass that may change the bucket.
        region: The region that runs the import, or an empty string without other regions.
        changed_ms, changed_hlc: The time at which the last pass began or the import ended.
    """

    phase: Literal["none", "running", "finished", "abandoned"] = "none"
    source: str = ""
    pass_id: str = ""
    pass_count: int = 0
    started_ms: int = 0
    changed_ms: int = 0
    region: str = ""
    changed_hlc: int = 0


class BucketModes(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The behaviors that an empty bucket adopts before its first pass.

    Attributes:
        is_new: Whether the client has created the bucket. Any other bucket adopts the behaviors
            only if it has neither an ACL nor an Object Ownership setting.
    """

    ignores_acls: bool = False
    strips_slashes: bool = False
    expires_uploads: bool = False
    is_new: bool = False


class ImportControl(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Begins a pass from `source`, finishes the import after `pass_id`, or abandons the import."""

    action: Literal["begin", "finish", "abandon"]
    source: Annotated[str, msgspec.Meta(max_length=1024)] = ""
    pass_id: Annotated[str, msgspec.Meta(max_length=64)] = ""
    modes: BucketModes | None = None


class ImportedPart(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A part of a multipart object. `checksum` uses the algorithm of the object's checksum."""

    number: Annotated[int, msgspec.Meta(ge=1, le=10_000)]
    size_bytes: SizeBytes
    checksum: str = ""


class _Change(
    msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True, tag_field="action"
):
    key: str
    version_id: str


class PutVersion(_Change, frozen=True, tag="put"):
    """Stores a version or delete marker, replacing a different imported version with its ID.

    Attributes:
        order: Sorts the versions of a key, and the greatest is current. It is an HLC timestamp in
            the past. The default is `modified_ms << 16`.
        etag: The source's ETag without quotes.
        etag_is_md5: Whether the ETag derives from the data, so that the server can verify it.
        headers: Content headers and `x-amz-meta-*` headers, with lowercase names. Values are the
            bytes of the source's response, decoded as Latin-1.
        legal_hold: None if the version has never had a legal hold.
        upload_id: The upload that holds the data. If it is empty, the data is in the request.
        piece_etags: The ETags that the server returned for the upload's pieces, in order.
    """

    modified_ms: _Time
    order: _Order = 0
    is_delete_marker: bool = False
    size_bytes: SizeBytes = 0
    etag: str = ""
    etag_is_md5: bool = True
    checksum: Checksum | None = None
    parts: tuple[ImportedPart, ...] = ()
    headers: dict[str, str] = {}
    storage_class: str = "STANDARD"
    tags: dict[str, str] = {}
    retention: Retention | None = None
    legal_hold: bool | None = None
    upload_id: str = ""
    piece_etags: tuple[str, ...] = ()


class UpdateVersion(_Change, frozen=True, tag="update"):
    """Replaces the tags, retention and legal hold of an imported version."""

    tags: dict[str, str] = {}
    retention: Retention | None = None
    legal_hold: bool | None = None


class RemoveVersion(_Change, frozen=True, tag="remove"):
    """Permanently deletes a version or delete marker that this import has created."""


Change = PutVersion | UpdateVersion | RemoveVersion


class ChangeResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of a change, which is durable unless it has failed.

    Attributes:
        is_verified: Whether the server has matched the data with the source's ETag or checksum.
        code, message: The S3 error of a failed change.
    """

    status: Literal["changed", "unchanged", "failed"]
    is_verified: bool = False
    code: str = ""
    message: str = ""


class StoredVersion(msgspec.Struct, frozen=True, omit_defaults=True):
    """A version in the destination.

    Attributes:
        is_imported: Whether the bucket's import created the version.
        has_misleading_etag: Whether clients would take the ETag for a digest that it may not be.
    """

    key: str
    version_id: str
    modified_ms: int
    order: int
    is_imported: bool
    is_delete_marker: bool = False
    size_bytes: int = 0
    etag: str = ""
    tags: dict[str, str] = {}
    retention: Retention | None = None
    legal_hold: bool | None = None
    has_misleading_etag: bool = False


class StoredVersions(msgspec.Struct, frozen=True):
    """A page of versions by key, newest first. `next` is empty on the last page."""

    versions: list[StoredVersion]
    next: str = ""


_NO_IMPORT: Final = ImportState()
_decode_state: Final = lru_cache(maxsize=256)(json_decoder(ImportState).decode)


def import_of(bucket: BucketInfo) -> ImportState:
    """Returns the state of the import into a bucket."""
    document = bucket.configurations.get(IMPORT)
    return _NO_IMPORT if document is None else _decode_state(document)


def is_importing(bucket: BucketInfo) -> bool:
    """Returns whether an import has exclusive write access to a bucket."""
    return import_of(bucket).phase == "running"


def import_end_hlc(bucket: BucketInfo) -> int:
    """Returns when a bucket's import ended, which is in the far future while the import runs."""
    return 2**63 if is_importing(bucket) else import_of(bucket).changed_hlc


def encode_manifest(changes: Sequence[Change]) -> bytes:
    """Returns the start of a request body. The data of the changes must follow in order."""
    manifest = msgspec.json.encode(changes)
    return MANIFEST_LENGTH.pack(len(manifest)) + manifest
