"""The released names of `rucket_platform.clients.transport`."""

from rucket_platform.clients.transport import NoResponse, Reply, Transport

__all__ = ["NoResponse", "Reply", "Transport"]
