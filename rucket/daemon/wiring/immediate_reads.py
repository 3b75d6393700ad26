"""Connects the responder for small reads (`rucket.wire.immediate_reads`) to a gateway."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.net.http.response_head import render_response_head
from rucket.runtime.guarded_clock import GUARDED_CLOCK
from rucket.store.index.caching_reader import CachingIndexReader

if TYPE_CHECKING:
    from rucket.daemon.wiring.build import GatewayParts
    from rucket.ports.asgi import ImmediateResponder
    from rucket.service.context import GatewayContext
    from rucket.wire.app import S3Application


def build_immediate_reads(
    parts: GatewayParts[GatewayContext], application: S3Application
) -> ImmediateResponder | None:
    """Returns None if every read needs the application, as with metadata in a database."""
    index = parts.context.index
    if not isinstance(index, CachingIndexReader):
        return None
    return application.immediate_reads(
        index.recording_reader(),
        render_response_head,
        parts.commits.has_lease,
        GUARDED_CLOCK.jump_ms,
    )
