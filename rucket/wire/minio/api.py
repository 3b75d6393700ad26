"""Dispatches the requests under ``/minio/``, apart from the health checks.

::

    PUT /minio/admin/v3/add-user?accessKey=backup

Requests are signed like S3 requests. Bodies are JSON, and those that may contain a secret are
encrypted (`rucket.service.minio.payload_encryption`).

Source: requests sent by ``mc`` RELEASE.2025-08-13 and responses from a MinIO server.
"""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import AccessDenied, SignatureDoesNotMatch
from rucket.model.messages.confirmation_messages import NamedRequest
from rucket.service.authorization.admin_actions import is_in_root_account, require_network
from rucket.service.authorization.decision import Decision, Reason
from rucket.service.context import signing_regions
from rucket.service.geo.serving.gate import gate_of
from rucket.service.identity.key_use import record_authenticated
from rucket.service.minio import payload_encryption
from rucket.service.minio.key_derivation_queue import KeyDerivationQueue
from rucket.wire.admin.api import BODY_SIZE_BYTES_MAX
from rucket.wire.admin.documents import JSON
from rucket.wire.http.request_target import parse_query
from rucket.wire.minio import (
    account_info,
    attachments,
    groups,
    policies,
    quotas,
    server_info,
    service_accounts,
    users,
)
from rucket.wire.minio.call import AdminCall
from rucket.wire.minio.configuration import REFUSED_ROUTES
from rucket.wire.minio.errors import MinioError, error_response
from rucket.wire.minio.unsupported import unsupported_error
from rucket.wire.s3.authentication import client_credentials
from rucket.wire.s3.protocol.body import NO_BODY, read_small_body
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.setting_requests import serve_change
from rucket.wire.sigv4 import header_auth
from rucket.wire.sigv4.canonical_request import SignedRequest, minio_canonical_query

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.policy.requester import Requester
    from rucket.service.context import GatewayContext
    from rucket.wire.http.request_target import QueryParameters
    from rucket.wire.minio.call import Route
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import Body, S3Request
    from rucket.wire.sigv4.signature import SigningContext

BUCKET: Final = "minio"
"""The first path segment of MinIO's own APIs. The name is reserved, so buckets cannot use it."""

OPERATION: Final = "MinioAdmin"
"""The operation name for all MinIO admin requests in logs and metrics."""

ROUTES: Final[dict[str, Route]] = {
    **account_info.ROUTES,
    **attachments.ROUTES,
    **groups.ROUTES,
    **policies.ROUTES,
    **quotas.ROUTES,
    **server_info.ROUTES,
    **service_accounts.ROUTES,
    **users.ROUTES,
}
"""The routes, by method and by the path after ``/minio/admin/v3/``."""

_VERSION: Final = "v3"


class RequestParts(NamedTuple):
    """The functions that build the `S3Request` and its `Body` after authentication."""

    request: Callable[[QueryParameters, Requester], S3Request]
    body: Callable[[SigningContext | None], Body]


class MinioApi:
    """Serves MinIO's admin API. Each gateway process has one instance."""

    def __init__(self, context: GatewayContext) -> None:
        self._context = context
        self._derivations = KeyDerivationQueue(context.tasks)

    async def serve(self, exchange: Exchange, path: str, parts: RequestParts) -> S3Response:
        """Serves a request for a path that is relative to ``/minio/``.

        Raises:
            S3Error: The request failed.
        """
        try:
            route = _route_of(exchange.method, path)
            require_network(exchange.remote, self._context.settings.admin_networks)
            return await self._execute(exchange, route, parts)
        except MinioError as error:
            return _refusal(exchange, error)

    async def _execute(self, exchange: Exchange, route: Route, parts: RequestParts) -> S3Response:
        context, derivations = self._context, self._derivations
        if context.cluster is not None:
            await context.cluster.read_barrier()
        signer = self._authenticate(exchange, route)
        incoming = parts.body(signer.signing_context)
        body = await read_small_body(incoming, BODY_SIZE_BYTES_MAX)
        secret, is_encrypted = signer.secret, route.decrypts or route.encrypts
        with derivations.admitted(signer.requester.user_id) if is_encrypted else nullcontext():
            scheme = payload_encryption.response_scheme(body)
            if route.decrypts:
                body = await derivations.run(partial(payload_encryption.decrypt, secret, body))
            if incoming is not NO_BODY:
                # The permissions may have been revoked while the body was received and decrypted.
                signer = self._authenticate(exchange, route)
            request = parts.request(parse_query(exchange.raw_query), signer.requester)
            audit_parameters: dict[str, str] = {}
            exchange.form = audit_parameters
            call = AdminCall(request, context, body, audit_parameters)
            run = partial(_run, exchange, route, call)
            deleted = S3Response(status=route.status) if exchange.method == "DELETE" else None
            response = await serve_change(context, run, _named_by(exchange, request), deleted)
            if not route.encrypts or response.status != route.status or not response.body:
                return response
            assert isinstance(response.body, bytes), "the result is a document"
            random = context.random.token_bytes(payload_encryption.RANDOM_BYTES)
            encrypt = partial(payload_encryption.encrypt, secret, response.body, random, scheme)
            document = await derivations.run(encrypt)
        return S3Response(route.status, [("content-type", "application/octet-stream")], document)

    def _authenticate(self, exchange: Exchange, route: Route) -> Signer:
        signer = authenticate(self._context, exchange)
        gate_of(self._context).check_administrator(signer.requester, exchange.access_key_id)
        if route.is_for_any_account or is_in_root_account(self._context.settings, signer.requester):
            return signer
        if exchange.trail is not None:
            denial = Decision(is_allowed=False, reason=Reason.NOT_IN_ROOT_ACCOUNT)
            exchange.trail.record("admin:*", "*", denial)
        raise AccessDenied(
            "`mc admin` can manage only users who are in the same account as the root user. Use "
            "the IAM API, for example with `aws iam`, to manage the users of another account."
        )


async def _run(exchange: Exchange, route: Route, call: AdminCall) -> S3Response:
    """Returns the response of an authenticated request, before its encryption."""
    try:
        result = await route.run(call)
    except MinioError as error:
        return _refusal(exchange, error)
    if result is None:
        return S3Response(status=route.status)
    return S3Response(route.status, [("content-type", JSON)], msgspec.json.encode(result))


def _refusal(exchange: Exchange, error: MinioError) -> S3Response:
    exchange.error_code = error.code
    return error_response(error, exchange.request_id)


def _named_by(exchange: Exchange, request: S3Request) -> NamedRequest | None:
    if exchange.method == "GET":
        return None
    names = tuple(value.lower() for _, value in request.query.pairs)
    return NamedRequest(exchange.scope["path"], request.requester.account_id, names)


def _route_of(method: str, path: str) -> Route:
    api, _, rest = path.partition("/")
    if api != "admin":
        raise unsupported_error(path)
    version, _, name = rest.partition("/")
    if version != _VERSION:
        # Newer clients try /v4 first, and repeat the request with /v3 only after this status.
        raise MinioError(
            "XMinioAdminVersionMismatch",
            f"Rucket supports only version {_VERSION} of MinIO's admin API.",
            HTTPStatus.UPGRADE_REQUIRED,
        )
    route = ROUTES.get(f"{method} {name}") or REFUSED_ROUTES.get(f"{method} {name}")
    if route is None:
        raise unsupported_error(name)
    return route


@dataclass(frozen=True, slots=True)
class Signer:
    """The sender of a request, and the secret key with which the sender encrypts bodies."""

    requester: Requester
    signing_context: SigningContext
    secret: str = field(repr=False)


def authenticate(context: GatewayContext, exchange: Exchange) -> Signer:
    """Verifies a Version 4 signature.

    Version 2 is not accepted, because it would leave the query parameters unsigned.

    Raises:
        S3Error: The request is not signed, or the credentials or the signature are invalid.
    """
    if "authorization" not in exchange.headers:
        raise AccessDenied("Sign the request with Signature Version 4 in the Authorization header.")
    now_ms = exchange.received_ms
    request = SignedRequest(
        exchange.method, exchange.raw_path, exchange.raw_query, exchange.headers, exchange.remote
    )
    parsed = header_auth.parse(request, signing_regions(context.settings))
    credentials = client_credentials(
        context, request, parsed.access_key_id, parsed.security_token, now_ms
    )
    secret = credentials.secret_access_key
    try:
        signing_context = header_auth.verify(request, parsed, secret, now_ms)
    except SignatureDoesNotMatch:
        parsed = msgspec.structs.replace(
            parsed, canonical_query=minio_canonical_query(exchange.raw_query)
        )
        signing_context = header_auth.verify(request, parsed, secret, now_ms)
    record_authenticated(context, credentials.requester, parsed.access_key_id)
    exchange.access_key_id = parsed.access_key_id
    return Signer(credentials.requester, signing_context, secret)
