"""Requests that another region answers; `tests/functional/regions/test_joined_regions.py` has real
ones.
"""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.model.buckets.configurations import PLACEMENT, BucketPlacement, encode_configuration
from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from rucket.service.s3.buckets import existing_bucket, put_configuration
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, Node
from tests.unit.in_process_client import Client

if TYPE_CHECKING:
    from rucket.model.errors import OperatingError
    from rucket.ports.regions import ForwardedRequest, ForwardedResponse


class Elsewhere:
    """Another region, which answers every request in the same way."""

    headers = (("content-length", "4"),)

    def __init__(self, status: int) -> None:
        self.status = status
        self.is_closed = threading.Event()
        self.is_read = False
        self._pieces = [b"", b"data"]

    def forward(self, request: ForwardedRequest) -> Elsewhere:
        """See `PeerRegion.forward`."""
        del request
        return self

    def read(self) -> bytes:
        """See `ForwardedResponse.read`."""
        return self._pieces.pop()

    def close(self) -> None:
        """See `ForwardedResponse.close`."""
        self.is_read = not self._pieces
        self.is_closed.set()


class Failing:
    """Another region, which can't be asked."""

    def __init__(self, error: OperatingError) -> None:
        self._error = error

    def forward(self, request: ForwardedRequest) -> ForwardedResponse:
        """See `PeerRegion.forward`."""
        del request
        raise self._error


async def read_what_is_missing_here(elsewhere: Elsewhere | Failing) -> tuple[int, bytes]:
    """Status and body, where the bucket's reads are answered by whichever region has the object."""
    node = Node()
    gateway = replace(node.gateway, peer_regions={"elsewhere": elsewhere})
    alice = Client(make_app(gateway), ALICE)
    await alice.request("PUT", "/bucket")
    bucket = gateway.index.read(lambda snapshot: existing_bucket(snapshot, "bucket"))
    placement = encode_configuration(BucketPlacement(reads="Any"))
    await put_configuration(gateway, bucket, PLACEMENT, placement)
    answer = await alice.request("GET", "/bucket/key")
    if isinstance(elsewhere, Elsewhere):
        assert await asyncio.to_thread(elsewhere.is_closed.wait, 10)
        assert elsewhere.is_read, "its connection serves again"
    return answer.status, answer.body


def test_an_object_that_is_missing_here_comes_from_another_region() -> None:
    """All of it; the answer there is closed afterwards."""
    assert asyncio.run(read_what_is_missing_here(Elsewhere(200))) == (200, b"data")


def test_an_answer_that_nobody_wants_is_read_and_closed() -> None:
    """Else each read of a missing object would cost a connection between regions."""
    status, body = asyncio.run(read_what_is_missing_here(Elsewhere(404)))

    assert status == 404
    assert b"<Code>NoSuchKey</Code>" in body


@pytest.mark.parametrize("error", [RegionRejectedError("expired"), RegionUnreachableError("away")])
def test_a_region_that_cannot_be_asked_has_no_object(error: OperatingError) -> None:
    """A certificate that has expired there is no defect of this server."""
    status, body = asyncio.run(read_what_is_missing_here(Failing(error)))

    assert status == 404
    assert b"<Code>NoSuchKey</Code>" in body
