"""The client side of Signature Version 4, which signs Rucket's outgoing requests.

The caller passes in the time, and the request must include a host header. Source: S3 API Reference,
"Authenticating Requests (AWS Signature Version 4)".
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.http.timestamps import format_basic
from rucket.wire.sigv4.canonical_request import SignedRequest, canonical_request, string_to_sign
from rucket.wire.sigv4.payload_hash import PayloadKind
from rucket.wire.sigv4.signature import ALGORITHM, SERVICE, sign, signing_key

if TYPE_CHECKING:
    from collections.abc import Mapping

# A proxy or an HTTP library may change these after they have been signed.
_NEVER_SIGNED = frozenset(
    {"authorization", "connection", "expect", "transfer-encoding", "user-agent", "x-amzn-trace-id"}
)


@dataclass(frozen=True, slots=True)
class SigningCredentials:
    """The credentials for signing requests.

    Args:
        secret_access_key: the secret, which is never sent.
        service: the service to sign for. Set this when calling another API, such as EC2.
        session_token: the token for temporary credentials, or an empty string.
    """

    access_key_id: str
    secret_access_key: str
    region: str = "us-east-1"
    service: str = SERVICE
    session_token: str = field(default="", repr=False)


def sign_headers(
    request: SignedRequest,
    credentials: SigningCredentials,
    now_ms: int,
    payload_hash: str = PayloadKind.UNSIGNED.value,
) -> dict[str, str]:
    """Signs a request with an ``Authorization`` header.

    Args:
        request: the request to send. It must have ``host``. All its headers except those in
            `_NEVER_SIGNED` are signed.
        payload_hash: the body's hexadecimal SHA-256, or a keyword such as UNSIGNED-PAYLOAD.

    Returns:
        The headers to add: ``x-amz-date``, ``x-amz-content-sha256``, ``authorization`` and, for
        temporary credentials, ``x-amz-security-token``.
    """
    added = {"x-amz-date": format_basic(now_ms), "x-amz-content-sha256": payload_hash}
    if credentials.session_token:
        added["x-amz-security-token"] = credentials.session_token
    headers = {**request.headers, **added}
    names = _names_to_sign(headers)
    signed = SignedRequest(request.method, request.raw_path, request.raw_query, headers)
    scope, signature = _signature(signed, names, credentials, added["x-amz-date"], payload_hash)
    added["authorization"] = (
        f"{ALGORITHM} Credential={credentials.access_key_id}/{scope}, "
        f"SignedHeaders={';'.join(names)}, Signature={signature}"
    )
    return added


def presign_query(
    request: SignedRequest, credentials: SigningCredentials, now_ms: int, expires_s: int
) -> bytes:
    """Signs a request as a presigned URL.

    Args:
        request: the request to send. It must have ``host``. All its headers except those in
            `_NEVER_SIGNED` are signed and must be sent with the URL.
        expires_s: the lifetime in seconds, from 1 to 604,800.

    Returns:
        The whole query of the presigned URL, without the question mark.
    """
    timestamp = format_basic(now_ms)
    names = _names_to_sign(request.headers)
    scope = _scope(credentials, timestamp)
    parameters = (
        ("X-Amz-Algorithm", ALGORITHM),
        ("X-Amz-Credential", f"{credentials.access_key_id}/{scope}"),
        ("X-Amz-Date", timestamp),
        ("X-Amz-Expires", str(expires_s)),
        *((("X-Amz-Security-Token", token),) if (token := credentials.session_token) else ()),
        ("X-Amz-SignedHeaders", ";".join(names)),
    )
    query = "&".join(f"{name}={uri_encode(value.encode())}" for name, value in parameters)
    raw_query = b"&".join(part for part in (request.raw_query, query.encode()) if part)
    to_sign = SignedRequest(request.method, request.raw_path, raw_query, request.headers)
    _, signature = _signature(to_sign, names, credentials, timestamp, PayloadKind.UNSIGNED.value)
    return raw_query + b"&X-Amz-Signature=" + signature.encode()


def _names_to_sign(headers: Mapping[str, str]) -> tuple[str, ...]:
    return tuple(sorted(name for name in headers if name not in _NEVER_SIGNED))


def _scope(credentials: SigningCredentials, timestamp: str) -> str:
    return f"{timestamp[:8]}/{credentials.region}/{credentials.service}/aws4_request"


def _signature(
    request: SignedRequest,
    names: tuple[str, ...],
    credentials: SigningCredentials,
    timestamp: str,
    payload_hash: str,
) -> tuple[str, str]:
    """Returns the credential scope and the signature."""
    scope = _scope(credentials, timestamp)
    key = signing_key(
        credentials.secret_access_key, timestamp[:8], credentials.region, credentials.service
    )
    canonical = canonical_request(request, names, payload_hash)
    return scope, sign(key, string_to_sign(canonical, timestamp, scope))
