"""Generates request IDs in batches, for responses that must cost very little CPU time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.wire.s3.exchange import REQUEST_ID_BYTES

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.random import Random

_BATCH_SIZE: Final = 64


def request_ids(random: Random) -> Iterator[str]:
    """Yields random IDs without end. Each batch needs only one system call."""
    while True:
        data = random.token_bytes(REQUEST_ID_BYTES * _BATCH_SIZE)
        yield from data.hex(" ", REQUEST_ID_BYTES).upper().split()
