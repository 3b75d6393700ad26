"""The port for communicating with a peer region. All methods block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol, runtime_checkable

import msgspec

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket.model.messages.backlog_messages import BacklogReport
    from rucket.model.messages.comparison_messages import CompareReply, CompareRequest
    from rucket.model.messages.conflict_messages import ErasureReply, ErasureRequest
    from rucket.model.messages.key_messages import (
        ConditionalWrite,
        KeyReply,
        KeyRequest,
        WriteDecision,
    )
    from rucket.model.messages.region_messages import (
        Batch,
        BatchResponse,
        RegionHandshake,
        UploadRequest,
        UploadState,
    )
    from rucket.ports.disk import Buffer


class ForwardedRequest(msgspec.Struct, frozen=True):
    """A client's request, to be forwarded unchanged.

    Attributes:
        remote: the client's address and port, followed by `FORWARDED_BUCKET_PARAMETER`.
        tls_version: the TLS version of the client's connection, or empty without TLS.
    """

    method: str
    raw_path: bytes
    raw_query: bytes
    headers: Mapping[str, str]
    body: bytes
    remote: str
    scheme: str
    tls_version: str = ""


class ForwardedResponse(Protocol):
    """A peer region's response to a forwarded request."""

    @property
    def status(self) -> int:
        """The HTTP status code."""
        ...

    @property
    def headers(self) -> Sequence[tuple[str, str]]:
        """The S3 response headers."""
        ...

    def read(self) -> bytes:
        """Returns the next chunk of the body, or empty bytes at the end."""
        ...

    def close(self) -> None:
        """Closes the response, whether or not the body has been fully read."""
        ...


class ForwardedStream(Protocol):
    """A forwarded request whose headers have been sent and whose body is streamed."""

    @property
    def wants_body(self) -> bool:
        """False if the other region has responded early or has closed the connection."""
        ...

    def write(self, data: Buffer) -> None:
        """Sends the next chunk of the body."""
        ...

    def finish(self) -> ForwardedResponse:
        """Ends the body and waits for the response."""
        ...

    def abort(self) -> None:
        """Closes the connection. A call that is in progress in another thread fails."""
        ...


@runtime_checkable
class NodeChoice(Protocol):
    """A `PeerRegion` that can reach its region through more than one node."""

    @property
    def node_count(self) -> int:
        """The number of nodes."""
        ...

    def at_other_node[T](self, offset: int, call: Callable[[], T]) -> T:
        """Runs `call`, whose requests start `offset` nodes after the node that is in use.

        If the node in use stays silent meanwhile, later requests go to the node that responded.
        """
        ...


@runtime_checkable
class Throttled(Protocol):
    """A `PeerRegion` whose calls wait for their share of a bandwidth limit."""

    def without_delay[T](self, call: Callable[[], T]) -> T:
        """Runs `call`, whose requests do not wait. Their bytes delay later requests instead."""
        ...


class PeerRegion(Protocol):
    """A client for a peer region.

    Every method raises RegionUnreachableError if the region does not respond in time, and
    RegionRejectedError with the region's reason if the region rejects the request. Every method
    raises RegionOutdatedError if the region's cluster version is too old for this release.
    """

    @property
    def name(self) -> str:
        """The region's name."""
        ...

    def handshake(self, local_region: str) -> RegionHandshake:
        """Performs the handshake.

        Returns the peer region's identity and how much of this region's log the peer has received.
        """
        ...

    def send_changes(self, batch: Batch) -> BatchResponse:
        """Sends a batch of changes.

        When the call returns, the peer region has durably stored the changes that it accepted.
        """
        ...

    def open_upload(self, request: UploadRequest) -> UploadState:
        """Starts or resumes the transfer of a version, and returns the pieces already received."""
        ...

    def send_piece(self, name: str, upload_id: bytes, number: int, data: Buffer) -> None:
        """Sends one piece of a transfer, and waits until the peer region has stored it durably."""
        ...

    def read_keys(self, request: KeyRequest) -> KeyReply:
        """Reads the state of the requested object keys from the peer region."""
        ...

    def commit_write(self, write: ConditionalWrite) -> WriteDecision:
        """Commits a conditional write."""
        ...

    def erase_conflicts(self, request: ErasureRequest) -> ErasureReply:
        """Erases one page of hidden conflicts."""
        ...

    def compare(self, request: CompareRequest) -> CompareReply:
        """Sends one query of a comparison."""
        ...

    def read_backlog(self) -> BacklogReport:
        """Returns the changes that the peer region has not delivered to this region."""
        ...

    def open_stream(self, request: ForwardedRequest) -> ForwardedStream:
        """Forwards a client's request headers and waits until the region is ready for the body."""
        ...

    def close(self) -> None:
        """Aborts all requests in progress and closes all connections."""
        ...

    def forward(self, request: ForwardedRequest) -> ForwardedResponse:
        """Forwards a client's request and returns the peer region's response."""
        ...
