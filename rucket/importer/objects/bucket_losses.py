"""Names what a source bucket has besides its versions, and Rucket's bucket lacks."""

from __future__ import annotations

import re
from contextlib import closing
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.importer.objects.connection import RejectedError, TransientError
from rucket.importer.objects.losses import grants_others_access

if TYPE_CHECKING:
    from rucket.importer.objects.connection import S3Connection
    from rucket.importer.objects.source import SourceBucket
    from rucket.importer.objects.target import TargetBucket

_COMMENT: Final = re.compile(rb"<!--.{0,1000}?-->", re.DOTALL)  # MinIO sends examples in comments.
_LISTING: Final = re.compile(rb"<(?:\w+:)?ListBucketResult")
_ELEMENT: Final = re.compile(rb"<(?:\w+:)?(\w{1,64})")
_LOCK_ELEMENTS: Final = frozenset(
    b"""
    Days DefaultEventHold DefaultRetention Mode ObjectLockConfiguration ObjectLockEnabled Rule Years
    """.split()
)
_LOCK_FIELDS_MAX: Final = 10


class _Setting(NamedTuple):
    """`pattern` matches the subresource's document if the setting is in use."""

    subresource: str
    pattern: bytes
    label: str
    is_available: bool = True


_SETTINGS: Final = (
    _Setting("policy", rb'"Statement"', "a policy"),
    _Setting("acl", b"", "ACL grants"),
    _Setting("publicAccessBlock", rb">true<", "a public access block"),
    _Setting("ownershipControls", rb">BucketOwner", "ownership controls"),
    _Setting("encryption", rb"<SSEAlgorithm>", "default encryption"),
    _Setting("encryption", rb">aws:kms", "SSE-KMS by default"),
    _Setting("object-lock", rb"<Mode>", "a default retention"),
    _Setting("lifecycle", rb"<Rule>", "lifecycle rules"),
    _Setting("cors", rb"<CORSRule>", "CORS rules"),
    _Setting("website", rb"<(IndexDocument|RedirectAllRequestsTo)>", "a website"),
    _Setting("tagging", rb"<Tag>", "tags"),
    _Setting("notification", rb"<Event>", "notifications"),
    _Setting("replication", rb"<Rule>", "replication rules"),
    _Setting("logging", rb"<TargetBucket>[^<]", "access logs"),
    _Setting("object-lock", rb"<DefaultEventHold", "a default event hold", is_available=False),
    _Setting("versioning", rb"<MfaDelete>Enabled", "MFA delete", is_available=False),
    _Setting("notification", rb"<EventBridge", "EventBridge events", is_available=False),
    _Setting("requestPayment", rb">Requester<", "Requester Pays", is_available=False),
    _Setting("accelerate", rb">Enabled<", "transfer acceleration", is_available=False),
    _Setting("abac", rb">Enabled<", "attribute-based access control"),
    _Setting("inventory", rb"<Id>", "inventories", is_available=False),
    _Setting("analytics", rb"<Id>", "analytics", is_available=False),
    _Setting("metrics", rb"<Id>", "request metrics", is_available=False),
    _Setting("intelligent-tiering", rb"<Id>", "Intelligent-Tiering", is_available=False),
    _Setting("metadataConfiguration", rb"<TableStatus>", "metadata tables", is_available=False),
    _Setting("uploads", rb"<UploadId>", "incomplete multipart uploads", is_available=False),
)


async def bucket_losses(source: SourceBucket, target: TargetBucket) -> list[str]:
    """Returns the warnings. A setting that both buckets have is not compared further."""
    documents: dict[str, bytes | None] = {}
    missing, dropped = [], []
    for setting in _SETTINGS:
        name = setting.subresource
        if name not in documents:
            documents[name] = await _read(source.connection, source.name, name)
        if not _is_used(setting, documents[name]):
            continue
        if not setting.is_available:
            dropped.append(setting.label)
        elif not _is_used(setting, await _read(target.connection, target.name, name)):
            missing.append(setting.label)
    lock_fields = set(_ELEMENT.findall(documents["object-lock"] or b"")) - _LOCK_ELEMENTS
    shown = sorted(lock_fields)[:_LOCK_FIELDS_MAX]
    dropped += [f"the Object Lock field {each.decode()}" for each in shown]
    unknown = [name for name, document in documents.items() if document is None]
    return [
        text.format(", ".join(names))
        for names, text in (
            (missing, "Rucket's bucket lacks these settings of the source, so set them: {}"),
            (dropped, "The source has these features, which the import does not carry over: {}"),
            (unknown, "These settings of the source are unreadable, and may be lost: {}"),
        )
        if names
    ]


def _is_used(setting: _Setting, document: bytes | None) -> bool:
    if setting.subresource == "acl":
        return grants_others_access(document or b"")
    return re.search(setting.pattern, document or b"") is not None


async def _read(connection: S3Connection, bucket: str, name: str) -> bytes | None:
    """Returns empty bytes if the bucket has no such setting, and None if that is unknown."""
    # A store that does not know the subresource may list the bucket instead, which can be slow.
    query = {name: "", "max-keys": "0"}

    async def attempt() -> bytes:
        with closing(await connection.open("GET", bucket, query)) as response:
            return (await connection.collect(response)).body

    try:
        body = await connection.retry(attempt, is_brief=True)
    except RejectedError as error:
        return None if error.status == HTTPStatus.FORBIDDEN else b""
    except TransientError:
        return None
    return b"" if _LISTING.search(body) else _COMMENT.sub(b"", body)
