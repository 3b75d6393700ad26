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
    """The raw form of a call."""

    request: Request
    response: Response


class Transcript(Client):
    """The client of one trial.

    Attributes:
        pauses_s: The deliberate pause before the call with each index. None stands for the time
            that replication needs.
        polled: The calls that were repeated until they were no longer denied.
    """

    def __init__(self, sites: RealSites) -> None:
        super().__init__(cast("Sites", sites))  # A trial never cuts a link.
        self.exchanges: dict[Call, Exchange] = {}
        self.pauses_s: dict[int, float | None] = {}
        self.polled: set[Call] = set()

    @property
    def calls(self) -> list[Call]:
        """The calls so far."""
        return self.history.calls

    @override
    async def send(self, call: Call, request: Request, *, further: Sequence[Call] = ()) -> Response:
        response = await super().send(call, request, further=further)
        self.exchanges[call] = Exchange(request, response)
        return response

    def note_pause(self, duration_s: float | None) -> None:
        """Record a pause before the next call."""
        self.pauses_s[len(self.calls)] = duration_s

    def forget_after(self, count: int) -> None:
        """Drop the queries after the first calls, because they were sent too early."""
        del self.calls[count:]
