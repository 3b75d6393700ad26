"""The HTTP protocols that Rucket serves and uses. `rucket.wire.app` dispatches client requests."""
