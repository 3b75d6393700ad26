"""The boto3 session that all clients share. Loading its models takes longer than a request."""

from __future__ import annotations

import threading
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import cache
from typing import TYPE_CHECKING, Any, Final

lazy import boto3
lazy import botocore.session
lazy from botocore.utils import parse_timestamp

if TYPE_CHECKING:
    from collections.abc import Iterator

_LOCK: Final = threading.Lock()


@contextmanager
def shared_session() -> Iterator[boto3.session.Session]:
    """Lend the session to one thread at a time, because a session is not thread-safe."""
    with _LOCK:
        yield _session()


@cache
def _session() -> boto3.session.Session:
    session = botocore.session.get_session()
    factory = session.get_component("response_parser_factory")
    factory.set_parser_defaults(timestamp_parser=_parse_timestamp)
    return boto3.session.Session(botocore_session=session)


def _parse_timestamp(value: Any) -> datetime:
    """Parse the usual format directly. botocore's parser dominates the time of a listing."""
    if isinstance(value, str) and value.endswith("Z"):
        with suppress(ValueError):
            return datetime.fromisoformat(value)
    return parse_timestamp(value)
