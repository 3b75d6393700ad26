"""Another region that holds the same objects, as everything above may know it. All calls block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.key_messages import ConditionalWrite, KeyReply, KeyRequest, WriteDecision
    from rucket.model.region_messages import (
        Answer,
        Batch,
        Greeting,
        UploadRequest,
        UploadState,
    )
    from rucket.ports.disk import Buffer


class ForwardedRequest(msgspec.Struct, frozen=True):
    """A client's request, as it came.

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


class ForwardedAnswer(Protocol):
    """The answer of another region to a forwarded request."""

    @property
    def status(self) -> int:
        """Of HTTP."""
        ...

    @property
    def headers(self) -> Sequence[tuple[str, str]]:
        """The headers of S3."""
        ...

    def read(self) -> bytes:
        """The next piece of the body; empty at the end."""
        ...

    def close(self) -> None:
        """Ends it, read to the end or not."""
        ...


class ForwardedStream(Protocol):
    """A forwarded request whose headers have been sent and whose body is streamed."""

    @property
    def wants_body(self) -> bool:
        """False if the other region has responded early or has closed the connection."""
        ...

    def write(self, data: Buffer) -> None:
        """Send the next piece of the body."""
        ...

    def finish(self) -> ForwardedAnswer:
        """End the body and wait for the response."""
        ...

    def abort(self) -> None:
        """Close the connection. A call that is in progress in another thread fails."""
        ...


class OtherRegion(Protocol):
    """The way there.

    Every call raises RegionUnreachableError if nobody answers in time, and RegionRefusesError if
    somebody does, but not as wanted: it says why.
    """

    @property
    def name(self) -> str:
        """The region's name."""
        ...

    def greet(self, own_name: str) -> Greeting:
        """The identity of the other region, and its position in the log of the region that asks."""
        ...

    def tell(self, batch: Batch) -> Answer:
        """Tells it what has changed; what it has taken is durable there."""
        ...

    def open_upload(self, request: UploadRequest) -> UploadState:
        """Where a version is to be sent in pieces, and which of them are there already."""
        ...

    def send_piece(self, name: str, upload_id: bytes, number: int, data: Buffer) -> None:
        """Sends one, which is durable there on return."""
        ...

    def read_keys(self, request: KeyRequest) -> KeyReply | None:
        """Read the state of some keys. Return None if the region's release lacks this request."""
        ...

    def commit_write(self, write: ConditionalWrite) -> WriteDecision | None:
        """Commit a conditional write. Return None if the region's release lacks this request."""
        ...

    def open_stream(self, request: ForwardedRequest) -> ForwardedStream:
        """Forward the headers of a client's request, and wait until the region accepts the body."""
        ...

    def close(self) -> None:
        """Ends what is under way, and all connections."""
        ...

    def forward(self, request: ForwardedRequest) -> ForwardedAnswer:
        """Has it answer a client's request."""
        ...
