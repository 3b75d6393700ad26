"""Builds the request and the body that the operations of every API receive."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.policy.requester import ANONYMOUS
from rucket.service.data.upload_memory import MemoryCharge
from rucket.service.overload.administrators import is_administrator
from rucket.wire.s3.protocol.body import (
    NO_BODY,
    RequestBody,
    parse_declared_digests,
)
from rucket.wire.s3.protocol.operation import S3Request

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.wire.http.request_target import (
        QueryParameters,
        RequestTarget,
    )
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import Body
    from rucket.wire.s3.protocol.put_guard import PutGuard
    from rucket.wire.sigv4.signature import SigningContext

METHODS_WITHOUT_BODY = frozenset({"GET", "HEAD", "DELETE"})


def request_of(
    context: ServiceContext,
    exchange: Exchange,
    target: RequestTarget,
    query: QueryParameters,
    headers: Mapping[str, str],
    requester: Requester,
    body: Body,
    put_guard: PutGuard | None = None,
) -> S3Request:
    """Returns the request as an operation sees it."""
    return S3Request(
        method=exchange.method,
        bucket=target.bucket,
        key=target.key,
        query=query,
        headers=headers,
        requester=requester,
        body=body,
        put_guard=put_guard,
        region=context.settings.region,
        trail=exchange.trail,
        meter=exchange.meter,
        raw_path=exchange.raw_path.decode("latin-1"),
        scheme=exchange.scheme,
        host=headers.get("host", ""),
        request_id=exchange.request_id,
        remote=exchange.remote,
        received_ms=exchange.received_ms,
        tls_version=exchange.tls_version,
    )


def body_of(
    context: ServiceContext,
    exchange: Exchange,
    headers: Mapping[str, str],
    signing: SigningContext | None,
    requester: Requester = ANONYMOUS,
    *,
    checksum_covers_body: bool,
) -> Body:
    """Returns the request's body, which verifies the declared digests while it is read."""
    if exchange.incoming.has_ended and exchange.method in METHODS_WITHOUT_BODY:
        return NO_BODY
    declared_digests = parse_declared_digests(
        headers, signing, checksum_covers_body=checksum_covers_body
    )
    if exchange.memory is not None:  # A provisional attempt was abandoned.
        exchange.memory.release()
    exchange.memory = MemoryCharge(
        context.upload_memory,
        requester.share_name,
        partial(is_administrator, context.settings, requester),
    )
    return RequestBody(
        exchange.incoming,
        headers,
        signing,
        declared_digests,
        context.settings,
        context.tasks,
        exchange.memory,
    )
