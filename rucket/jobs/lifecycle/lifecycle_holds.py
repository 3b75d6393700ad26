"""Decides which due lifecycle actions must wait, each for the narrowest safe scope.

::

    all buckets   this node may lack any change (`rucket.service.geo.recovery.catch_up`)
    one bucket    another region has newer settings for the bucket
    one key       the key differs from another region (`rucket.service.geo.recovery.old_state`)

A region that is away cannot be asked, so only the actions that could bring its data back wait.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model.jobs.holds import Hold, HoldReason
from rucket.ports.index import Table, read_ahead
from rucket.service.garbage.database_holds import database_hold
from rucket.service.geo.recovery.old_state import undecided_hold
from rucket.state.inspection.recount import all_rows
from rucket.state.regions.causality import deletion_hlc
from rucket.state.rows import TOMBSTONE
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import decode_history_key, history_key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.catch_up import CatchUp, Confirmation
    from rucket.service.geo.recovery.key_histories import Differences


class PlannedAction(NamedTuple):
    """What a lifecycle action would do.

    Attributes:
        key: The affected object. Empty for an upload, which exists only in this region.
        hlc: The timestamp of the expiring version. Any older version must arrive first.
        noncurrent: The affected version, if it is noncurrent. Additional versions cannot prevent
            its expiration, and they may need its space.
    """

    key: str = ""
    deletes_data: bool = False
    hlc: int = 0
    adds_marker: bool = False
    removes_last_marker: bool = False
    noncurrent: VersionName | None = None


class BucketHolds:
    """Finds the holds on the actions in one bucket."""

    def __init__(self, context: ServiceContext, catch_up: CatchUp, bucket: BucketInfo) -> None:
        self._context = context
        self._catch_up = catch_up
        self._bucket = bucket
        self._asked: tuple[Confirmation, set[str], set[str]] | None = None
        self._responses: dict[str, Differences] = {}

    async def find(
        self, effects: Sequence[PlannedAction]
    ) -> tuple[Confirmation, list[Hold | None]]:
        """Returns the evidence on which the actions may rely, and the hold on each action.

        Raises:
            IncompleteStateError: All buckets are held.
        """
        context = self._context
        confirmation = await self._catch_up.confirm(max(each.hlc for each in effects))
        unconfirmed = await database_hold(context)
        undelivered: dict[str, list[VersionName]] = {}
        if confirmation.asked:
            if emptied := [each.key for each in effects if each.removes_last_marker]:
                undelivered = await context.index.query(self._undelivered, emptied, confirmation)
            await self._ask(confirmation, {it.key for it in effects if it.key}, set(undelivered))
        else:
            self._asked, self._responses = None, {}
        holds = [
            unconfirmed
            if effect.deletes_data and unconfirmed is not None
            else self._region_hold(effect, undelivered.get(effect.key, ()))
            for effect in effects
        ]
        if confirmation.away:
            absent = self._absence_holds(effects, confirmation.away[0])
            holds = [hold or other for hold, other in zip(holds, absent, strict=True)]
        return (self._catch_up.confirmation if self._responses else confirmation), holds

    def _absence_holds(self, effects: Sequence[PlannedAction], region: str) -> list[Hold | None]:
        bucket, undecided = self._bucket.name, self._catch_up.undecided_holds()

        def hold_on(effect: PlannedAction) -> Hold | None:
            if not effect.removes_last_marker:
                return undecided(bucket, effect.key) if effect.key else None
            detail = f"region {region} is away, and may have a version of {bucket}/{effect.key}"
            return Hold(HoldReason.REGION_UNAVAILABLE, detail, bucket, effect.key)

        return [hold_on(effect) for effect in effects]

    def _undelivered(
        self, snapshot: Snapshot, keys: Sequence[str], confirmation: Confirmation
    ) -> dict[str, list[VersionName]]:
        """Returns the deleted versions of each key that another region may still have.

        Such a version would become current there without the key's last marker.
        """

        def find(rows: Snapshot, key: str) -> list[VersionName]:
            names = []
            history = all_rows(rows, Table.TOMBSTONES, history_key(self._bucket.name, key))
            for row_key, value in history:
                tombstone = TOMBSTONE.decode(value)
                delivered_hlc = confirmation.delivered.get(tombstone.region)
                if delivered_hlc is not None and deletion_hlc(tombstone) > delivered_hlc:
                    names.append(decode_history_key(row_key)[2])
            return names

        found = {key: find(snapshot, key) for key in read_ahead(snapshot, keys, find)}
        return {key: names for key, names in found.items() if names}

    async def _ask(self, confirmation: Confirmation, keys: set[str], emptied: set[str]) -> None:
        """Updates the responses, which are reused for the versions of a key with a long history."""
        if self._asked is not None:
            asked_under, asked_keys, asked_emptied = self._asked
            if asked_under is confirmation and keys <= asked_keys and emptied == asked_emptied:
                return
        self._asked, self._responses = None, {}
        for region in confirmation.asked:
            self._responses[region] = await self._catch_up.differences(
                region, self._bucket, sorted(keys), emptied
            )
        self._asked = self._catch_up.confirmation, keys, emptied

    def _region_hold(
        self, effect: PlannedAction, undelivered: Sequence[VersionName]
    ) -> Hold | None:
        bucket, key = self._bucket.name, effect.key
        for region, found in self._responses.items():
            if found.has_newer_settings:
                detail = f"new settings for bucket {bucket} have not arrived from region {region}"
                return Hold(HoldReason.REGION_BEHIND, detail, bucket)
            if key in found.undecided_keys:
                return undecided_hold(region, bucket, key)
            if detail := _difference(effect, undelivered, found):
                detail = detail.format(name=f"{bucket}/{key}", region=region)
                return Hold(HoldReason.REGION_BEHIND, detail, bucket, key)
        return None


def _difference(
    effect: PlannedAction, undelivered: Sequence[VersionName], found: Differences
) -> str:
    """Returns the template of the reason why another region's state forbids an action, if any."""
    key, newest = effect.key, found.newest.get(effect.key)
    if key in (found.changed_keys if effect.noncurrent is None else found.revised_keys):
        return "a change to {name} has not arrived from region {region}"
    if effect.deletes_data and newest is not None and name_of(newest) == effect.noncurrent:
        return "a noncurrent version of {name} is still the current version in region {region}"
    if effect.removes_last_marker and any((key, it) not in found.tombstones for it in undelivered):
        return "region {region} may still have a deleted version of {name}"
    return ""
