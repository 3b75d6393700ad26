"""Creates, lists and withdraws share links, which can outlast the requester's session."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from rucket.model.errors import AccessDenied, InvalidArgument
from rucket.service.context import signing_regions
from rucket.service.sessions.assume_role import Caller
from rucket.service.sessions.link_records import LinkRecord, list_links, record_link, withdraw_link
from rucket.service.sessions.revocation import revocations_of
from rucket.service.sessions.share_links import issue_link_session
from rucket.service.sessions.tokens import SHARE_LINK_S_MAX
from rucket.wire.http.headers import parse_number
from rucket.wire.http.request_target import bucket_of_host
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.s3.extensions.ended_links import LINK_QUERY
from rucket.wire.s3.extensions.responses import json_response
from rucket.wire.s3.objects.object_request import accessible_version, existing_object_access, key_of
from rucket.wire.s3.protocol.addresses import scheme_of
from rucket.wire.s3.protocol.server_side_encryption import check_customer_key
from rucket.wire.sigv4 import authentication
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, presign_query

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request, S3Response

_DEFAULT_S: Final = 24 * 3600
_ENDPOINT: Final = re.compile(r"(https?)://([a-z0-9._-]+|\[[0-9a-f:.]+\])(:[0-9]{1,5})?/?")
_DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}


async def create_share_link(request: S3Request, context: ServiceContext) -> S3Response:
    """Creates a link that downloads one object or version."""
    caller = _caller(request, context)
    duration_s = parse_number(request.query.single("expires") or str(_DEFAULT_S))
    if duration_s is None or not 1 <= duration_s <= SHARE_LINK_S_MAX:
        raise InvalidArgument(
            f"The parameter `expires` must be a number of seconds from 1 to {SHARE_LINK_S_MAX} (7 "
            "days).",
            ArgumentName="expires",
        )
    metadata, bucket = await context.index.resolve(
        accessible_version, request, context, "GetObject"
    )
    check_customer_key(request, context.settings, metadata.encryption)
    scheme, host, path = _address(request, context)
    issued = await issue_link_session(context, caller, bucket.name, duration_s)
    query = LINK_QUERY
    if (version_id := request.query.single("versionId")) is not None:
        query += f"&versionId={quote(version_id, safe='')}"
    link_id, expires_ms = issued.claims.links[-1].access_key_id, issued.claims.expires_ms
    credentials = SigningCredentials(
        link_id,
        issued.sealed.secret_access_key,
        context.settings.region,
        session_token=issued.sealed.token,
    )
    unsigned = SignedRequest("GET", path.encode(), query.encode(), {"host": host})
    signed = presign_query(unsigned, credentials, expires_ms - duration_s * 1000, duration_s)
    link = LinkRecord(
        link_id,
        bucket.name,
        key_of(request),
        version_id or "",
        request.received_ms,
        expires_ms,
        context.index.read(lambda snapshot: revocations_of(snapshot, issued.claims)),
    )
    await record_link(context, request.requester, link)
    return json_response({"url": f"{scheme}://{host}{path}?{signed.decode()}", **_describe(link)})


async def list_share_links(request: S3Request, context: ServiceContext) -> S3Response:
    """Lists the requester's own links, in the order in which they expire."""
    after = request.query.single("after") or ""
    links, marker = await list_links(context, _creator(request), after)
    return json_response({"links": [*map(_describe, links)], "next": marker})


async def withdraw_share_link(request: S3Request, context: ServiceContext) -> S3Response:
    """Ends one of the requester's own links. Like signing out, this needs no permission."""
    await withdraw_link(context, _creator(request), request.query.single("id") or "")
    return json_response({})


def _creator(request: S3Request) -> Requester:
    if request.requester.is_anonymous:
        raise AccessDenied
    return request.requester


def _describe(link: LinkRecord) -> dict[str, object]:
    return {
        "id": link.link_id,
        "bucket": link.bucket,
        "key": link.key,
        "version_id": link.version_id or None,
        "created": format_iso8601(link.created_ms),
        "expiration": format_iso8601(link.expires_ms),
        "access_key_id": link.access_key_id,
    }


def _caller(request: S3Request, context: ServiceContext) -> Caller:
    """Identifies the credentials in the Authorization header, which has already been verified."""
    parsed = None
    is_presigned = any(name.lower().endswith("signature") for name, _ in request.query.pairs)
    if not is_presigned and request.headers.get("authorization", "").startswith("AWS4-"):
        signed = SignedRequest(request.method, b"/", b"", request.headers)
        parsed = authentication.parse(signed, signing_regions(context.settings))
    if parsed is None:
        raise AccessDenied(
            "To create a share link, sign the request with a Signature Version 4 Authorization "
            "header."
        )
    return Caller(
        existing_object_access(request, "GetObject"), parsed.access_key_id, parsed.security_token
    )


def _address(request: S3Request, context: ServiceContext) -> tuple[str, str, str]:
    """Returns the scheme, host and path of the link, in the form that a browser sends."""
    key = key_of(request)
    # Clients resolve dot segments and proxies merge slashes, unless the slashes are encoded.
    is_plain = {"", ".", ".."}.isdisjoint(key.split("/"))
    path = "/" + quote(key, safe="/" if is_plain else "")
    endpoint = request.query.single("endpoint") or context.settings.public_url
    is_bucket_in_host = not endpoint and _is_virtual_host(request, context)
    endpoint = endpoint or f"{scheme_of(request, context.settings)}://{request.host}"
    found = _ENDPOINT.fullmatch(endpoint.lower())
    if found is None:
        raise InvalidArgument(
            "The parameter `endpoint` must be a URL without a path, such as "
            "https://s3.example.com.",
            ArgumentName="endpoint",
        )
    if key in {".", ".."}:
        raise InvalidArgument(
            "This object cannot be shared, because browsers cannot request an object named "
            f'"{key}". Copy the object to another key and share the copy.'
        )
    scheme, host, port = found.groups("")
    host += "" if port == _DEFAULT_PORTS[scheme] else port
    return scheme, host, path if is_bucket_in_host else f"/{request.bucket}{path}"


def _is_virtual_host(request: S3Request, context: ServiceContext) -> bool:
    return bucket_of_host(request.host, context.settings.host_names) is not None
