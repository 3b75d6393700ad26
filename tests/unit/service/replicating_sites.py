"""Regions in memory that exchange real messages whenever a test says so."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket.model.messages.region_messages import Batch, Result, decode_message, encode_message
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.encryption.object_encryption import NO_ENCRYPTION
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.recovery.restoring import Restore, RestoreSource
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.state.apply import took_effect
from rucket.state.changes import (
    EntityChange,
    changes_of,
    idle_changes,
    returned_changes,
    should_replicate,
)
from rucket.state.cluster_version import CLUSTER_VERSION, NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.commands import DeleteObject, JoinRegions, RaiseClusterVersion
from rucket.state.entity_kinds import KINDS
from rucket.state.inspection.row_contents import read_full_row, row_problems
from rucket.store.backups.row_chunks import split_into_chunks
from tests.unit.fakes import SETTINGS, FakeClock, FakeCommits, FakeIndex, FakeRandom, Node

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import Record
    from rucket.service.geo.recovery.restoring import RestoreReport
    from rucket.state.changes import Change

_ROW_COUNT_MAX = 100_000
_ROUNDS_MAX = 8


class _TimedCommits(FakeCommits):
    """Advances the clock around each command, and keeps it with its timestamp, or 0 if idle."""

    def __init__(self, index: FakeIndex, clock: FakeClock) -> None:
        super().__init__(index, clock)
        self._clock = clock
        self.effective: list[tuple[Any, int]] = []
        self.applied: list[tuple[Any, int]] = []

    async def commit(self, command: Any) -> Record:
        self._clock.now_ms += 1000
        outcome: Any = await super().commit(command)
        self._clock.now_ms += 1000
        hlc = outcome.hlc if took_effect(command, outcome) else 0
        self.applied.append((command, hlc))
        if hlc:
            self.effective.append((command, hlc))
        return outcome


class Site:
    """One region, or a server on its own if `name` is empty."""

    def __init__(self, name: str, version: int, clock: FakeClock, seed: int) -> None:
        self.node = Node()
        self.index = self.node.index
        self.index.put(Table.META, CLUSTER_VERSION, version.to_bytes(2))
        self._name = name
        self._log = _TimedCommits(self.index, clock)
        self._positions: dict[Site, int] = {}
        self.gateway = replace(
            self.node.gateway,
            commits=RegionCommits(self._log, name),
            clock=clock,
            random=FakeRandom(seed),
            settings=replace(SETTINGS, other_regions=("other",) if name else ()),
        )
        self._outgoing = OutgoingChanges(
            name, self.index, self.node.blobs, NO_ENCRYPTION, SETTINGS.sealing_key
        )

    async def commit(self, kind: Callable[..., Record], *fields: Any, **named: Any) -> Record:
        """Commits a command with a new id."""
        return await self.gateway.commits.commit(
            kind(new_commit_id(self.gateway), *fields, **named)
        )

    @property
    def effective_commands(self) -> list[Any]:
        """The commands that have had an effect, and can therefore produce events."""
        return [command for command, _ in self._log.effective]

    async def finish_upgrade(self) -> None:
        """Raises the cluster version."""
        await self.commit(RaiseClusterVersion, NEWEST_CLUSTER_VERSION)

    async def send(self, other: Site) -> bool:
        """Sends what the log has for `other`. Returns whether it had anything."""
        commands = self._log.applied[self._positions.get(other, 0) :]
        self._positions[other] = len(self._log.applied)
        changes: list[Change] = []
        for command, hlc in commands:
            if not hlc:
                changes += idle_changes(self.index, command, hlc)
            elif should_replicate(self.index, command):
                changes += changes_of(command, hlc)
        changes += [
            each for command, _ in commands for each in returned_changes(self.index, command)
        ]
        await self.send_changes(other, list(dict.fromkeys(changes)))
        return bool(changes)

    def skip_log(self) -> None:
        """Treats the log so far as delivered to every region."""
        self._log.applied = [
            (None if isinstance(command, DeleteObject) else command, 0)
            for command, _ in self._log.applied
        ]

    async def sync_fully(self, other: Site) -> None:
        """Sends everything to `other`, without the log."""
        filling: FullSync | None = FullSync()
        while filling is not None:
            changes, filling = filling.next(self.index)
            await self.send_changes(other, changes)

    def batch_of(self, changes: Sequence[Change]) -> Batch:
        """The message for some changes, after encoding and decoding."""
        told = self._outgoing.build_batch(changes, with_data=True)
        assert told.change_count == len(changes)
        return decode_message(encode_message(told.batch), Batch)

    async def send_changes(self, other: Site, changes: Sequence[Change]) -> None:
        """Sends the current state of what has changed."""
        changes = [
            change
            for change in changes
            if not isinstance(change, EntityChange)
            or KINDS[change.key.kind].since_version <= cluster_version(other.index)
        ]
        answer = await IncomingChanges(other.gateway).apply(self.batch_of(changes))
        assert set(answer.results) <= {Result.TAKEN, Result.GONE}

    async def restore(self, source: Site) -> RestoreReport:
        """Restores the rows that a backup of `source` has."""
        backup = FakeIndex()
        rows = [
            (table, *row)
            for table in Table
            for row in source.index.scan_with_attachments(table, b"", _ROW_COUNT_MAX)
        ]
        for chunk in split_into_chunks([rows]):
            for row in chunk:
                backup.put(*row)
        restored = RestoreSource("backup", backup, source.node.blobs, SETTINGS.sealing_key)
        return await Restore(self.gateway, restored, lambda _: None).run()

    def problems(self) -> list[str]:
        """What `rucket verify` finds in the rows."""
        return [
            f"{table.name}: {problem}"
            for table in Table
            for key, value in self.index.scan(table, b"", None, _ROW_COUNT_MAX)
            for problem in row_problems(
                self.index, table, read_full_row(self.index, table, key, value)
            )
        ]


class Sites:
    """The sites of a test, which share a clock."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.all: list[Site] = []

    async def add(self, name: str = "", version: int = NEWEST_CLUSTER_VERSION) -> Site:
        """Starts a site."""
        site = Site(name, version, self.clock, len(self.all))
        self.all.append(site)
        if name:
            await site.commit(JoinRegions, name)
        return site


async def settle(*sites: Site) -> None:
    """Exchanges messages, the first site's first, until no site has any left."""
    for _ in range(_ROUNDS_MAX):
        if not any([await one.send(other) for one in sites for other in sites if one is not other]):
            assert [site.problems() for site in sites] == [[] for _ in sites]
            return
    raise AssertionError("the regions keep sending messages")
