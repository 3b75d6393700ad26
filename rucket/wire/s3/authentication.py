"""Authenticates a request by its signature.

`rucket.wire.sigv4` or `rucket.wire.sigv2` parses the signature from the header or query,
`rucket.service.sessions.credentials` provides the secret, and the signature is then verified. An
unsigned request is anonymous, and the operation decides whether to allow it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.client_address import is_direct_from_loopback
from rucket.model.errors import AccessDenied, SignatureDoesNotMatch
from rucket.policy.requester import ANONYMOUS, Requester
from rucket.service.context import signing_regions
from rucket.service.identity.key_use import record_authenticated
from rucket.service.sessions.credentials import resolve_credentials
from rucket.wire.http.url_headers import headers_from_query
from rucket.wire.sigv2 import authentication as version_2
from rucket.wire.sigv4 import authentication as version_4
from rucket.wire.sigv4 import header_auth
from rucket.wire.sigv4.canonical_request import minio_canonical_query
from rucket.wire.sigv4.payload_hash import parse_payload_hash
from rucket.wire.sigv4.signature import SigningContext, headers_not_signed

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.context import ServiceContext
    from rucket.service.identity.users import Credentials
    from rucket.wire.sigv4.canonical_request import SignedRequest


IAM_SERVICES: Final = frozenset({"iam", "sts"})
"""The service names that IAM and STS requests are signed for."""


class Authenticated(msgspec.Struct, frozen=True):
    """The authenticated sender of a request. This class is a `msgspec.Struct` for speed, because
    every request creates an instance.

    Attributes:
        context: used to decode and verify the body. None if the request declares no payload hash.
        access_key_id: the key for the access log. Empty for anonymous requests.
    """

    requester: Requester
    context: SigningContext | None
    access_key_id: str


def authenticate(
    context: ServiceContext,
    request: SignedRequest,
    now_ms: int,
    host_bucket: str = "",
    valid_at_ms: int = 0,
) -> Authenticated:
    """Authenticates an incoming request.

    Args:
        host_bucket: the bucket in the Host header, which Signature Version 2 signs.
        valid_at_ms: a later time at which the credentials of a long request must still be valid.

    Raises:
        InvalidAccessKeyId: no user has the access key.
        InvalidToken, ExpiredToken: the session token is invalid, or its session has ended.
        S3Error: the signature is malformed, expired or wrong.
    """
    if version_2.is_used_by(request):
        return _authenticate_by_version_2(context, request, now_ms, host_bucket, valid_at_ms)
    parsed = version_4.parse(request, signing_regions(context.settings))
    if parsed is None:
        return Authenticated(ANONYMOUS, _context_without_signature(request.headers), "")
    credentials = client_credentials(
        context, request, parsed.access_key_id, parsed.security_token, valid_at_ms or now_ms
    )
    try:
        signing_context = version_4.verify(request, parsed, credentials.secret_access_key, now_ms)
    except SignatureDoesNotMatch:
        if parsed.expires_s is not None or b"&events=" not in request.raw_query:
            raise
        query = minio_canonical_query(request.raw_query)
        parsed = msgspec.structs.replace(parsed, canonical_query=query)
        signing_context = version_4.verify(request, parsed, credentials.secret_access_key, now_ms)
    record_authenticated(context, credentials.requester, parsed.access_key_id)
    return Authenticated(credentials.requester, signing_context, parsed.access_key_id)


def authenticate_iam_request(
    context: ServiceContext, request: SignedRequest, body_sha256: str, now_ms: int
) -> Authenticated:
    """Authenticates an IAM or STS request (`rucket.wire.iam.api`), whose body hash is known.

    Raises:
        InvalidAccessKeyId, InvalidToken, S3Error: see `authenticate`.
    """
    if "authorization" not in request.headers:
        return Authenticated(ANONYMOUS, None, "")
    regions = signing_regions(context.settings)
    parsed = header_auth.parse(request, regions, IAM_SERVICES, body_sha256)
    credentials = client_credentials(
        context, request, parsed.access_key_id, parsed.security_token, now_ms
    )
    signing_context = header_auth.verify(request, parsed, credentials.secret_access_key, now_ms)
    record_authenticated(context, credentials.requester, parsed.access_key_id, parsed.scope.service)
    return Authenticated(credentials.requester, signing_context, parsed.access_key_id)


def client_credentials(
    context: ServiceContext,
    request: SignedRequest,
    access_key_id: str,
    token: str | None,
    now_ms: int,
) -> Credentials:
    """Returns the credentials with which the signature of a client's request must be verified.

    Raises:
        AccessDenied: the key is weak, and the request may come from another machine.
        InvalidAccessKeyId, InvalidToken, ExpiredToken: see `authenticate`.
    """
    credentials = resolve_credentials(context, access_key_id, token, now_ms)
    if credentials.is_local_only and not is_direct_from_loopback(request.remote, request.headers):
        raise AccessDenied(
            "This key has a short or publicly known secret, so it works only for requests from "
            "loopback that no proxy has forwarded. Give the server another secret key, or set "
            "auth.allow_weak_keys (RUCKET__AUTH__ALLOW_WEAK_KEYS=true)."
        )
    return credentials


def _authenticate_by_version_2(
    context: ServiceContext, request: SignedRequest, now_ms: int, host_bucket: str, valid_at_ms: int
) -> Authenticated:
    parsed = version_2.parse(request)
    if not parsed.is_url and (unsigned := headers_from_query(request.raw_query)):
        raise headers_not_signed(unsigned)
    credentials = client_credentials(
        context, request, parsed.access_key_id, parsed.security_token, valid_at_ms or now_ms
    )
    version_2.verify(request, parsed, credentials.secret_access_key, host_bucket, now_ms)
    signing_context = _context_without_signature(request.headers)
    record_authenticated(context, credentials.requester, parsed.access_key_id)
    return Authenticated(credentials.requester, signing_context, parsed.access_key_id)


def _context_without_signature(headers: Mapping[str, str]) -> SigningContext | None:
    """Builds the body context for an anonymous or Signature Version 2 request. Such a body may be
    chunked and hashed, but there is no key for chunk signatures.
    """
    declared = headers.get("x-amz-content-sha256")
    if declared is None:
        return None
    payload = parse_payload_hash(declared)
    if payload.kind.has_chunk_signatures:
        raise AccessDenied(
            "The chunks are signed, but the request is not signed with Signature Version 4."
        )
    return SigningContext(b"", "", "", "", payload)
