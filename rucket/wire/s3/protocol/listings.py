"""The shared parts of listings: parameters, owners, and the restore status of archived objects.
Source: S3 API Reference, "ListObjectsV2", "RestoreStatus".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES
from rucket.ports.index import Table, preload
from rucket.service.identity.users import display_name_of
from rucket.state.rows import find_object, object_row_key
from rucket.state.versions.archives import restoration_at
from rucket.wire.http.timestamps import format_iso8601

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import ObjectMetadata
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.service.s3.listing import ListedObject
    from rucket.wire.http.request_target import QueryParameters
    from rucket.wire.s3.protocol.operation import S3Request

KEYS_MAX = 1000
_NUMBER_MAX = 2**31 - 1
_DIGITS_MAX = 10
_ATTRIBUTES = "x-amz-optional-object-attributes"
_RESTORE_STATUS = "RestoreStatus"


def parse_limit(
    query: QueryParameters, name: str = "max-keys", *, default: int = KEYS_MAX, minimum: int = 0
) -> int:
    """Returns the requested page size, capped at `default`.

    Raises:
        InvalidArgument: the value is not a number from `minimum` to 2,147,483,647.
    """
    text = query.single(name)
    if not text:
        return default
    digits = text.removeprefix("-")
    if not (digits.isascii() and digits.isdigit()) or len(digits) > _DIGITS_MAX:
        raise _invalid(name, text, "The value of {name} is not an integer, or is out of range.")
    number = int(text)
    if not minimum <= number <= _NUMBER_MAX:
        message = f"Argument {{name}} must be an integer between {minimum} and {_NUMBER_MAX}"
        raise _invalid(name, text, message)
    return min(number, default)


def parse_url_encoding(query: QueryParameters) -> bool:
    """Whether keys should be percent-encoded in the response.

    Raises:
        InvalidArgument: the requested encoding is not ``url``.
    """
    encoding = query.single("encoding-type")
    if not encoding:
        return False
    if encoding.lower() != "url":
        raise _invalid("encoding-type", encoding, "Invalid Encoding Method specified in Request")
    return True


def _invalid(name: str, value: str, message: str) -> InvalidArgument:
    return InvalidArgument(message.format(name=name), ArgumentName=name, ArgumentValue=value)


def owners_of(context: ServiceContext, requester: Requester, owner_ids: set[str]) -> dict[str, str]:
    """Returns the display names of users by canonical ID. Anonymous requesters get no names."""
    if requester.is_anonymous:
        return {}
    settings = context.settings
    return context.index.read(
        lambda snapshot: {each: display_name_of(settings, snapshot, each) for each in owner_ids}
    )


def wants_restore_status(request: S3Request) -> bool:
    """Whether the listing should include the restore status.

    Raises:
        InvalidArgument: an optional attribute other than RestoreStatus is requested.
    """
    requested = request.headers.get(_ATTRIBUTES)
    if requested is None:
        return False
    if any(each.strip(" \t") != _RESTORE_STATUS for each in requested.split(",")):
        raise InvalidArgument(
            "Invalid attribute name specified.", ArgumentName=_ATTRIBUTES, ArgumentValue=requested
        )
    return True


def restore_elements(
    request: S3Request, context: ServiceContext, bucket_id: int, entries: Sequence[ListedObject]
) -> Mapping[str, str]:
    """Returns the RestoreStatus elements for the restored or restoring objects on a page, by key.

    Raises:
        InvalidArgument: see `wants_restore_status`.
    """
    if not wants_restore_status(request):
        return {}
    archived = [key for key, entry in entries if entry.storage_class in ARCHIVE_CLASSES]
    with context.index.snapshot() as snapshot:
        preload(snapshot, [Table.OBJECTS], (object_row_key(bucket_id, key) for key in archived))
        found = {key: find_object(snapshot, bucket_id, key) for key in archived}
    return {
        key: element
        for key, metadata in found.items()
        if metadata is not None and (element := restore_element(metadata, request.received_ms))
    }


def restore_element(metadata: ObjectMetadata, now_ms: int) -> str:
    """Renders an object's RestoreStatus element. Empty if no restore is active."""
    found = restoration_at(metadata, now_ms)
    if found is None:
        return ""
    if found.available_ms > now_ms:
        status = "<IsRestoreInProgress>true</IsRestoreInProgress>"
    else:
        status = (
            "<IsRestoreInProgress>false</IsRestoreInProgress>"
            f"<RestoreExpiryDate>{format_iso8601(found.expires_ms)}</RestoreExpiryDate>"
        )
    return f"<RestoreStatus>{status}</RestoreStatus>"
