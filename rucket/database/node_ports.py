"""The dependencies of a node that uses a database."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.clock import Clock
    from rucket.ports.database import Database, Mark
    from rucket.ports.index import Index, IndexReader, Snapshot
    from rucket.ports.member_transport import MemberTransport
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.ports.threads import Threads
    from rucket.store.reserve import Reserve


@dataclass(frozen=True, slots=True)
class NodePorts:
    """The ports of the node process.

    Attributes:
        index: The local copy of the small tables.
        writer_index: A second connection to the local copy, for the writer's thread.
        save_mark: Durably writes the directory's binding. This call blocks.
        check_rows: Called with each local transaction before it is committed.
    """

    database: Database
    index: Index
    writer_index: IndexReader
    save_mark: Callable[[Mark], None]
    transport: MemberTransport
    tasks: Tasks
    threads: Threads
    clock: Clock
    random: Random
    check_rows: Callable[[Snapshot], None] = lambda _: None
    reserve: Reserve | None = None
