"""Opens the readers through which gateway and maintenance processes reach the large tables."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from rucket.daemon.wiring.database import position_confirmer, shared_reader
from rucket.datadir.host import SYSTEM_HOST
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.store.index.sqlite_index import FreshIndexReader, SqliteIndexReader

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.database.reads.remote_reader import RemoteIndexReader
    from rucket.datadir.host import Host
    from rucket.ports.cluster import Cluster
    from rucket.ports.index import IndexReader


def remote_index(settings: Settings) -> RemoteIndexReader | None:
    """Returns a blocking reader of the metadata database, or None if the index is embedded."""
    if not settings.database.is_enabled:
        return None
    from rucket.database.reads.remote_reader import RemoteIndexReader

    return RemoteIndexReader(shared_reader(settings), position_confirmer(settings).confirm)


def open_blocking_index(settings: Settings) -> SqliteIndexReader | RemoteIndexReader:
    """Opens a reader of all tables for one worker thread at a time. The caller must close it."""
    return remote_index(settings) or SqliteIndexReader(settings.storage.directory.index)


def thread_safe_index(settings: Settings) -> IndexReader:
    """Returns a reader of all tables for occasional reads from any worker thread."""
    open_reader = partial(SqliteIndexReader, settings.storage.directory.index)
    return remote_index(settings) or FreshIndexReader(open_reader)


def event_loop_index(settings: Settings, local: IndexReader, node: Cluster) -> IndexReader:
    """Returns a reader of all tables for the event loop, given the reader of the node's index."""
    if not settings.database.is_enabled:
        return local
    # Dedicated threads keep an unresponsive database from delaying other work. Queries use only
    # half of the connections, so that they cannot starve the lookups.
    from rucket.database.reads.split_reader import SplitIndexReader

    queries = AsyncioTasks(max(1, settings.database.connections_max // 2))
    database = shared_reader(settings)
    return SplitIndexReader(local, database, queries, node.read_barrier, AsyncioTasks(1))


def host_of(settings: Settings) -> Host:
    """Returns this machine's ports. Reading the node's index through them includes all tables."""

    def read_index(path: str) -> closing[SqliteIndexReader | RemoteIndexReader]:
        is_own = path == settings.storage.directory.index
        return closing(open_blocking_index(settings) if is_own else SqliteIndexReader(path))

    return replace(SYSTEM_HOST, read_index=read_index)
