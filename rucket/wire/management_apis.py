"""Authenticates and serves requests for the admin API, the IAM API and MinIO's admin API."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import (
    MethodNotAllowed,
)
from rucket.model.messages.confirmation_messages import NamedRequest
from rucket.service.authorization.admin_actions import require_network
from rucket.service.geo.serving.gate import gate_of
from rucket.wire.admin import api as admin
from rucket.wire.admin.monitoring import PATHS_WITHOUT_QUORUM
from rucket.wire.admin.sessions import Revocation
from rucket.wire.http.request_target import (
    NO_PARAMETERS,
    RequestTarget,
    resolve_path,
)
from rucket.wire.iam import api as iam
from rucket.wire.iam.sts import reject_unsupported_action
from rucket.wire.minio import api as minio
from rucket.wire.request_admission import is_iam_request
from rucket.wire.request_parts import body_of, request_of
from rucket.wire.s3.authentication import authenticate, authenticate_iam_request
from rucket.wire.s3.protocol.body import (
    NO_BODY,
    read_small_body,
)
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.setting_requests import serve_change
from rucket.wire.sigv4.canonical_request import SignedRequest

if TYPE_CHECKING:
    from rucket.service.context import GatewayContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.sigv4.signature import SigningContext

ADMIN_PATHS_WITHOUT_QUORUM = PATHS_WITHOUT_QUORUM | {admin.CLUSTER_STATUS_PATH}


def is_sts_without_quorum(exchange: Exchange) -> bool:
    """Returns whether a request is an STS action that works without a quorum."""
    return exchange.raw_query in iam.QUERIES_WITHOUT_QUORUM and is_iam_request(exchange)


class ManagementApis:
    """The management APIs of one gateway."""

    def __init__(self, context: GatewayContext) -> None:
        self._context = context
        self._admin = admin.AdminApi(context)
        self._minio = minio.MinioApi(context)
        self._gate = gate_of(context)

    async def serve_admin(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Serves the admin API, which has its own error format."""
        require_network(exchange.remote, self._context.settings.admin_networks)
        headers = exchange.headers
        signed = SignedRequest(
            exchange.method, exchange.raw_path, exchange.raw_query, headers, exchange.remote
        )

        def authorize() -> SigningContext | None:
            authenticated = authenticate(self._context, signed, exchange.received_ms)
            exchange.access_key_id = authenticated.access_key_id
            self._gate.check_administrator(
                authenticated.requester,
                authenticated.access_key_id,
                needs_quorum=exchange.raw_path not in ADMIN_PATHS_WITHOUT_QUORUM,
            )
            request = request_of(
                self._context,
                exchange,
                target,
                NO_PARAMETERS,
                headers,
                authenticated.requester,
                NO_BODY,
            )
            self._admin.authorize(exchange.scope, request)
            return authenticated.context

        body = body_of(self._context, exchange, headers, authorize(), checksum_covers_body=True)
        document = await read_small_body(body, admin.BODY_SIZE_BYTES_MAX)
        if body is not NO_BODY:
            authorize()  # The permission may have been revoked while the body was arriving.
        handle = partial(self._admin.handle, exchange.scope, document)
        deleted = S3Response(status=204) if exchange.method == "DELETE" else None
        return await serve_change(self._context, handle, _named_by(exchange, document), deleted)

    async def serve_minio(self, exchange: Exchange, path: str) -> S3Response:
        """Serves MinIO's admin API."""
        exchange.operation = minio.OPERATION
        headers, target = exchange.headers, resolve_path(b"/", None)
        parts = minio.RequestParts(
            lambda query, signer: request_of(
                self._context, exchange, target, query, headers, signer, NO_BODY
            ),
            partial(body_of, self._context, exchange, headers, checksum_covers_body=True),
        )
        return await self._minio.serve(exchange, path, parts)

    async def serve_iam(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Serves the IAM API. The body is read first, because the signature covers it."""
        exchange.operation = iam.UNKNOWN
        body = body_of(self._context, exchange, exchange.headers, None, checksum_covers_body=False)
        document = await read_small_body(body, iam.BODY_SIZE_BYTES_MAX)
        exchange.form = form = iam.read_form(document, exchange.raw_query)
        exchange.operation = iam.operation_of(form)
        if exchange.method == "GET" and exchange.operation in iam.IAM_OPERATIONS:
            raise MethodNotAllowed  # The query repeats Action with different values.
        reject_unsupported_action(form.get("Action", ""))
        headers = exchange.headers
        signed = SignedRequest(
            exchange.method, exchange.raw_path, exchange.raw_query, headers, exchange.remote
        )
        digest = hashlib.sha256(document).hexdigest()
        authenticated = authenticate_iam_request(
            self._context, signed, digest, exchange.received_ms
        )
        exchange.access_key_id = authenticated.access_key_id
        requester = authenticated.requester
        self._gate.check_administrator(
            requester, exchange.access_key_id, needs_quorum=not is_sts_without_quorum(exchange)
        )
        request = request_of(
            self._context, exchange, target, NO_PARAMETERS, headers, requester, NO_BODY
        )
        handle = partial(iam.handle, request, self._context, form, authenticated.access_key_id)
        return await serve_change(self._context, handle, *iam.named_by(request, form))


def _named_by(exchange: Exchange, document: bytes) -> NamedRequest | None:
    """Describes an admin request, whose path alternates between collections and names."""
    if exchange.method == "GET":
        return None
    segments = exchange.scope["path"].lower().split("/")[3:]
    names = segments[1::2]
    if segments == ["sessions", "revoke"]:
        with suppress(msgspec.DecodeError):  # The route reports the error.
            selection = json_decoder(Revocation).decode(document)
            values = selection.access_key_id, selection.user, selection.role_arn
            names = [each.lower().rpartition("/")[2] for each in values if each]
    return NamedRequest("/".join(segments[::2]), "", tuple(names))
