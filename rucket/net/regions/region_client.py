"""Implements the `PeerRegion` port over HTTPS.

`rucket.wire.internode.region_server` is the server.

A region may have several nodes. The client uses the same node until it stops responding, fails
authentication or keeps refusing calls, and then fails over to the next. A single bandwidth limit
applies to all calls.

An outdated region receives nothing but handshakes (`rucket.model.messages.region_versions`).
"""

from __future__ import annotations

import ssl
import threading
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import RegionOutdatedError, RegionRejectedError, RegionUnreachableError
from rucket.model.handled_errors import release_frames
from rucket.model.messages.backlog_messages import BacklogQuery, BacklogReport
from rucket.model.messages.comparison_messages import CompareReply
from rucket.model.messages.conflict_messages import ErasureReply, ErasureRequest
from rucket.model.messages.key_messages import KeyReply, WriteDecision
from rucket.model.messages.region_messages import (
    MESSAGE_SIZE_BYTES_MAX,
    PATH,
    BatchResponse,
    MalformedMessageError,
    RegionHandshake,
    UploadState,
    decode_message,
    encode_message,
    encode_piece,
)
from rucket.model.messages.region_versions import require_supported_region
from rucket.net.clients.http_client import REQUEST_ERRORS
from rucket.net.regions.forwarded_call import ForwardedCall
from rucket.net.regions.link_compression import LinkCompression
from rucket.observe.tracing.traces import TRACE_PARENT
from rucket.ports.regions import ForwardedResponse, NodeChoice, PeerRegion, Throttled
from rucket.ports.spans import begin_span

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.messages.comparison_messages import CompareRequest
    from rucket.model.messages.key_messages import ConditionalWrite, KeyRequest
    from rucket.model.messages.region_messages import Batch, UploadRequest
    from rucket.model.records import Record
    from rucket.net.clients.http_client import HttpClient, HttpResponse, PooledConnection
    from rucket.ports.disk import Buffer
    from rucket.ports.regions import ForwardedRequest, ForwardedStream

CONNECT_TIMEOUT_S: Final = 5.0
RESPONSE_TIMEOUT_S: Final = 60.0
"""How long a request may go without progress. Its total duration is not limited."""

_SAFE_METHODS: Final = frozenset({"GET", "HEAD"})
_HANDSHAKE_METHOD: Final = "GET"
_PIECE_METHOD: Final = "PUT"
_FURTHER_NODES_MAX: Final = 3
"""How many further nodes get a refused call. The reason for a refusal often applies to all."""


class _Route(threading.local):
    offset = 0
    is_throttled = True


class RegionClient(PeerRegion, NodeChoice, Throttled):
    """A thread-safe client for a peer region.

    Args:
        nodes: one client for each node in the peer region. The clients authenticate with the local
            region's certificate, and should be paced (`rucket.net.clients.paced_client`).
        wait_s: returns the throttling delay before a given number of bytes may be sent.
    """

    def __init__(
        self, name: str, nodes: Sequence[HttpClient], wait_s: Callable[[int], float]
    ) -> None:
        self._name = name
        self._nodes = nodes
        self._preferred_index = 0
        self._response_counts = [0] * len(nodes)
        self._refused_calls: set[tuple[int, str]] = set()
        self._route = _Route()
        self._wait_s = wait_s
        self._closed = threading.Event()
        self._compression = LinkCompression()
        self._is_supported = False

    @property
    @override
    def name(self) -> str:
        return self._name

    @property
    @override
    def node_count(self) -> int:
        return len(self._nodes)

    @override
    def at_other_node[T](self, offset: int, call: Callable[[], T]) -> T:
        self._route.offset = offset
        try:
            return call()
        finally:
            self._route.offset = 0

    @override
    def without_delay[T](self, call: Callable[[], T]) -> T:
        self._route.is_throttled = False
        try:
            return call()
        finally:
            self._route.is_throttled = True

    @override
    def handshake(self, local_region: str) -> RegionHandshake:
        return self._accept_handshake(self._send_request(_HANDSHAKE_METHOD, f"?{local_region}"))

    def _accept_handshake(self, data: bytes) -> RegionHandshake:
        handshake = self._decode_response(data, RegionHandshake)
        try:
            require_supported_region(self._name, handshake.cluster_version)
        except RegionOutdatedError:
            self._is_supported = False
            raise
        self._is_supported = True
        return handshake

    def _check_version(self, node: HttpClient) -> None:
        """Performs a handshake with a node, unless the region is known to be supported.

        If the node refuses the handshake, the response to the actual call reports the reason.
        """
        if not self._is_supported:
            response = node.exchange(
                _HANDSHAKE_METHOD, f"{PATH}?", {}, b"", MESSAGE_SIZE_BYTES_MAX, RESPONSE_TIMEOUT_S
            )
            if response.status == HTTPStatus.OK:
                self._accept_handshake(self._body_of(response))

    def _connect(self, node: HttpClient) -> PooledConnection:
        self._check_version(node)
        return node.borrow(RESPONSE_TIMEOUT_S)

    @override
    def send_changes(self, batch: Batch) -> BatchResponse:
        response = self._decode_response(
            self._send_request("POST", "/changes", self._encode(batch)), BatchResponse
        )
        if len(response.results) != len(batch.changes):
            raise RegionRejectedError(
                f"region {self._name} sent a response that does not match the request"
            )
        return response

    @override
    def open_upload(self, request: UploadRequest) -> UploadState:
        data = self._send_request("POST", "/uploads", self._encode(request))
        return self._decode_response(data, UploadState)

    @override
    def send_piece(self, name: str, upload_id: bytes, number: int, data: Buffer) -> None:
        body = encode_piece(data, self._compression.compress)
        self._send_request(_PIECE_METHOD, f"/uploads/{name}/{upload_id.hex()}/{number}", body)

    @override
    def read_keys(self, request: KeyRequest) -> KeyReply:
        return self._request("/keys", request, KeyReply)

    @override
    def commit_write(self, write: ConditionalWrite) -> WriteDecision:
        # A repeated write has the same commit ID, so the region commits it only once.
        return self._request("/writes", write, WriteDecision)

    @override
    def erase_conflicts(self, request: ErasureRequest) -> ErasureReply:
        return self._request("/conflicts", request, ErasureReply)

    @override
    def compare(self, request: CompareRequest) -> CompareReply:
        return self._request("/compare", request, CompareReply)

    @override
    def read_backlog(self) -> BacklogReport:
        return self._request("/backlog", BacklogQuery(), BacklogReport)

    @override
    def forward(self, request: ForwardedRequest) -> ForwardedResponse:
        def read(node: HttpClient) -> ForwardedResponse:
            return self._forward_over(self._connect(node), request, trace)

        with begin_span("forward", **{"rucket.region": self._name}) as span:
            trace = span.headers.get(TRACE_PARENT, "")
            if request.method in _SAFE_METHODS:
                return self._first_response(read)
            # Once a write has been sent it may have been executed, so no other node is tried.
            pooled = self._first_response(self._connect)
            try:
                return self._forward_over(pooled, request, trace)
            except REQUEST_ERRORS as error:
                self._preferred_index = (self._preferred_index + 1) % len(self._nodes)
                message = f"region {self._name} did not respond: {_cause(error)}"
                raise RegionUnreachableError(message) from error

    def _forward_over(
        self, pooled: PooledConnection, request: ForwardedRequest, trace: str
    ) -> ForwardedResponse:
        call = ForwardedCall(pooled, request, trace, self._throttle)
        call.send_buffered()
        return call.receive()

    @override
    def open_stream(self, request: ForwardedRequest) -> ForwardedStream:
        def open_at(node: HttpClient) -> ForwardedCall:
            call = ForwardedCall(self._connect(node), request, trace, self._throttle)
            call.await_continue()
            return call

        with begin_span("forward", **{"rucket.region": self._name}) as span:
            trace = span.headers.get(TRACE_PARENT, "")
            return self._first_response(open_at)

    def _throttle(self, size_bytes: int) -> None:
        delay_s = self._wait_s(size_bytes)
        if self._closed.wait(delay_s if self._route.is_throttled else 0.0):
            raise RegionUnreachableError(f"the client for region {self._name} is closed")

    def _first_response[T](self, send: Callable[[HttpClient], T]) -> T:
        """Tries the nodes in turn and returns the first response."""
        preferred = self._preferred_index
        response_count = self._response_counts[preferred]
        failures: list[tuple[HttpClient, Exception]] = []
        for step in range(len(self._nodes)):
            index = (preferred + self._route.offset + step) % len(self._nodes)
            if self._closed.is_set():
                raise RegionUnreachableError(f"the client for region {self._name} is closed")
            node = self._nodes[index]
            try:
                response = send(node)
            except REQUEST_ERRORS as error:
                release_frames(error)  # Its frames refer to this list, and to the request's data.
                failures.append((node, error))
            else:
                # A slow node stays in use, because it has the unfinished uploads.
                if index != preferred and self._response_counts[preferred] == response_count:
                    self._preferred_index = index
                self._response_counts[index] += 1
                return response
        for node, failure in failures:
            self._raise_if_unauthenticated(node, failure)
        reasons = "; ".join(f"{node.host_header}: {_cause(failure)}" for node, failure in failures)
        raise RegionUnreachableError(f"region {self._name} is not responding: {reasons}")

    def _first_acceptance(
        self, send: Callable[[HttpClient], HttpResponse], path: str, size_bytes: int
    ) -> HttpResponse:
        """Repeats a refused call at further nodes. Returns the first refusal if none accepts it."""
        first, response = self._first_response(lambda node: (self._nodes.index(node), send(node)))
        if response.status == HTTPStatus.OK:
            self._refused_calls.discard((first, path))
            return response
        # One refusal does not justify leaving the node's unfinished uploads. Each path counts
        # separately, because a node that cannot commit still responds to handshakes.
        was_refused = (first, path) in self._refused_calls
        self._refused_calls.add((first, path))
        for step in range(1, min(len(self._nodes), _FURTHER_NODES_MAX + 1)):
            index = (first + step) % len(self._nodes)
            self._throttle(size_bytes)
            with suppress(*REQUEST_ERRORS):
                if (other := send(self._nodes[index])).status == HTTPStatus.OK:
                    if was_refused and self._preferred_index == first:
                        self._preferred_index = index
                    return other
        return response

    @override
    def close(self) -> None:
        self._closed.set()
        for node in self._nodes:
            node.close()

    def _encode(self, message: Record) -> bytes:
        return encode_message(message, self._compression.compress)

    def _decode_response[T](self, data: bytes, kind: type[T]) -> T:
        try:
            return decode_message(data, kind)
        except MalformedMessageError as error:
            raise RegionRejectedError(
                f"cannot decode the response from region {self._name} ({error}): check that both "
                "regions run the same version"
            ) from error

    def _send_request(self, method: str, path: str, body: bytes = b"") -> bytes:
        return self._body_of(self._exchange(method, path, body))

    def _request[T](self, path: str, message: Record, kind: type[T]) -> T:
        return self._decode_response(self._send_request("POST", path, self._encode(message)), kind)

    def _exchange(self, method: str, path: str, body: bytes) -> HttpResponse:
        def send(node: HttpClient) -> HttpResponse:
            if method != _HANDSHAKE_METHOD:
                self._check_version(node)
            return node.exchange(
                method, PATH + path, span.headers, body, MESSAGE_SIZE_BYTES_MAX, RESPONSE_TIMEOUT_S
            )

        with begin_span("ask region", **{"rucket.region": self._name}) as span:
            begun_s = self._compression.now_s()
            self._throttle(len(body))
            if method == _PIECE_METHOD:  # No other node has the piece's upload.
                response = self._first_response(send)
            else:
                response = self._first_acceptance(send, path, len(body))
        self._compression.record_request(begun_s, len(body))
        return response

    def _body_of(self, response: HttpResponse) -> bytes:
        if response.status == HTTPStatus.OK:
            if not response.is_complete:
                raise RegionRejectedError(f"region {self._name} sent a response that is too large")
            return response.body
        reason = response.body.decode(errors="replace")[:500]
        if response.status == HTTPStatus.INSUFFICIENT_STORAGE:
            reason = f"the region is out of space: {reason}"
        raise RegionRejectedError(f"region {self._name} refused the request: {reason}")

    def _raise_if_unauthenticated(self, node: HttpClient, error: Exception) -> None:
        """Raises if the peer failed authentication, which a retry cannot fix."""
        if isinstance(error, ssl.SSLCertVerificationError) or (
            isinstance(error, ssl.SSLError) and "ALERT" in str(error).upper()
        ):
            raise RegionRejectedError(
                f"the server at {node.host_header} does not belong to region {self._name} of this "
                f"deployment, or its certificate has expired ({_cause(error)}). Check that "
                "geo.secret is the same in all regions. If you use geo.peer_keys, the first key "
                "in each region's list must also appear in the lists of the other regions. Check "
                "that the regions' clocks are less than a year apart"
            ) from error


def _cause(error: BaseException) -> str:
    return str(error) or type(error).__name__
