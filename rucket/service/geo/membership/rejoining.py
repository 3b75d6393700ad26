"""Keeps a store that runs without `[geo]` able to rejoin the other regions.

Such a store either has joined before, or was restored from the backup of a region. Its changes
need replication timestamps and tombstones, or the other regions would undo them. A change that
cannot be merged at all is refused. `rucket.state.regions.restore_notes` declares the stored notes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.ports.commits import Commits
from rucket.ports.index import Table
from rucket.service.commits import store_notes
from rucket.service.geo.membership.former_peers import unconfigured_peers
from rucket.state.access.authorization_epoch import AUTHORIZATION_EPOCH
from rucket.state.commands import DeleteObject
from rucket.state.regions.restore_notes import (
    BACKED_UP_REGION,
    FIRST_PEERS,
    REJOIN_DEADLINE,
    REJOIN_STREAM,
    STANDALONE,
    is_restored_region,
    may_rejoin,
    stored_region_name,
)
from rucket.state.rows import JOINED_REGION_NAME, next_bucket_id

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.service.context import ServiceContext

_REJOIN_MS: Final = 24 * 60 * 60 * 1000
"""How long a restored store is expected to rejoin, if it may never have had peers."""

_NO_DEADLINE_MS: Final = 2**63


def origin_of(snapshot: Snapshot, region: str) -> str | None:
    """Returns the regions from which this store's old data may come, if not only from itself.

    The result is empty if each version's home region must stand in (`SentVersion.origin`).
    """
    origin = former_name(snapshot, region)
    return first_peers(snapshot) if origin is None else origin


def former_name(snapshot: Snapshot, region: str) -> str | None:
    """Returns the name under which this store's data was replicated before a restore or a rename.

    The result is None if there was no such name, and empty if the backup did not include it.
    """
    if (joined := stored_region_name(snapshot)) not in ("", region):
        return joined
    return BACKED_UP_REGION.read(snapshot) if is_restored_region(snapshot) else None


def first_peers(snapshot: Snapshot) -> str | None:
    """Returns the comma-separated regions that backfilled this region, if it started empty."""
    return FIRST_PEERS.read(snapshot) or None


async def record_empty_start(context: ServiceContext) -> None:
    """Records that this region has joined without ever having had a bucket, if that is so.

    Its backfill cannot tell live versions from old state. The other regions must therefore check
    the versions that it passes on, although it was not a member when they purged tombstones.
    """
    peers = ",".join(context.settings.other_regions)
    with context.index.snapshot() as snapshot:
        if snapshot.scan(Table.BUCKETS, b"", None, 1):
            return
        is_empty = next_bucket_id(snapshot) == 1 and bool(stored_region_name(snapshot))
        if not is_empty or first_peers(snapshot) or not peers:
            return
    await store_notes(context, REJOIN_STREAM, FIRST_PEERS.update(peers))


async def record_origin(context: ServiceContext, backup: IndexReader) -> bool:
    """Records and returns whether the backup that is being restored belongs to a region."""
    name = await context.tasks.run_blocking(backup.read, _backed_up_region)
    notes = []
    if name is not None:
        deadline_ms = _NO_DEADLINE_MS if name else context.clock.wall_ms() + _REJOIN_MS
        notes.append(REJOIN_DEADLINE.update(deadline_ms))
    notes.append(STANDALONE.update(b"") if name is None else BACKED_UP_REGION.update(name))
    await store_notes(context, REJOIN_STREAM, *notes)
    return name is not None


def refuse_until_rejoined(context: ServiceContext, subject: str) -> None:
    """Refuses a change that cannot be merged, while this store is expected to rejoin.

    Raises:
        InvalidRequest: The store runs without `[geo]`, and has not left its peers.
    """
    if context.settings.other_regions or context.settings.region_rank is not None:
        return
    with context.index.snapshot() as snapshot:
        is_restored = may_rejoin(snapshot, context.clock.wall_ms())
    if is_restored or unconfigured_peers(context):
        raise InvalidRequest(
            f"{subject} is not possible now, because this server has the data of a replicated "
            "region and the other regions could not merge the change. Add the [geo] settings. If "
            "this server will not rejoin, list only its own region in geo.regions."
        )


class DetachedCommits(Commits):
    """Sets the `region` field of commands in a store without `[geo]`, if the store may rejoin.

    Every command reads the index, because a backup is restored into a running server.
    """

    def __init__(self, commits: Commits, index: IndexReader, configured_region: str) -> None:
        self._commits = commits
        self._index = index
        self._configured_region = configured_region
        self._checked_rows: tuple[bytes | None, bytes | None] | None = None
        self._stored_region = ""
        self._is_restored = False

    @override
    async def commit(self, command: Record) -> Record:
        if "region" in command.__struct_fields__:
            self._index.read(self._refresh)
            if self._stored_region:
                command = msgspec.structs.replace(command, region=self._stored_region)
            # A backup's lifecycle rules may be outdated, so rejoining must undo their deletions.
            elif self._is_restored and not _is_expiration(command):
                command = msgspec.structs.replace(command, region=self._configured_region)
        return await self._commits.commit(command)

    def _refresh(self, snapshot: Snapshot) -> None:
        # A restore writes its note before any bucket or user, which advance the epoch. Unlike the
        # note, these two rows are cached, so an ordinary write opens no snapshot here.
        name = snapshot.get(Table.META, JOINED_REGION_NAME)
        rows = name, snapshot.get(Table.META, AUTHORIZATION_EPOCH)
        if rows != self._checked_rows:
            stored_region = stored_region_name(snapshot)
            self._is_restored = not stored_region and is_restored_region(snapshot)
            self._stored_region, self._checked_rows = stored_region, rows

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()


def _is_expiration(command: Record) -> bool:
    return isinstance(command, DeleteObject) and command.expiration is not None


def _backed_up_region(backup: Snapshot) -> str | None:
    """Returns the name of a backup's region, or None if the backed-up store never had peers.

    Backups from earlier releases do not include the name. The result is then empty if the backup
    has rows that only replication or an earlier restore can have written.
    """
    if name := stored_region_name(backup) or BACKED_UP_REGION.read(backup):
        return name
    if STANDALONE.exists(backup):
        return None
    tables = Table.REGISTERS, Table.TOMBSTONES
    return "" if any(backup.scan(table, b"", None, 1) for table in tables) else None
