"""What the workload needs from the regions under test, whether they are real or simulated."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Coroutine, Mapping, Sequence

    from rucket_platform.histories.regions.schedule import Cut


class Credentials(NamedTuple):
    """An access key, or the credentials of a session."""

    access_key: str
    secret_key: str
    session_token: str = ""


@dataclass(frozen=True, slots=True)
class Request:
    """An unsigned HTTP request.

    Attributes:
        target: The path and the query, both already encoded.
        headers: The names are lowercase.
        service: The service for which the request must be signed.
    """

    method: str
    target: str
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    service: str = "s3"


class Response(NamedTuple):
    """An HTTP response. The names of its headers are lowercase."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class Sites(Protocol):
    """The regions, the links between them, and the clients' clock."""

    @property
    def regions(self) -> tuple[str, ...]:
        """The names of the regions."""
        ...

    @property
    def root(self) -> Credentials:
        """The key of an administrator, which works in every region."""
        ...

    @property
    def delay_s(self) -> float:
        """The shortest time that a message takes from one region to another."""
        ...

    @property
    def clock_error_s(self) -> float:
        """The largest difference between the clocks of two regions."""
        ...

    @property
    def bulk_size_bytes(self) -> int:
        """The size of an object that takes a few seconds to replicate."""
        ...

    def now_s(self) -> float:
        """Returns the time on a monotonic clock."""
        ...

    async def sleep(self, duration_s: float) -> None:
        """Waits for some time."""
        ...

    async def gather(self, coroutines: Sequence[Coroutine[Any, Any, None]]) -> None:
        """Runs coroutines concurrently, and waits for all of them."""
        ...

    async def send(
        self, region: str, request: Request, credentials: Credentials | None
    ) -> Response | None:
        """Sends a request once, anonymously without credentials. None means no response."""
        ...

    async def cut(self, cuts: Sequence[Cut], *, is_silent: bool) -> None:
        """Cuts links.

        Args:
            is_silent: Whether messages vanish. Otherwise, their connections are closed.
        """
        ...

    async def slow_down(self, cuts: Sequence[Cut], delay_s: float) -> None:
        """Delays all messages on some links, in both directions."""
        ...

    async def heal(self) -> None:
        """Ends all cuts and delays."""
        ...

    async def stop(self, region: str) -> None:
        """Crashes all nodes of a region."""
        ...

    async def start(self, region: str) -> None:
        """Starts the nodes of a stopped region. They need not be ready afterwards."""
        ...

    async def set_secret(self, region: str, *, is_wrong: bool) -> None:
        """Changes ``geo.secret`` on the first node of a region. That node may restart."""
        ...

    async def shift_clock(self, region: str, shift_s: float) -> None:
        """Sets the clocks of a region forward, or back if the shift is negative."""
        ...

    def node_count(self, region: str) -> int:
        """Returns the number of nodes in a region."""
        ...
