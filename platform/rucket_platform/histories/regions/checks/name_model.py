"""Relates the requests for a bucket name that clients create and delete in several regions.

A response does not say which of several buckets with one name a request has reached. The model
therefore identifies a bucket by the request that created it, and finds the possible buckets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.calls import Kind

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.order import Order


class NameModel:
    """The calls for one name, including the calls for buckets that were renamed from it."""

    def __init__(self, calls: Sequence[Call], order: Order) -> None:
        self.calls = calls
        self.order = order

    def of_kind(self, kind: Kind, owner: str | None = None) -> list[Call]:
        """Returns the calls of a kind that may have taken effect."""
        return [
            call
            for call in self.calls
            if call.kind is kind
            and self.order.may_take_effect(call)
            and owner in {None, call.actor}
        ]

    def settings(self, item: str, owner: str) -> list[Call]:
        """Returns the requests of an owner that may have stored or deleted a setting."""
        return [call for call in self.of_kind(Kind.SET, owner) if call.item == item]

    def deletions(self, write: Call, until_s: float) -> list[Call]:
        """Returns the requests that may have deleted an object by some time."""
        return [
            call
            for call in self.of_kind(Kind.DELETE, write.actor)
            if call.item == write.item and call.started_s <= until_s
        ]

    def buckets(self, call: Call) -> set[Call]:
        """Returns the creations of the buckets that a call may have reached."""
        return {
            creation
            for creation in self.of_kind(Kind.CREATE_BUCKET, call.actor)
            if self.order.may_have_seen(call, creation) and not self._has_ended(creation, call)
        }

    def is_same_bucket(self, one: Call, other: Call) -> bool:
        """Whether two calls have certainly reached the same bucket."""
        buckets = self.buckets(one)
        return len(buckets) == 1 and buckets == self.buckets(other)

    def may_cover(self, setting: Call, write: Call) -> bool:
        """Whether the writer of a setting may have meant the bucket of an object."""
        return bool(self.buckets(setting) & self.buckets(write))

    def replacement(self, setting: Call, regions: Sequence[str], at_s: float) -> Call | None:
        """Returns a request that replaced a setting knowingly, and had reached some regions."""
        return next(
            (
                later
                for later in self.settings(setting.item, setting.actor)
                if later.is_done
                and later.value != setting.value
                and self.order.saw(later, setting)
                and self.is_same_bucket(setting, later)
                and all(self.order.has_arrived(later, region, at_s) for region in regions)
            ),
            None,
        )

    def _has_ended(self, creation: Call, call: Call) -> bool:
        """Whether a bucket was deleted before a call, and no change can have brought it back."""
        order = self.order
        changes = [it for kind in (Kind.WRITE, Kind.SET) for it in self.of_kind(kind, call.actor)]
        return any(
            deletion.is_done
            and order.saw(deletion, creation)
            and order.saw(call, deletion)
            and not any(
                change is not call
                and order.may_have_seen(call, change)
                and not order.saw(change, deletion)
                and not self._was_considered(change, deletion)
                for change in changes
            )
            for deletion in self.of_kind(Kind.DELETE_BUCKET, call.actor)
        )

    def _was_considered(self, change: Call, deletion: Call) -> bool:
        """DeleteBucket takes the earlier changes into account, unless their region is away."""
        is_earlier = change.is_done and change.ended_s <= deletion.started_s
        is_at_peer = is_earlier and not self.order.possible_absences(deletion, change.region)
        return is_at_peer or self.order.saw(deletion, change)
