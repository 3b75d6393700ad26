"""The declared access settings of a bucket whose stored settings differ.

A request must pass both. See `rucket.service.declarations.access`.
"""

from __future__ import annotations

from functools import lru_cache
from itertools import product
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo

DECLARED_LIMITS: Final = "declared-limits"
"""The key in `BucketInfo.configurations` of the declared documents by name, in MessagePack."""


@lru_cache(maxsize=64)
def _decode(document: bytes) -> dict[str, tuple[bytes, ...]]:
    return msgpack_decoder(dict[str, tuple[bytes, ...]]).decode(document)


def declared_limits(bucket: BucketInfo) -> Mapping[str, tuple[bytes, ...]]:
    """Returns the declared documents by name. An empty document stands for none."""
    document = bucket.configurations.get(DECLARED_LIMITS)
    return {} if document is None else _decode(document)


def states_with_declared(bucket: BucketInfo) -> list[BucketInfo]:
    """Returns a bucket with its stored settings, and then with the declared ones, if any."""
    if DECLARED_LIMITS not in bucket.configurations:
        return [bucket]
    stored = {name: it for name, it in bucket.configurations.items() if name != DECLARED_LIMITS}
    limits = declared_limits(bucket)
    others = {name: it for name, it in stored.items() if name not in limits}
    declared = [
        others | {name: it for name, it in zip(limits, documents, strict=True) if it}
        for documents in product(*limits.values())
    ]
    return [msgspec.structs.replace(bucket, configurations=each) for each in (stored, *declared)]
