"""PostObject, the browser form upload. Source: S3 API Reference, "POST Object"."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from rucket.model.buckets.configurations import Tagging
from rucket.model.buckets.notifications import FORM_UPLOAD
from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import InvalidArgument
from rucket.model.names import check_object_key
from rucket.service.notifications.origins import caused_by
from rucket.service.s3 import objects
from rucket.service.s3.new_objects import new_metadata
from rucket.service.s3.reauthorization import AuthorizedState, WritePlan
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.s3.objects.form_upload import FormFile, FormUpload
from rucket.wire.s3.objects.leading_slashes import resolve_key
from rucket.wire.s3.objects.object_reading import write_response_headers
from rucket.wire.s3.objects.object_request import bucket_of, describe_object, write_condition
from rucket.wire.s3.objects.post_policy import authenticate_form, check_form_policy
from rucket.wire.s3.protocol.addresses import address_of
from rucket.wire.s3.protocol.body import ChecksummedBody
from rucket.wire.s3.protocol.event_origin import origin_of
from rucket.wire.s3.protocol.operation import S3Request, S3Response
from rucket.wire.s3.protocol.server_side_encryption import encryption_of_write
from rucket.wire.s3.protocol.unsupported_headers import refuse_unsupported_headers
from rucket.wire.s3.protocol.user_metadata import PREFIX
from rucket.wire.xml.configurations import read_configuration
from rucket.wire.xml.escaping import escape
from rucket.wire.xml.writer import DECLARATION

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.context import ServiceContext

_HEADERS = frozenset(
    {
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-type",
        "expires",
    }
)
_FILE_NAME = "${filename}"
"""A placeholder for the uploaded file's name, replaced in all fields except `_SIGNED_FIELDS`."""
_SIGNED_FIELDS = frozenset({"policy", "signature", "x-amz-signature"})
_CREATED = 201
_OK = 200
_NO_CONTENT = 204
_SEE_OTHER = 303


async def post_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Stores a form's file as an object.

    The form's fields take the place of request headers.
    """
    form = FormUpload(request.body, request.headers.get("content-type", ""))
    await form.read_fields()
    fields = form.fields
    if not fields.get("key"):
        raise InvalidArgument(
            "Bucket POST must contain a field named 'key'. This field must come before the file.",
            ArgumentName="key",
        )
    for name, value in fields.items():
        if name not in _SIGNED_FIELDS:
            fields[name] = value.replace(_FILE_NAME, form.file_name)
    key = await resolve_key(context, request.bucket or "", check_object_key(fields["key"]))
    epoch = context.index.read(authorization_epoch)
    requester = authenticate_form(context, request, fields)
    size_range = check_form_policy(
        fields,
        request.bucket or "",
        context.clock.wall_ms(),
        context.settings.max_body_size_bytes,
    )
    headers = _headers(fields)
    refuse_unsupported_headers(request.method, "PostObject", headers)
    redirect = _redirect(fields)
    form_request = msgspec.structs.replace(request, key=key, headers=headers, requester=requester)
    if request.admit_form is not None:
        form_request = await request.admit_form(form_request)
    if (meter := form_request.meter) is not None:
        context = meter.context_for(context)
    bucket = await context.index.resolve(bucket_of, context, form_request, "PostObject")
    if meter is not None:
        await meter.start_form()
    encryption = await encryption_of_write(form_request, context, bucket)
    metadata = new_metadata(context, bucket, requester, describe_object(form_request, context))
    body, condition = ChecksummedBody(FormFile(form, headers, size_range)), write_condition(headers)

    async def renew() -> WritePlan:
        reauthenticated = msgspec.structs.replace(
            form_request, requester=authenticate_form(context, request, fields)
        )
        current = await context.index.resolve(bucket_of, context, reauthenticated, "PostObject")
        renewed_metadata = new_metadata(
            context, current, reauthenticated.requester, describe_object(reauthenticated, context)
        )
        return WritePlan(current, renewed_metadata, encryption)

    authorized = None
    # A conditional write may be committed in another region, which has its own epoch.
    if epoch and not (context.peer_regions and (condition.if_match or condition.if_none_match)):
        authorized = AuthorizedState(epoch, is_provisional=False, renew=renew)
    stored = await caused_by(
        origin_of(form_request, FORM_UPLOAD),
        objects.put_object(context, bucket, key, metadata, body, condition, encryption, authorized),
    )
    response = _response_for(form_request, context, fields, redirect, stored)
    response.key = key
    response.requester_id = requester.logged_name
    return response


def _response_for(
    request: S3Request,
    context: ServiceContext,
    fields: Mapping[str, str],
    redirect: str,
    stored: objects.StoredObject,
) -> S3Response:
    """Builds the response or redirect requested by the form."""
    bucket, key = request.bucket or "", request.key or ""
    path = f"{request.raw_path.rstrip('/')}/{uri_encode(key.encode(), keep_slash=True)}"
    location = address_of(msgspec.structs.replace(request, raw_path=path), context.settings)
    headers = [*write_response_headers(stored, request, context.settings), ("location", location)]
    if redirect:
        parameters = {"bucket": bucket, "key": key, "etag": f'"{stored.etag}"'}
        separator = "&" if urlsplit(redirect).query else "?"
        url = f"{redirect}{separator}{urlencode(parameters, quote_via=quote)}"
        return S3Response(
            _SEE_OTHER,
            [*write_response_headers(stored, request, context.settings), ("location", url)],
        )
    status = fields.get("success_action_status")
    if status == str(_CREATED):
        document = (
            f"{DECLARATION}<PostResponse><Location>{escape(location)}</Location>"
            f"<Bucket>{escape(bucket)}</Bucket><Key>{escape(key)}</Key>"
            f"<ETag>&quot;{stored.etag}&quot;</ETag></PostResponse>"
        )
        headers.append(("content-type", "application/xml"))
        return S3Response(_CREATED, headers, document.encode())
    return S3Response(_OK if status == str(_OK) else _NO_CONTENT, headers)


def _redirect(fields: Mapping[str, str]) -> str:
    """Returns the form's redirect URL, or an empty string if it is missing or invalid."""
    url = fields.get("success_action_redirect") or fields.get("redirect") or ""
    try:
        is_http_url = urlsplit(url).scheme in ("http", "https")
    except ValueError:
        return ""
    return url if is_http_url and is_header_value(url) else ""


def _headers(fields: Mapping[str, str]) -> dict[str, str]:
    """Converts the fields of a form to latin-1 headers.

    Raises:
        InvalidArgument: a value is not valid in a header. A line break could inject a header into
            later responses.
    """
    headers = {}
    for name, value in fields.items():
        if name in _HEADERS or name.startswith(("x-amz-", "x-minio-")):
            # User metadata may contain any text, because it is encoded on output.
            if not (is_header_value(value) or name.startswith(PREFIX)):
                raise InvalidArgument(
                    "An HTTP header that was passed as a form field has an invalid value.",
                    ArgumentName=name,
                    ArgumentValue=value,
                )
            headers[name] = value.encode().decode("latin-1")
    if "acl" in fields:
        headers["x-amz-acl"] = fields["acl"]
    if "tagging" in fields:
        tagging = read_configuration(fields["tagging"].encode(), "Tagging", Tagging)
        headers["x-amz-tagging"] = urlencode([(tag.key, tag.value) for tag in tagging.tag_set.tag])
    return headers
