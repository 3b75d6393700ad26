"""Creates all of the server's typed msgspec decoders.

msgspec analyzes a type on first use, and crashes the process if another thread decodes that type
meanwhile. Types contain each other, so a single lock covers every analysis. Using a decoder that
already exists takes no lock.
"""

from __future__ import annotations

import threading
from functools import cache
from typing import Any, Final, Protocol, cast, overload

import msgspec

_ANALYSIS_LOCK: Final = threading.RLock()


class _JsonDecoders(Protocol):
    @overload
    def __call__[T](self, kind: type[T], /) -> msgspec.json.Decoder[T]: ...
    @overload
    def __call__(self, kind: Any, /) -> msgspec.json.Decoder[Any]: ...


class _MsgpackDecoders(Protocol):
    @overload
    def __call__[T](self, kind: type[T], /) -> msgspec.msgpack.Decoder[T]: ...
    @overload
    def __call__(self, kind: Any, /) -> msgspec.msgpack.Decoder[Any]: ...


def _cached(decoder_class: type) -> object:
    @cache
    def create(kind: object) -> object:
        with _ANALYSIS_LOCK:
            return decoder_class(kind)

    return create


json_decoder: Final = cast("_JsonDecoders", _cached(msgspec.json.Decoder))
"""Returns the JSON decoder of a type. Thread-safe."""

msgpack_decoder: Final = cast("_MsgpackDecoders", _cached(msgspec.msgpack.Decoder))
"""Returns the MessagePack decoder of a type. Thread-safe."""


def convert_to_type[T](value: object, kind: type[T], *, strict: bool = True) -> T:
    """Like `msgspec.convert`, but thread-safe."""
    msgpack_decoder(kind)
    return msgspec.convert(value, kind, strict=strict)
