"""Authenticates requests from MinIO's admin clients."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import AccessDenied, SignatureDoesNotMatch
from rucket.service.context import signing_regions
from rucket.service.identity.key_use import record_authenticated
from rucket.service.sessions.credentials import resolve_credentials
from rucket.wire.sigv4 import header_auth
from rucket.wire.sigv4.canonical_request import SignedRequest, canonical_query

if TYPE_CHECKING:
    from rucket.service.authorization.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.sigv4.signature import SigningContext


@dataclass(frozen=True, slots=True)
class Signer:
    """The sender of a request, and the secret key with which the sender encrypts bodies."""

    requester: Requester
    signing_context: SigningContext
    secret: str = field(repr=False)


def authenticate(context: ServiceContext, exchange: Exchange) -> Signer:
    """Verifies a Version 4 signature.

    Version 2 is not accepted, because it would leave the query parameters unsigned.

    Raises:
        S3Error: The request is not signed, or the credentials or the signature are invalid.
    """
    if "authorization" not in exchange.headers:
        raise AccessDenied("Sign the request with Signature Version 4 in the Authorization header.")
    now_ms = exchange.received_ms
    request = SignedRequest(
        exchange.method, exchange.raw_path, exchange.raw_query, exchange.headers
    )
    parsed = header_auth.parse(request, signing_regions(context.settings))
    credentials = resolve_credentials(context, parsed.access_key_id, parsed.security_token, now_ms)
    secret = credentials.secret_access_key
    try:
        signing_context = header_auth.verify(request, parsed, secret, now_ms)
    except SignatureDoesNotMatch:
        parsed = msgspec.structs.replace(
            parsed, canonical_query=_sorted_by_name(exchange.raw_query)
        )
        signing_context = header_auth.verify(request, parsed, secret, now_ms)
    record_authenticated(context, credentials.requester, parsed.access_key_id)
    exchange.access_key_id = parsed.access_key_id
    return Signer(credentials.requester, signing_context, secret)


def _sorted_by_name(raw_query: bytes) -> str:
    """Returns the query as mc signs it. Unlike AWS's clients, mc does not sort the values of a
    repeated parameter.
    """
    pairs = [canonical_query(parameter) for parameter in raw_query.split(b"&") if parameter]
    return "&".join(sorted(pairs, key=lambda pair: pair.partition("=")[0]))
