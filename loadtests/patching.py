"""Makes the standard library cooperate with the greenlets that Locust uses."""

from __future__ import annotations

from gevent import events, monkey


def patch_standard_library() -> None:
    """Call this before importing any module that creates a socket or a lock."""
    # For each patched module, gevent would search all installed packages for its plugins twice.
    events.notify_and_call_entry_points = events.notify
    monkey.patch_all()
