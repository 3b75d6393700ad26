"""Obtains the confirmation of all regions for the changes of one client request.

::

    probe the peers ──> store the unconfirmed change ──> commit ──> deliver ──> delete the note

A withdrawal skips the probe. `rucket.service.geo.requests.change_kinds` has the other differences.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import BucketNotEmpty, OperatingError
from rucket.model.feature_versions import WITHHELD_ITEMS_VERSION
from rucket.model.messages.confirmation_messages import OutageQuery, UnconfirmedChange
from rucket.model.messages.region_messages import Batch
from rucket.service.commits import new_commit_id
from rucket.service.geo.progress import new_items
from rucket.service.geo.progress.new_items import is_withheld, note_name
from rucket.service.geo.progress.unconfirmed_changes import (
    Changes,
    has_receipt,
    unconfirmed_changes,
    update_changes,
    with_rows,
)
from rucket.service.geo.requests.change_kinds import Effect, Item, Kind
from rucket.service.geo.sending.confirmation import (
    NOTHING_CHANGED,
    ask_each,
    ask_patiently,
    required_peers,
    unconfirmed,
)
from rucket.service.geo.sending.reachability import ask_reachable
from rucket.service.region_support import regions_behind

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from rucket.model.messages.confirmation_messages import NamedRequest
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.setting_delivery import SettingDelivery
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change

_COMMIT_MS_MAX: Final = 60_000
"""A commit has ended by then, even if it waited for a restart of the node process."""

_PARTLY_CHANGED: Final = "The earlier steps of the request have taken effect, but not this step."
_IN_FORCE_HERE: Final = (
    "The change is in force in region {}, and is delivered to the other regions as soon as they "
    "respond. Until then, they may still behave as before."
)


class RequestConfirmation:
    """The state of one request.

    Args:
        named: What the request names, unless it only reads.
        is_deletion: Whether the request deletes what it names.

    Attributes:
        is_withdrawing: Whether the request has withdrawn access. Its further commands complete that
            withdrawal, and must not be refused.
    """

    def __init__(
        self,
        context: ServiceContext,
        delivery: SettingDelivery,
        peers: Sequence[Peer],
        named: NamedRequest | None,
        *,
        is_deletion: bool,
    ) -> None:
        self._context = context
        self._delivery = delivery
        self._peers = peers
        self._named = named
        self._deletion = named if is_deletion else None
        self._is_probed = False
        self._failed: dict[str, OperatingError] = {}
        self.is_withdrawing = False
        self._rows: dict[Change, None] = {}
        self._announced: dict[str, UnconfirmedChange] = {}
        self._changed: set[Item] = set()
        self._repeated: set[Item] = set()
        self._has_created = False
        self.is_finished = False

    @cached_property
    def _id(self) -> bytes:
        return new_commit_id(self._context)

    def present_peers(self) -> list[Peer]:
        """Returns the peers that must confirm, and have not failed the probe."""
        required = required_peers(self._context, self._peers)
        return [peer for peer in required if peer.name not in self._failed]

    def refusal(self, failures: Mapping[str, OperatingError]) -> Exception:
        """Returns the error for a command that was not committed."""
        has_changed = self._changed or self._has_created
        return unconfirmed(failures, _PARTLY_CHANGED if has_changed else NOTHING_CHANGED)

    async def admit(self, effect: Effect) -> None:
        """Raises ServiceUnavailable if a creation or a change cannot be confirmed."""
        context = self._context
        if not self._is_probed:
            _, self._failed = await ask_each(context, self.present_peers(), self._probe)
            self._is_probed = True
        failures = {}
        for peer in required_peers(context, self._peers):
            if peer.name not in self._failed:
                continue
            changed = effect.items if effect.kind is Kind.CHANGE else ()
            # The absent region may still have a deleted item with the same name.
            is_reused = any(self._stored(peer.name, item) for item in effect.created)
            if is_reused or await self._known_to(peer.name, changed):
                failures[peer.name] = self._failed[peer.name]
        if failures:
            raise self.refusal(failures)

    async def _probe(self, peer: Peer) -> None:
        await self._delivery.probe(peer)
        await new_items.release_items(self._context, peer.name)

    async def _known_to(self, region: str, items: Collection[Item]) -> set[Item]:
        """Returns the items that a region may have received from any other region."""
        context = self._context
        names = {name for item in items for name in item if name}
        with context.index.snapshot() as snapshot:
            withheld = {name for name in names if is_withheld(snapshot, region, name)}
            # A region from which an item is withheld cannot have passed it on.
            others = [
                peer
                for peer in self._peers
                if not all(is_withheld(snapshot, peer.name, name) for name in withheld)
            ]
        if others:
            query = OutageQuery(region, checked=tuple(sorted(withheld)))
            replies = await self._query(others, query)
            for peer in others:
                withheld &= {*replies.get(peer.name, ())}
        return {item for item in items if withheld.isdisjoint(item)}

    async def _query(self, peers: Sequence[Peer], query: OutageQuery) -> dict[str, tuple[str, ...]]:
        batch = Batch(self._context.settings.region, (), (), outage=query)

        async def ask(peer: Peer) -> tuple[str, ...]:
            return (await peer.ask(peer.region.send_changes, batch)).withheld

        return (await ask_each(self._context, peers, ask))[0]

    async def announce(
        self, effect: Effect, rows: Sequence[Change], deleted_buckets: tuple[tuple[str, str], ...]
    ) -> None:
        """Stores what must survive a crash between a command's commit and its delivery."""
        context = self._context
        if effect.created and self._failed:
            await self._withhold(sorted(effect.created))
        if effect.kind < Kind.WITHDRAWAL:
            return
        due_ms, changes = context.clock.wall_ms() + _COMMIT_MS_MAX, {}
        for name in sorted(item.name for item in effect.items):
            change = self._announced.get(name) or UnconfirmedChange(name, deletion=self._deletion)
            changes[name] = msgspec.structs.replace(
                with_rows(change, rows), deleted_buckets=deleted_buckets, due_ms=due_ms
            )
        self._announced |= changes
        await update_changes(context, stored=self._notes(self._names, changes.values()))

    async def _withhold(self, items: Sequence[str]) -> None:
        context, present = self._context, self.present_peers()
        # The previous release would accept a withheld item.
        behind = context.index.read(
            lambda snapshot: regions_behind(snapshot, self._names, WITHHELD_ITEMS_VERSION)
        )
        for peer in self._peers:
            if peer not in present and peer.name not in behind:
                await new_items.withhold_items(context, peer.name, items)
                await self._query(present, OutageQuery(peer.name, created=tuple(items)))

    async def abandon(self, effect: Effect) -> None:
        """Reverts `announce` for items that another request has created first."""
        for region in self._names if self._failed else ():
            for item in sorted(effect.created):
                await new_items.release_items(self._context, region, item)

    def add(self, effect: Effect, rows: Sequence[Change]) -> None:
        """Records a command that was committed."""
        self._rows |= dict.fromkeys(rows)
        self._has_created |= bool(effect.created)
        self.is_withdrawing |= effect.kind is Kind.WITHDRAWAL
        (self._changed if effect.kind >= Kind.WITHDRAWAL else self._repeated).update(effect.items)

    @property
    def _names(self) -> list[str]:
        return [peer.name for peer in self._peers]

    def _notes(self, regions: Collection[str], changes: Collection[UnconfirmedChange]) -> Changes:
        return {note_name(name, it.item) + self._id: it for name in regions for it in changes}

    def _stored(self, region: str, item: str | None) -> Changes:
        """Returns the unconfirmed changes of other requests."""
        found = self._context.index.read(lambda rows: [*unconfirmed_changes(rows, region, item)])
        return {name: change for name, change in found if not name.endswith(self._id)}

    async def finish(self, *, is_missing: bool = False) -> bool:
        """Delivers the request's changes, and the unconfirmed changes to the same items.

        Args:
            is_missing: Whether the request has not found what it names.

        Returns:
            Whether the request is the retry of a deletion whose client has not seen a success.

        Raises:
            ServiceUnavailable: A region has not confirmed.
            BucketNotEmpty: The deleted bucket exists again.
        """
        context, deletion = self._context, self._deletion
        has_work = self._rows or self._announced or self._repeated or is_missing
        was_finished, self.is_finished = self.is_finished, True
        if was_finished or not has_work:
            return False
        earlier = {name: self._earlier(name, is_missing=is_missing) for name in self._names}
        peers = required_peers(context, self._peers)
        calls = {
            peer.name: context.tasks.spawn(self._confirm(peer, earlier[peer.name]), "confirm")
            for peer in peers
        }
        failures, restored = dict[str, OperatingError](), list[str]()
        for name, call in calls.items():
            try:
                restored += await call
            except OperatingError as error:
                failures[name] = error
        is_retry = self._is_retry(earlier.values())
        with suppress(OperatingError):  # The stream deletes the notes that remain.
            await self._settle(earlier, failures)
        if restored and deletion is not None:
            raise BucketNotEmpty(BucketName=restored[0])
        if failures:
            raise unconfirmed(failures, _IN_FORCE_HERE.format(context.settings.region))
        return is_retry

    def is_retry(self) -> bool:
        """Returns whether the request repeats a deletion whose client has not seen a success."""
        return self._is_retry(self._stored(name, None) for name in self._names)

    def _is_retry(self, earlier: Iterable[Changes]) -> bool:
        if (deletion := self._deletion) is None:
            return False
        return any(
            it.deletion == deletion for each in earlier for it in each.values()
        ) or self._context.index.read(
            partial(has_receipt, deletion=deletion, now_ms=self._now_ms())
        )

    def _now_ms(self) -> int:
        return self._context.clock.wall_ms()

    def _earlier(self, region: str, *, is_missing: bool) -> Changes:
        found: Changes = {}
        for item in sorted(self._changed | self._repeated):
            found |= self._stored(region, item.name)
        # The absent region may still honor the name, even if a new item has taken it here.
        if (is_missing or self.is_withdrawing) and (named := self._named) is not None:
            found |= {
                name: change
                for name, change in self._stored(region, None).items()
                if change.deletion is not None and change.deletion.overlaps(named)
            }
        return found

    def _own_changes(self) -> list[UnconfirmedChange]:
        names = sorted({item.name for item in self._changed})
        return [msgspec.structs.replace(self._announced[name], due_ms=0) for name in names]

    async def _confirm(self, peer: Peer, earlier: Changes) -> list[str]:
        """Returns the result of `SettingDelivery.deliver`, or nothing if the peer is not needed."""
        context = self._context
        changes = [*earlier.values(), *self._own_changes()]
        deliver = partial(self._delivery.deliver, rows=self._rows, changes=changes)
        items = {item.name: item for item in self._changed | self._repeated}
        if await self._known_to(peer.name, {items.get(it.item, Item(it.item)) for it in changes}):
            return await ask_patiently(context, peer, deliver)
        if changes or peer.name in self._failed or not self._rows:
            return []
        if self._has_created:
            with suppress(OperatingError):
                await ask_patiently(context, peer, deliver)
        else:
            await ask_reachable(context, [peer], deliver)
        return []

    async def _settle(self, earlier: Mapping[str, Changes], failures: Collection[str]) -> None:
        """Updates the notes, and lets the regions that have the changes deliver them too."""
        context, own, now_ms = self._context, self._own_changes(), self._now_ms()
        stored = self._notes(failures, own)
        deleted = self._notes(self._names, self._announced.values()).keys() - stored.keys()
        unreported = set()
        for region, changes in earlier.items():
            for name, change in changes.items():
                if change.due_ms > now_ms:
                    continue  # Its request may commit after this request's delivery.
                if region not in failures:
                    deleted.add(name)
                    unreported.add(change.deletion)
                elif change in own:
                    deleted.add(name)
        reported = None if failures else self._deletion
        receipts = [each for each in unreported if each is not None and each != reported]
        await update_changes(
            context, stored=stored, deleted=sorted(deleted), unreported=receipts, reported=reported
        )
        others = [peer for peer in self.present_peers() if peer.name not in failures]
        for region in failures if own and others else ():
            await self._query(others, OutageQuery(region, unconfirmed=tuple(own)))
