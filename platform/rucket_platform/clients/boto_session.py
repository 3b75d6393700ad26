"""The boto3 session that all clients share. Loading its models takes longer than a request."""

from __future__ import annotations

import threading
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING, Final

lazy import boto3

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
    return boto3.session.Session()
