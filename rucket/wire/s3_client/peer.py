"""A client for another S3 server.

The client signs requests and classifies errors as permanent or transient.
"""

from __future__ import annotations

import hashlib
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from rucket.ports.http_peer import PeerLostError, PeerRequest, UnencodableRequestError
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    TargetFailedError,
    TargetUnavailableError,
)
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.s3_client.failures import FailureKind, classify
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.payload_hash import PayloadKind
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Mapping

    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.http_peer import HttpPeer, PeerCall, PeerResponse
    from rucket.ports.tasks import Tasks


RESPONSE_SIZE_BYTES_MAX: Final = 8 * 1024 * 1024
_READ_STATUSES: Final = frozenset({200, 206})


class WrongRegionError(ReplicaRefusedError):
    """A request was signed for the wrong region, or sent to the endpoint of the wrong region.

    Args:
        region: the region that the server expects. Empty if the response does not specify one.
    """

    def __init__(self, message: str, code: str, region: str) -> None:
        super().__init__(message, code)
        self.region = region


@dataclass(frozen=True, slots=True)
class S3Peer:
    """A remote S3 server.

    Attributes:
        tasks: a dedicated thread pool for calls to this server.
    """

    peer: HttpPeer
    credentials: SigningCredentials = field(repr=False)
    tasks: Tasks
    clock: Clock

    async def request(
        self,
        method: str,
        bucket: str,
        key: str = "",
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> PeerResponse:
        """Sends a request with a small body and returns the response.

        Raises:
            TargetUnavailableError: the server is unreachable or returned a transient error.
            ReplicaRefusedError: the server rejected the request.
        """
        return await self.tasks.run_blocking(
            self.request_blocking, method, bucket, key, query, headers, body
        )

    def request_blocking(
        self,
        method: str,
        bucket: str,
        key: str = "",
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: Buffer = b"",
    ) -> PeerResponse:
        """Like `request`, but blocks the calling thread."""
        digest = hashlib.sha256(body).hexdigest()
        request = self._request(method, bucket, key, query, headers, len(body), digest)
        response = _with_target_errors(self._send_request, request, body)
        if method == "GET" and response.status in _READ_STATUSES:
            return response  # object data may look like an error document
        return _check_response(response)

    async def send(
        self,
        bucket: str,
        key: str,
        query: Mapping[str, str] | None,
        headers: Mapping[str, str],
        size_bytes: int,
        body: AsyncGenerator[Buffer],
    ) -> PeerResponse:
        """Like `request`, but sends a PUT with a streamed body of any size.

        Raises:
            CorruptionError, DeviceError: reading `body` failed.
        """
        kind = PayloadKind.UNSIGNED.value
        request = self._request("PUT", bucket, key, query, headers, size_bytes, kind)
        async with aclosing(body):
            first = await anext(body, b"")
            if len(first) == size_bytes:
                return _check_response(await self._run(self._send_request, request, first))
            call = await self._run(self.peer.begin, request)
            try:
                was_sent = await self.tasks.run_blocking(_try_send, call, first)
                while was_sent and (chunk := await anext(body, b"")):
                    was_sent = await self.tasks.run_blocking(_try_send, call, chunk)
                response = await self._run(call.finish)  # an early response may explain the failure
            except BaseException:
                call.close()
                raise
        return _check_response(response)

    def _send_request(self, request: PeerRequest, body: Buffer) -> PeerResponse:
        call = self.peer.begin(request)
        if body:
            _try_send(call, body)
        return call.finish()

    def _request(
        self,
        method: str,
        bucket: str,
        key: str,
        query: Mapping[str, str] | None,
        headers: Mapping[str, str] | None,
        size_bytes: int,
        payload_hash: str,
    ) -> PeerRequest:
        path = f"/{bucket}" + (f"/{uri_encode(key.encode(), keep_slash=True)}" if key else "")
        parameters = "&".join(
            f"{uri_encode(name.encode())}={uri_encode(value.encode())}"
            for name, value in (query or {}).items()
        )
        request_headers = {"host": self.peer.host, "user-agent": "rucket", **(headers or {})}
        signed = SignedRequest(method, path.encode(), parameters.encode(), request_headers)
        request_headers |= sign_headers(
            signed, self.credentials, self.clock.wall_ms(), payload_hash
        )
        target = f"{path}?{parameters}" if parameters else path
        return PeerRequest(method, target, request_headers, size_bytes)

    async def _run[T](self, work: Callable[..., T], *arguments: Any) -> T:
        return await self.tasks.run_blocking(_with_target_errors, work, *arguments)


def _with_target_errors[T](work: Callable[..., T], *arguments: Any) -> T:
    """Calls `work` and converts connection errors to replication target errors."""
    try:
        return work(*arguments)
    except PeerLostError as error:
        raise TargetUnavailableError(str(error)) from error
    except UnencodableRequestError as error:
        raise ReplicaRefusedError(str(error)) from error


def _try_send(call: PeerCall, chunk: Buffer) -> bool:
    try:
        call.send(chunk)
    except PeerLostError:
        return False
    return True


def _check_response(response: PeerResponse) -> PeerResponse:
    """Returns `response` if the request succeeded, and otherwise raises the matching exception."""
    is_error = response.status // 100 != 2  # noqa: PLR2004 - 2xx
    if not is_error and b"<Error>" not in response.body[:1024]:
        return response
    kind, code, message, region = classify(response)
    text = (
        f"{code or response.status}: {message}" if message else code or f"status {response.status}"
    )
    needs_correction = kind in {FailureKind.CREDENTIALS, FailureKind.SIGNATURE}
    if needs_correction or kind is FailureKind.OUTAGE:
        raise TargetUnavailableError(text, needs_correction=needs_correction)
    if kind in {FailureKind.TRANSIENT, FailureKind.DIGEST}:
        raise TargetFailedError(text)
    if kind is FailureKind.REGION:
        raise WrongRegionError(text, code, region)
    raise ReplicaRefusedError(text, code)
