"""Another region that holds the same objects, as everything above may know it. All calls block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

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
        remote: the client's address and port.
    """

    method: str
    raw_path: bytes
    raw_query: bytes
    headers: Mapping[str, str]
    body: bytes
    remote: str
    scheme: str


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

    def close(self) -> None:
        """Ends what is under way, and all connections."""
        ...

    def forward(self, request: ForwardedRequest) -> ForwardedAnswer:
        """Has it answer a client's request."""
        ...
