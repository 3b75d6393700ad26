"""RestoreObject. Source: S3 API Reference, "RestoreObject"."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument, MalformedXML, OperationNotImplemented
from rucket.model.records import Restoration
from rucket.service.s3.lifecycle_rules import due_ms
from rucket.service.s3.versions import change_object
from rucket.state.commands import ObjectChanges
from rucket.wire.http.headers import parse_number
from rucket.wire.s3.objects.object_request import (
    OBJECT_DOCUMENT_SIZE_BYTES_MAX,
    accessible_version,
    key_of,
    requested_version,
)
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request
    from rucket.wire.xml.reader import Element

_ACCEPTED = 202
_DAYS_DIGITS_MAX = 5
_TIERS = frozenset({"Bulk", "Expedited", "Standard"})
_SELECT_ELEMENTS = ("OutputLocation", "SelectParameters", "Type")


async def restore_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Makes an archived object temporarily readable, or extends an existing restore."""
    _, bucket = await context.index.resolve(accessible_version, request, context, "RestoreObject")
    document = await read_small_body(request.body, OBJECT_DOCUMENT_SIZE_BYTES_MAX)
    days = _days(parse_document(document, "RestoreRequest", OBJECT_DOCUMENT_SIZE_BYTES_MAX))
    available_ms = context.clock.wall_ms() + round(context.settings.restore_s * 1000)
    changes = ObjectChanges(restoration=Restoration(available_ms, due_ms(available_ms, days)))
    key, version = key_of(request), requested_version(request)
    outcome = await change_object(context, bucket, key, version, changes)
    return S3Response() if outcome.existed else S3Response(_ACCEPTED)


def _days(root: Element) -> int:
    """Returns the requested number of days. The tier is validated but has no effect."""
    for name in _SELECT_ELEMENTS:
        if root.children_named(name):
            raise OperationNotImplemented(
                "Rucket does not support running queries on archived objects.", ResourceType=name
            )
    parameters = root.children_named("GlacierJobParameters")
    for element in (root, *parameters):
        tier = element.optional_text("Tier")
        if tier is not None and tier.strip() not in _TIERS:
            raise MalformedXML
    text = root.required_text("Days").strip()
    days = parse_number(text, _DAYS_DIGITS_MAX)
    if days is None:
        raise MalformedXML
    if days < 1:
        raise InvalidArgument(
            "Restoration days should be at least 1", ArgumentName="Days", ArgumentValue=text
        )
    return days
