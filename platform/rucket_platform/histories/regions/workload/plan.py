"""The stories and the faults of a seed."""

from __future__ import annotations

import enum
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.workload import object_story
from rucket_platform.histories.regions.workload.condition_story import ConditionStory, GlobalStory
from rucket_platform.histories.regions.workload.identity_story import IdentityStory
from rucket_platform.histories.regions.workload.namesake_story import NamesakeStory, TwoOwnersStory
from rucket_platform.histories.regions.workload.newcomer_story import NewcomerStory
from rucket_platform.histories.regions.workload.rename_story import RenameStory
from rucket_platform.histories.regions.workload.role_story import RoleStory
from rucket_platform.histories.regions.workload.settings_story import SettingsStory
from rucket_platform.histories.regions.workload.user_story import UserStory

if TYPE_CHECKING:
    from rucket_platform.histories.regions.workload.story import Story

STORIES: Final[dict[str, type[Story]]] = {
    "objects": object_story.ObjectStory,
    "versioned": object_story.VersionedStory,
    "locked": object_story.LockedStory,
    "late-versioning": object_story.LateVersioningStory,
    "suspension": object_story.SuspensionStory,
    "late-lock": object_story.LateLockStory,
    "renames": RenameStory,
    "conditions": ConditionStory,
    "global": GlobalStory,
    "settings": SettingsStory,
    "identities": IdentityStory,
    "users": UserStory,
    "roles": RoleStory,
    "newcomers": NewcomerStory,
    "namesakes": NamesakeStory,
    "two-owners": TwoOwnersStory,
}
_WEIGHTS: Final = {
    "objects": 2,
    "late-versioning": 2,
    "conditions": 2,
    "settings": 3,
    "identities": 3,
    "roles": 2,
    "newcomers": 2,
    "namesakes": 2,
    "two-owners": 2,
}
_STORY_COUNT: Final = 3
_SILENT_RATE: Final = 0.3


class Fault(enum.StrEnum):
    """What happens to the regions and their links during a round."""

    NONE = "none"
    ISOLATION = "isolation"
    """One region is cut off from all others."""

    ONE_LINK = "one-link"
    """Two regions are cut off from each other. Both can still reach a third region."""

    ONE_WAY = "one-way"
    """One region cannot send requests to another."""

    SLOW_LINK = "slow-link"
    """The messages from and to one region take several seconds."""

    WRONG_SECRET = "wrong-secret"
    """One node has another ``geo.secret``."""

    WRONG_CLOCK = "wrong-clock"
    """The clock of one region is 30 seconds ahead or behind."""

    RESTART = "restart"
    """One region crashes, and starts again within a few seconds."""

    CRASH = "crash"
    """One region crashes, and stays down."""

    AWAY = "away"
    """One region crashes, and the other regions declare it away until it returns."""

    SPLIT = "split"
    """One region is cut off. Both sides declare each other away, and keep their clients."""


_FAULT_WEIGHTS: Final = {Fault.NONE: 3, Fault.ISOLATION: 2, Fault.AWAY: 2, Fault.SPLIT: 3}


@dataclass(frozen=True, slots=True)
class Round:
    """A period of activity, after which the regions catch up and the stories inspect them.

    Attributes:
        is_silent: Whether messages vanish. Otherwise, their connections are closed.
        cut_after_s: When the fault starts.
        heals_early: Whether the fault ends as soon as the first story has finished.
    """

    fault: Fault = Fault.NONE
    is_silent: bool = False
    cut_after_s: float = 0.0
    heals_early: bool = False

    @classmethod
    def draw(cls, source: random.Random, fault: Fault) -> Round:
        """Chooses the details of a fault."""
        cut_after_s = source.choice((0.0, source.uniform(0.0, 1.5)))
        return cls(
            fault, source.random() < _SILENT_RATE, cut_after_s, source.choice((True, False, False))
        )


@dataclass(frozen=True, slots=True)
class Plan:
    """What the clients do. The seed also determines each of their choices.

    Attributes:
        stories: Keys of `STORIES`. The stories run concurrently.
    """

    seed: int
    stories: tuple[str, ...]
    rounds: tuple[Round, ...]

    @classmethod
    def of(cls, seed: int) -> Plan:
        """Returns a short plan with a few stories."""
        source = random.Random(f"plan/{seed}")
        weights = [_WEIGHTS.get(name, 1) for name in STORIES]
        stories = source.choices(list(STORIES), weights, k=_STORY_COUNT)
        weights = [_FAULT_WEIGHTS.get(fault, 1) for fault in Fault]
        faults = source.choices(list(Fault), weights, k=source.choice((1, 1, 1, 2)))
        return cls(seed, tuple(stories), tuple(Round.draw(source, fault) for fault in faults))

    @classmethod
    def complete(cls, seed: int, faults: tuple[Fault, ...]) -> Plan:
        """Returns a plan with all stories, and one round for each fault."""
        source = random.Random(f"plan/{seed}")
        return cls(seed, tuple(STORIES), tuple(Round.draw(source, fault) for fault in faults))
