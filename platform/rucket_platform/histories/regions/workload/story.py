"""What all stories have in common."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.workload.bucket import Bucket
from rucket_platform.histories.regions.workload.bucket_settings import create_bucket
from rucket_platform.histories.regions.workload.client import SetupError

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from rucket_platform.histories.regions.calls import Entry
    from rucket_platform.histories.regions.workload.client import Client

_SWITCH_RATE: Final = 0.75
_PAUSES_S: Final = (0.0, 0.0, 0.0, 0.03, 0.15, 0.4)
_GAP_S: Final = 0.005
"""The shortest pause. Timestamps cannot order two requests within the same millisecond."""


class Story(ABC):
    """A client with its own buckets and identities.

    Attributes:
        name: The name of the story's bucket, with which all of its other names start.
        region: The region that received the last request.
    """

    steps_per_round = 4

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        self.client = client
        self.name = name
        self.random = source
        self.region = source.choice(self.regions)
        self.bucket = Bucket(client, name)

    @property
    def regions(self) -> tuple[str, ...]:
        """The regions that have clients at the moment."""
        return self.client.regions

    @abstractmethod
    async def set_up(self) -> None:
        """Creates what the story needs in one region, while all links work."""

    @abstractmethod
    async def step(self) -> None:
        """Sends a few dependent requests."""

    @abstractmethod
    async def inspect(self, region: str) -> None:
        """Reads the state of the story in a region, without changing it."""

    async def follow_up(self, conflicts: Sequence[tuple[str, Entry]]) -> bool:  # noqa: ARG002
        """Acts as an operator after an inspection, and returns whether anything may have changed.

        Args:
            conflicts: The listed conflicts of this story, each with the region that lists it.
        """
        return False

    def owns(self, subject: str) -> bool:
        """Whether a bucket or an identity belongs to this story."""
        return self.name in subject

    async def create_bucket(self) -> None:
        """Creates the story's bucket.

        Raises:
            SetupError: The request has failed.
        """
        call = await create_bucket(self.bucket, self.region)
        if not call.is_done:
            raise SetupError(str(call))

    async def move_on(self) -> str:
        """Pauses, and returns the region for the next change. That is usually another region."""
        sites = self.client.sites
        pause_s = self.random.choice(_PAUSES_S) + self.random.choice((0.0, sites.clock_error_s))
        await sites.sleep(_GAP_S + pause_s)
        others = [it for it in self.regions if it != self.region]
        if others and (self.chance(_SWITCH_RATE) or self.region not in self.regions):
            self.region = self.random.choice(others)
        return self.region

    async def cause_backlog(self, region: str) -> None:
        """Uploads an object that delays the later changes of a region."""
        await self.bucket.put(region, "video", size_bytes=self.client.sites.bulk_size_bytes)

    def chance(self, probability: float) -> bool:
        """Returns True with a probability."""
        return self.random.random() < probability
