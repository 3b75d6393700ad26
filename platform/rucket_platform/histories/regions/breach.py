"""A broken guarantee, with the requests that show it."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.order import INITIAL

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call


class Rule(enum.Enum):
    """The ways in which a store can break a guarantee. Each has that guarantee's number."""

    STALE_READ = 1, "a region returns an object that it had replaced or cannot have"
    WRONG_DATA = 1, "an object has the data of another write"
    OBJECT_UNAVAILABLE = 1, "an object request fails"
    OUTDATED_OBJECT = 2, "a key shows a change that an acknowledged change followed"
    DELETED_VERSION_STAYS = 2, "a deleted version stays"
    OBJECTS_DIFFER = 2, "the regions disagree on an object after they have caught up"
    NEVER_SETTLES = 2, "the regions do not catch up"
    DATA_LOST = 3, "data lost to a request that had not seen it, and is not recoverable"
    VERSION_LOST = 3, "a version is missing although no request named it"
    NOT_RESTORED = 3, "a listed conflict cannot be restored"
    COPY_OVERTAKEN = 3, "a deletion overtakes an earlier copy of its object"
    OVERTAKING_DATA_LOST = 3, "a deletion overtakes a write, and its data is not recoverable"
    ATTRIBUTE_MISSED = 4, "a change to tags, an ACL or a lock is not on the newest version"
    NEWEST_IGNORED = 4, "a request ignores the newest version in a reachable region"
    UNCONFIRMED_SUCCESS = 5, "a change succeeds although a region cannot have received it"
    REFUSED_CHANGE_APPLIED = 5, "a change takes effect although a known outage has refused it"
    WITHDRAWAL_FORGOTTEN = 5, "the retry of an unconfirmed withdrawal reports a missing item"
    REFUSAL_WITHOUT_ADVICE = 5, "a 503 does not name the absent region and `rucket geo away`"
    SETTING_OUTDATED = 5, "a region shows a setting that a change had replaced"
    RESTRICTION_IGNORED = 5, "a request succeeds although a restriction had returned"
    GRANT_IGNORED = 5, "a grant does not work after the regions have caught up"
    FULL_BUCKET_DELETED = 5, "a bucket is deleted although a region has objects"
    BUCKET_OUTDATED = 5, "a region ignores the creation or deletion of a bucket"
    CHANGE_UNAVAILABLE = 6, "a request for a bucket or an identity fails"
    RESTRICTION_LOST = 6, "a restriction is not in force after the regions have caught up"
    REVOCATION_UNDONE = 6, "a repeated request undoes a revocation"
    SETTINGS_DIFFER = 6, "the regions disagree on a setting after they have caught up"
    CONFLICT_UNLISTED = 6, "no region lists a conflict between two changes"
    CONFLICT_STAYS = 6, "a conflict is listed although the last change had seen all others"
    FOREIGN_GRANT = 6, "an object comes under a grant that its bucket does not have"
    FOREIGN_OWNER = 6, "an object is in the bucket of another owner"
    OBJECT_ERASED = 6, "an object is erased without a request or a rule of its bucket"
    SETTING_RETURNS = 6, "a deleted setting returns with its bucket"
    DENY_LOST = 6, "a Deny or a public access block stops applying when two buckets meet"
    ORIGINAL_DESTROYED = 6, "a version that a region held when it enabled versioning is lost"
    DELETED_DATA_EXPOSED = 7, "a grant exposes data that was already deleted or overwritten"
    TWO_WINNERS = 10, "two conditional writes with the same condition take effect"
    CONDITION_IGNORED = 10, "a conditional write succeeds although its condition does not hold"
    NO_WINNER = 10, "a conditional write is refused although its condition holds"
    LOCK_DEFEATED = 10, "a deletion defeats a lock"

    def __init__(self, guarantee: int, text: str) -> None:
        self.guarantee = guarantee
        self.text = text

    def __str__(self) -> str:
        """Names the guarantee and the fault."""
        return f"guarantee {self.guarantee}: {self.text}"

    def broken_by(self, *calls: Call, detail: str = "") -> Breach:
        """Returns a breach of this rule."""
        shown = dict.fromkeys(call for call in calls if call is not INITIAL)
        return Breach(self, tuple(sorted(shown, key=lambda call: call.started_s)), detail)


@dataclass(frozen=True, slots=True)
class Breach:
    """One breach of a rule.

    Attributes:
        calls: The requests that show the breach, in the order in which they started.
    """

    rule: Rule
    calls: tuple[Call, ...]
    detail: str = ""

    def __str__(self) -> str:
        """Formats the rule, and each request on a line of its own."""
        title = f"{self.rule} ({self.detail})" if self.detail else str(self.rule)
        return "\n    ".join([title, *map(str, self.calls)])
