"""Hashes a service's configuration, so that the service is restarted only after a change."""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rucket_platform.hosts.agent.messages import Service


def with_digest(service: Service) -> Service:
    """Return the service with its `digest` field set to a hash of the other fields."""
    fields = {name: value for name, value in service.items() if name != "digest"}
    text = json.dumps(fields, sort_keys=True)
    return {**service, "digest": hashlib.sha256(text.encode()).hexdigest()}
