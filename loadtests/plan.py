"""The messages between the master and its workers. Does not import Locust.

Locust's channel is neither authenticated nor encrypted, so no message contains credentials.
"""

from __future__ import annotations

from dataclasses import dataclass

from loadtests.workload import Workload
from rucket_platform.clients.connection import AddressingStyle

PROTOCOL_VERSION = 4
READ_BACK_S_DEFAULT = 60.0
COMMAND, REPORT = "rucket_command", "rucket_report"
"""The types of the custom Locust messages."""
TUNNEL_READY = b"rucket load worker ready\n"
"""A worker prints this line before it uses its standard streams as a tunnel to the master."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The configuration that a worker receives from the master.

    Attributes:
        prefix: The prefix of every key of the run.
        concurrency: The number of users on all workers.
        number: The number of the receiving worker, from 0.
        has_retries: Whether requests are repeated after throttling and server errors. The preload
            and the read-back always repeat a throttled request.
        rate_max: The requests per second of all workers during the preload and the read-back.
    """

    workload: Workload
    endpoints: tuple[str, ...]
    s3_region: str
    bucket: str
    prefix: str
    concurrency: int = 1
    timeout_s: float = 30.0
    authority: str | None = None
    worker_count: int = 1
    number: int = 0
    has_retries: bool = False
    read_back_s: float = READ_BACK_S_DEFAULT
    addressing_style: AddressingStyle = "path"
    rate_max: float | None = None

    def share(self, total: int) -> int:
        """Return this worker's share of `total`."""
        return len(range(self.number, total, self.worker_count))


@dataclass(frozen=True, slots=True)
class Period:
    """A measurement, which starts on receipt. The machines' clocks therefore need not agree.

    Attributes:
        duration_s: The duration, including the warm-up. Infinite if the master ends the period.
        rate: The requests per second of all workers. If None, users send without a pause.
    """

    duration_s: float
    warm_up_s: float = 0.0
    rate: float | None = None
