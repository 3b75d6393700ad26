"""Queries a peer's replica server (`rucket.wire.internode.replica_server`) over HTTPS.

A query runs in the caller's thread on a pooled connection. Its timeout is `RESPONSE_TIMEOUT_S`, or
`SYNC_TIMEOUT_S` if the peer must read many blobs.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, override

import msgspec

from rucket.model.encoding.decoders import json_decoder, msgpack_decoder
from rucket.model.errors import DeviceError
from rucket.model.messages.group_messages import (
    decode_bulk_read,
    decode_confirmations,
    encode_digests,
)
from rucket.model.messages.holding_messages import decode_held
from rucket.model.messages.replica_messages import (
    DISK_COUNTS,
    DISK_USAGE,
    IDS_PER_REQUEST_MAX,
    NUMBER,
    PATH,
    READ_SIZE_BYTES_MAX,
    WATERMARK_SIZE_BYTES_MAX,
    MalformedMessageError,
    decode_node_watermark,
    decode_sizes,
)
from rucket.model.records import UNDECODABLE
from rucket.model.watermark import Watermark
from rucket.net.cluster.link_client import SYNC_TIMEOUT_S
from rucket.ports.cluster import NodeReport
from rucket.ports.jobs import JobStatus
from rucket.ports.log import LogEntry
from rucket.ports.replicas import (
    BlobHead,
    BlobPeer,
    DiskCounts,
    DiskUsage,
)
from rucket.ports.spans import begin_span

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from struct import Struct

    from rucket.model.messages.group_messages import BulkRead, GroupDigest
    from rucket.model.names import BlobId
    from rucket.net.clients.http_client import HttpResponse
    from rucket.net.cluster.peer_liveness import PeerLiveness
    from rucket.ports.spans import Span


RESPONSE_TIMEOUT_S: Final = 2.0


class PeerQueries(BlobPeer):
    """The part of the `BlobPeer` port that uses HTTPS. `ReplicaClient` adds the blob transfers."""

    def __init__(self, liveness: PeerLiveness) -> None:
        self.name = liveness.name
        self.liveness = liveness

    def _send_request(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        headers: dict[str, str] | None = None,
        timeout_s: float = RESPONSE_TIMEOUT_S,
        size_bytes_max: int = READ_SIZE_BYTES_MAX,
    ) -> HttpResponse:
        return self.liveness.send_request(
            method, PATH + path, headers or {}, body, timeout_s, size_bytes_max + 1
        )

    def _peer_error(self, response: HttpResponse) -> DeviceError:
        reason = response.body[:200].decode(errors="replace")
        return DeviceError(f"node {self.name} responded with status {response.status}: {reason}")

    def _begin_span(self, name: str) -> Span:
        return begin_span(name, **{"rucket.node": self.name})

    @override
    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        found: list[int | None] = []
        with self._begin_span("find replica") as span:
            for start in range(0, len(blob_ids), IDS_PER_REQUEST_MAX):
                batch = blob_ids[start : start + IDS_PER_REQUEST_MAX]
                response = self._send_request("POST", "/sizes", b"".join(batch), {**span.headers})
                if response.status != HTTPStatus.OK:
                    raise self._peer_error(response)
                try:
                    found += decode_sizes(response.body, len(batch))
                except MalformedMessageError as error:
                    raise DeviceError(
                        f"node {self.name} sent an invalid response: {error}"
                    ) from error
        return found

    @override
    def heads(self, blob_ids: Sequence[BlobId]) -> list[BlobHead | None]:
        found: list[BlobHead | None] = []
        for start in range(0, len(blob_ids), IDS_PER_REQUEST_MAX):
            batch = blob_ids[start : start + IDS_PER_REQUEST_MAX]
            response = self._send_request(
                "POST", "/heads", b"".join(batch), timeout_s=SYNC_TIMEOUT_S
            )
            if response.status != HTTPStatus.OK:
                raise self._peer_error(response)
            try:
                heads = msgpack_decoder(list[BlobHead | None]).decode(response.body)
            except UNDECODABLE as error:
                raise DeviceError(f"node {self.name} sent invalid blob headers: {error}") from error
            if len(heads) != len(batch):
                raise DeviceError(
                    f"node {self.name} sent {len(heads)} blob headers instead of {len(batch)}"
                )
            found += heads
        return found

    @override
    def read_bulk(self, blob_ids: Sequence[BlobId]) -> BulkRead:
        return self._request_bulk(
            "/run", b"".join(blob_ids), lambda body: decode_bulk_read(body, blob_ids)
        )

    @override
    def confirm_groups(self, digests: Sequence[GroupDigest]) -> list[int | None]:
        request = encode_digests(digests)
        return self._request_bulk(
            "/groups", request, lambda body: decode_confirmations(body, digests)
        )

    @override
    def held_packed(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        return self._request_bulk(
            "/packed", b"".join(blob_ids), lambda body: decode_held(body, blob_ids)
        )

    def _request_bulk[T](self, path: str, request: bytes, decode: Callable[[bytes], T]) -> T:
        """Sends a bulk request, allowing the peer extra time to read many blobs."""
        response = self._send_request("POST", path, request, timeout_s=SYNC_TIMEOUT_S)
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        try:
            return decode(response.body)
        except MalformedMessageError as error:
            raise DeviceError(f"node {self.name} sent an invalid response: {error}") from error

    @override
    def report(self) -> NodeReport:
        response = self._send_request("GET", "/report")
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        try:
            return json_decoder(NodeReport).decode(response.body)
        except UNDECODABLE as error:
            raise DeviceError(f"node {self.name} sent an invalid report: {error}") from error

    @override
    def watermark(self) -> Watermark:
        response = self._send_request("GET", "/watermark", size_bytes_max=WATERMARK_SIZE_BYTES_MAX)
        if response.status == HTTPStatus.NOT_FOUND:  # the previous release
            return Watermark.at(self._get_struct("/floor", NUMBER)[0])
        if response.status != HTTPStatus.OK or not response.is_complete:
            raise self._peer_error(response)
        try:
            return decode_node_watermark(bytes(response.body))
        except MalformedMessageError as error:
            raise DeviceError(f"node {self.name} sent an invalid response: {error}") from error

    @override
    def disk_usage(self) -> DiskUsage:
        return DiskUsage(*self._get_struct("/room", DISK_USAGE))

    @override
    def disk_counts(self) -> DiskCounts:
        return DiskCounts(*self._get_struct("/disks", DISK_COUNTS))

    def _get_struct(self, path: str, layout: Struct) -> tuple[Any, ...]:
        response = self._send_request("GET", path)
        if response.status != HTTPStatus.OK or len(response.body) != layout.size:
            raise self._peer_error(response)
        return layout.unpack(response.body)

    @override
    def read_log(self, after: int) -> Sequence[LogEntry]:
        response = self._send_request("GET", f"/log/{after}", timeout_s=SYNC_TIMEOUT_S)
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        try:
            entries = msgpack_decoder(list[LogEntry]).decode(response.body)
        except msgspec.DecodeError as error:
            raise DeviceError(f"node {self.name} sent invalid log records: {error}") from error
        if not entries or entries[0].sequence_number != after + 1:
            raise DeviceError(f"node {self.name} did not send the requested log records")
        return entries

    @override
    def jobs(self) -> tuple[JobStatus, ...]:
        response = self._send_request("GET", "/jobs")
        try:
            if response.status == HTTPStatus.OK:
                return json_decoder(tuple[JobStatus, ...]).decode(response.body)
        except UNDECODABLE as error:
            raise DeviceError(f"node {self.name} sent an invalid job status") from error
        raise self._peer_error(response)

    @override
    def monitoring(self, query: str) -> bytes | None:
        response = self._send_request("GET", f"/monitoring/{query}")
        if response.status == HTTPStatus.NOT_FOUND:  # the previous release
            return None
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        return bytes(response.body)

    def _delete(self, blob_ids: Sequence[BlobId]) -> None:
        self._request_bulk("/delete", b"".join(blob_ids), bytes)
