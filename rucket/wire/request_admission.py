"""Finds out whose request is arriving while a limit is contended, and queues the request.

Only a verified signature decides whose share a request uses. Every other request counts as
anonymous, so naming another user's key gains nothing. The signature is checked against this node's
current state, without a read barrier. That check decides only about admission, and the request is
authenticated again when it is executed.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError, S3Error, SlowDown
from rucket.policy.requester import ANONYMOUS
from rucket.service.overload.administrators import is_administrator
from rucket.service.overload.large_uploads import LARGE_BYTES_MIN
from rucket.wire.admin.api import ADMIN_BUCKETS
from rucket.wire.http.headers import parse_number
from rucket.wire.iam import api as iam
from rucket.wire.minio import api as minio
from rucket.wire.s3.authentication import authenticate, authenticate_iam_request
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signature import ALGORITHM

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.policy.requester import Requester
    from rucket.service.context import GatewayContext
    from rucket.service.overload.admission_queue import AdmissionQueue, Ticket
    from rucket.wire.s3.exchange import Exchange

_ADMIN_PREFIXES: Final = tuple(f"/{name}/".encode() for name in sorted(ADMIN_BUCKETS))
_MINIO_PREFIX: Final = f"/{minio.BUCKET}/admin/".encode()
_EARLY_FORM_BYTES_MAX: Final = 32 * 1024
"""An IAM body up to this size is read before admission, because the signature covers it."""

_REMEMBERED_KEYS_MAX: Final = 256


class ContendedAdmission:
    """Admits the requests for which `AdmissionQueue.try_enter` had no capacity."""

    def __init__(self, context: GatewayContext, queue: AdmissionQueue) -> None:
        self._context = context
        self._queue = queue
        self._users_of_shed_keys: dict[str, str] = {}

    @property
    def is_shedding(self) -> bool:
        """See `AdmissionQueue.is_shedding`."""
        return self._queue.is_shedding

    def is_refusing(self, credential: str, now_s: float) -> bool:
        """Returns whether an access key is known to belong to a user whose queue is full.

        A refusal takes nothing from the key's owner, so it needs no signature check.

        Args:
            credential: The Authorization header up to its first slash.
        """
        user = self._users_of_shed_keys.get(credential)
        return user is not None and self._queue.is_refusing(user, now_s)

    async def admit(self, exchange: Exchange) -> Ticket:
        """Waits until a request may start.

        Raises:
            SlowDown: The request was shed.
            S3Error: The body of an IAM request did not arrive.
        """
        is_path_style = not exchange.host_bucket
        is_for_iam = is_path_style and exchange.raw_path == b"/" and is_iam_request(exchange)
        is_management = is_for_iam or (
            is_path_style and exchange.raw_path.startswith((*_ADMIN_PREFIXES, _MINIO_PREFIX))
        )
        credential = ""
        if not is_management:
            if exchange.closes_connection:
                raise SlowDown
            credential = exchange.headers.get("authorization", "").partition("/")[0]
            if self.is_refusing(credential, exchange.started_s):
                raise SlowDown
        document = await _read_form(exchange) if is_for_iam else None
        requester, access_key_id = self._signer(exchange, document)
        uses_reserve = is_management and is_administrator(self._context.settings, requester)
        if exchange.closes_connection and not uses_reserve:
            raise SlowDown
        try:
            return await self._queue.enter(requester.share_name, is_administrator=uses_reserve)
        except SlowDown:
            # A header can start with another user's key, and still be signed with a later one.
            if access_key_id and credential == f"{ALGORITHM} Credential={access_key_id}":
                if len(self._users_of_shed_keys) >= _REMEMBERED_KEYS_MAX:
                    self._users_of_shed_keys.clear()
                self._users_of_shed_keys[credential] = requester.share_name
            raise

    def _signer(self, exchange: Exchange, iam_document: bytes | None) -> tuple[Requester, str]:
        """Returns the requester, and the verified access key ID if this is an S3 request."""
        context, now_ms = self._context, exchange.received_ms
        if exchange.is_for_website:
            return ANONYMOUS, ""
        signed = SignedRequest(
            exchange.method,
            exchange.raw_path,
            exchange.raw_query,
            exchange.headers,
            exchange.remote,
        )
        try:
            if iam_document is not None:
                digest = hashlib.sha256(iam_document).hexdigest()
                return authenticate_iam_request(context, signed, digest, now_ms).requester, ""
            if not exchange.host_bucket and exchange.raw_path.startswith(_MINIO_PREFIX):
                return minio.authenticate(context, exchange).requester, ""
            verified = authenticate(context, signed, now_ms, exchange.host_bucket)
        except S3Error, OperatingError:
            return ANONYMOUS, ""
        return verified.requester, verified.access_key_id


async def _read_form(exchange: Exchange) -> bytes | None:
    """Reads a short body ahead of the operation, or returns None if the body is too long."""
    if exchange.incoming.has_ended:
        return b""
    size_bytes = parse_number(exchange.headers.get("content-length", ""))
    if size_bytes is None or size_bytes > _EARLY_FORM_BYTES_MAX:
        return None
    return await exchange.incoming.peek_all()


def has_large_body(headers: Mapping[str, str]) -> bool:
    """Returns whether a request announces a body that counts as a large upload."""
    name = "content-length" if "content-length" in headers else "x-amz-decoded-content-length"
    return name in headers and (parse_number(headers[name]) or 0) >= LARGE_BYTES_MIN


def is_iam_request(exchange: Exchange) -> bool:
    """Returns whether the method and the query have the form of an IAM or STS request."""
    if exchange.method == "POST":
        return not exchange.raw_query or b"&Action=" in b"&" + exchange.raw_query
    return exchange.method == "GET" and iam.is_sts_query(exchange.raw_query)
