"""Extracts the details of a request that appear in its event notifications."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.notifications import EventOrigin

if TYPE_CHECKING:
    from rucket.wire.s3.protocol.operation import S3Request

_USER_AGENT_LENGTH_MAX = 512


def origin_of(request: S3Request, operation: str) -> EventOrigin:
    """Returns the requester, address and ID of a request."""
    requester = request.requester
    origin = None if requester.session is None else requester.session.origin
    name = requester.name if origin is None or requester.has_stored_role else origin.name
    address = request.remote.rpartition(":")[0].strip("[]")
    agent = request.headers.get("user-agent", "")[:_USER_AGENT_LENGTH_MAX]
    return EventOrigin(operation, requester.logged_name, name, address, request.request_id, agent)
