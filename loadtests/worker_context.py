"""The state shared by a worker's simulated users, including results to send to the master."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from loadtests.recording import Recording

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection

MESSAGE_KEY = "rucket_recording"
"""Workers send their results to the Locust master under this key."""

WRONG_BYTES = "WrongBytes"
"""The error code for a read that returned different bytes than were written."""


@dataclass(slots=True)
class WorkerContext:
    """The state shared by all users of a worker."""

    connection: Connection
    bucket: str
    started_at_s: float
    recording: Recording = field(default_factory=Recording)

    def take_recording(self) -> Recording:
        """Return the results recorded since the previous call, and start a new recording."""
        recording, self.recording = self.recording, Recording()
        return recording
