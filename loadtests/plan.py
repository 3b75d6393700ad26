"""The run configuration shared by the master and its workers. Does not import Locust."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

from rucket_platform.clients.connection import Connection

if TYPE_CHECKING:
    from collections.abc import Sequence

PROFILE_NAMES = (
    *("small", "large", "multipart", "listing", "mixed", "overwrite", "contended"),
    *("versioned", "locked"),
)
"""The keys of `loadtests.users.PROFILES`."""
VERSIONED, LOCKED = "versioned", "locked"
"""Profile names. `VERSIONED` needs a versioned bucket, and `LOCKED` needs object lock."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The configuration that a worker receives from the master.

    Attributes:
        endpoints: The endpoints, which are assigned to workers round-robin.
        master_port: The local port on which the master listens.
        started_at_s: The start of the run as a Unix timestamp.
    """

    profile: str
    endpoints: tuple[str, ...]
    s3_region: str
    bucket: str
    master_port: int
    started_at_s: float
    access_key_id: str
    secret_access_key: str = field(repr=False)
    authority: str | None = None

    def connection(self, number: int) -> Connection:
        """Return the endpoint and credentials for the worker numbered `number`."""
        return Connection(
            self.endpoints[number % len(self.endpoints)],
            self.s3_region,
            self.access_key_id,
            self.secret_access_key,
            authority=self.authority,
        )

    def to_json(self) -> str:
        """Serialize the plan for a worker's stdin. The result contains the secret key."""
        return json.dumps(asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Plan:
        """Parse the output of `to_json`."""
        content = json.loads(text)
        endpoints: Sequence[str] = content.pop("endpoints")
        return cls(endpoints=tuple(endpoints), **content)
