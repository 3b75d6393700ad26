"""Records a trial both as a history for the checker and as raw requests for a script."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, cast, override

from rucket_platform.histories.regions.workload.client import Client

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.workload.sites import Request, Response, Sites
    from rucket_platform.verify.guarantees.sites import RealSites


class Exchange(NamedTuple):
    """A request with its response."""

    request: Request
    response: Response


class Transcript(Client):
    """The client of one trial.

    Attributes:
        exchanges: The raw forms of each call. Only a multipart upload has several.
        pauses_s: The deliberate pause before the call with each index. None stands for the time
            that replication needs.
        polled: The calls that were repeated until their response changed.
    """

    def __init__(self, sites: RealSites) -> None:
        super().__init__(cast("Sites", sites))  # A trial never cuts a link.
        self.exchanges: dict[Call, list[Exchange]] = {}
        self.pauses_s: dict[int, float | None] = {}
        self.polled: set[Call] = set()

    @property
    def calls(self) -> list[Call]:
        """The calls so far."""
        return self.history.calls

    @override
    async def resume(
        self, call: Call, request: Request, *, further: Sequence[Call] = ()
    ) -> Response:
        response = await super().resume(call, request, further=further)
        self.exchanges.setdefault(call, []).append(Exchange(request, response))
        return response

    def note_pause(self, duration_s: float | None) -> None:
        """Record a pause before the next call."""
        self.pauses_s[len(self.calls)] = duration_s

    def forget_after(self, count: int) -> None:
        """Drop the queries after the first calls, because they were sent too early."""
        del self.calls[count:]
