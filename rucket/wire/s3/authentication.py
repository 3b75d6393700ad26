"""Authentication: from the signature of a request to its user.

Header or query, parsed and verified by `rucket.wire.sigv4`, or by `rucket.wire.sigv2` for clients
that still sign that way; the secret in between comes from `rucket.service.identity.users`. A
request that claims nothing is anonymous: its permissions are for the operation to decide.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import AccessDenied, InvalidAccessKeyId, InvalidToken
from rucket.service.authorization.requester import ANONYMOUS, Requester
from rucket.service.gateway import signing_regions
from rucket.service.identity.users import find_credentials
from rucket.wire.http.url_headers import carried_headers
from rucket.wire.sigv2 import authentication as version_2
from rucket.wire.sigv4 import authentication as version_4
from rucket.wire.sigv4 import header_auth
from rucket.wire.sigv4.payload_hash import parse_payload_hash
from rucket.wire.sigv4.signature import SigningContext, headers_not_signed

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.gateway import Gateway
    from rucket.service.identity.users import Credentials
    from rucket.wire.sigv4.canonical_request import SignedRequest


ACCOUNT_SERVICES: Final = frozenset({"iam", "sts"})
"""The services in the signatures of requests about accounts."""


class Authenticated(msgspec.Struct, frozen=True):
    """The requester of a request. A Struct, because one is made for every request.

    Attributes:
        context: frames and verifies the body; None where the request declares nothing.
        access_key_id: for the access log; empty for anonymous requests.
    """

    requester: Requester
    context: SigningContext | None
    access_key_id: str


def authenticate(
    gateway: Gateway, request: SignedRequest, now_ms: int, host_bucket: str = ""
) -> Authenticated:
    """Finds the requester of a request that has just come.

    Args:
        host_bucket: the bucket that the Host header names, which Signature Version 2 signs.

    Raises:
        InvalidAccessKeyId: no user has the access key.
        InvalidToken: a session token comes with it, but no access key here is a temporary one.
        S3Error: the claim is malformed, outdated or wrong.
    """
    if version_2.is_claimed(request):
        return _authenticate_by_version_2(gateway, request, now_ms, host_bucket)
    parsed = version_4.parse(request, signing_regions(gateway.settings))
    if parsed is None:
        return Authenticated(ANONYMOUS, _context_without_signature(request.headers), "")
    credentials = _credentials(gateway, parsed.access_key_id, parsed.security_token)
    context = version_4.verify(request, parsed, credentials.secret_access_key, now_ms)
    return Authenticated(credentials.requester, context, parsed.access_key_id)


def authenticate_account(
    gateway: Gateway, request: SignedRequest, body_sha256: str, now_ms: int
) -> Authenticated:
    """The same of a request that is about accounts (`rucket.wire.iam.api`), whose body is known.

    Raises:
        InvalidAccessKeyId, InvalidToken, S3Error: as `authenticate`.
    """
    if "authorization" not in request.headers:
        return Authenticated(ANONYMOUS, None, "")
    regions = signing_regions(gateway.settings)
    parsed = header_auth.parse(request, regions, ACCOUNT_SERVICES, body_sha256)
    credentials = _credentials(gateway, parsed.access_key_id, parsed.security_token)
    context = header_auth.verify(request, parsed, credentials.secret_access_key, now_ms)
    return Authenticated(credentials.requester, context, parsed.access_key_id)


def _authenticate_by_version_2(
    gateway: Gateway, request: SignedRequest, now_ms: int, host_bucket: str
) -> Authenticated:
    parsed = version_2.parse(request)
    if not parsed.is_url and (unsigned := carried_headers(request.raw_query)):
        raise headers_not_signed(unsigned)
    credentials = _credentials(gateway, parsed.access_key_id, parsed.security_token)
    version_2.verify(request, parsed, credentials.secret_access_key, host_bucket, now_ms)
    context = _context_without_signature(request.headers)
    return Authenticated(credentials.requester, context, parsed.access_key_id)


def _credentials(gateway: Gateway, access_key_id: str, security_token: str | None) -> Credentials:
    credentials = find_credentials(gateway, access_key_id)
    if credentials is None:
        raise InvalidAccessKeyId(AWSAccessKeyId=access_key_id)
    if security_token is not None:
        raise InvalidToken
    return credentials


def _context_without_signature(headers: Mapping[str, str]) -> SigningContext | None:
    """The body of an anonymous request, or of one signed by version 2, may be framed and hashed,
    but there is no key to sign chunks with.
    """
    declared = headers.get("x-amz-content-sha256")
    if declared is None:
        return None
    payload = parse_payload_hash(declared)
    if payload.kind.has_chunk_signatures:
        raise AccessDenied("The chunks are signed, but the request isn't, or not by version 4.")
    return SigningContext(b"", "", "", "", payload)
