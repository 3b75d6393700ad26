"""Opens the connections and threads of background jobs, and closes them when the process stops."""

from __future__ import annotations

from abc import abstractmethod
from contextlib import ExitStack
from typing import TYPE_CHECKING, Protocol

from rucket.ports.index import IndexReader
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from contextlib import AbstractContextManager

    from rucket.cluster.members import Members
    from rucket.config.settings import Settings
    from rucket.config.tables.notifications import AnyTargetSettings
    from rucket.config.tables.replication import ReplicationTargetSettings
    from rucket.datadir.host import Host
    from rucket.jobs.delivery.event_delivery import EventSink
    from rucket.jobs.pacing.governor import ClientLatencies
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.ports.audit import AuditSink
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.http_peer import HttpPeer
    from rucket.ports.log import LogReader
    from rucket.ports.notifications import MessageSink
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks


class Closable(Protocol):
    """A resource that must be closed."""

    def close(self) -> None: ...  # noqa: D102 -- see the class


class CheckableIndex(IndexReader, Protocol):
    """An index connection that can also check the structure of the index file."""

    def structure_problems(self, size_bytes_max: int, /) -> list[str]:
        """Returns the structural damage of an index of at most the given size. This call blocks."""
        ...


class JobResources(ExitStack):
    """Provides everything outside the process that jobs use.

    The server uses `SystemResources`, and the simulator has its own subclass. Resources are closed
    in reverse order of creation, so a job must create its threads after the resources that those
    threads use.
    """

    def __init__(self, settings: Settings, host: Host) -> None:
        super().__init__()
        self.settings = settings
        self.host = host
        self.disk, self.threads = host.open_disk(), host.threads
        self.directory = host.directory(settings.storage.data_dir)

    def register[C: Closable](self, resource: C) -> C:
        """Registers `resource` to be closed, and returns it."""
        self.callback(resource.close)
        return resource

    def open_log(self) -> LogReader:
        """Opens a dedicated log reader for a job."""
        return self.register(LogTail(self.disk, self.directory.log))

    def open_log_outline(self) -> LogReader:
        """Like `open_log`, but a command that adds or collects no blob may lack its payload."""
        return self.open_log()

    @abstractmethod
    def open_index(self) -> CheckableIndex:
        """Opens a dedicated index connection for a job that reads from worker threads."""

    @abstractmethod
    def create_tasks(
        self, thread_count: int, *, is_awaited: bool = True, is_traced: bool = False
    ) -> Tasks:
        """Creates a dedicated thread pool.

        Args:
            is_awaited: whether a shutdown waits for the pool's work.
            is_traced: whether the pool propagates spans if tracing is enabled.
        """

    @abstractmethod
    def index_size_bytes(self) -> int:
        """Returns the size of the index without its free pages. This call blocks."""

    @abstractmethod
    def pace_checkpoints(self, throttle: Throttle) -> Callable[[int], None]:
        """Returns the function that delays a checkpoint after it has written some bytes."""

    @abstractmethod
    def client_latencies(self, members: Members | None) -> ClientLatencies:
        """Returns the source of the request latencies on this node and its peers."""

    @abstractmethod
    def try_lock_for_gc(self) -> AbstractContextManager[bool]:
        """See `GcLock.try_lock_for_gc`."""

    @abstractmethod
    def connect_regions(self) -> Mapping[str, PeerRegion]:
        """Creates a client for each peer region, keyed by region name."""

    @abstractmethod
    def connect_replication_target(self, target: ReplicationTargetSettings) -> HttpPeer:
        """Creates a client for a target of bucket replication.

        Raises:
            ConfigurationError: the target's CA file cannot be loaded.
        """

    @abstractmethod
    def open_event_sink(self) -> EventSink:
        """Opens the sink in the ``[events]`` section."""

    @abstractmethod
    def open_notification_sink(self, target: AnyTargetSettings) -> MessageSink:
        """Opens the sink of a notification target."""

    @abstractmethod
    def open_audit_sinks(self) -> Mapping[str, AuditSink]:
        """Opens the configured audit sinks, keyed by name."""

    @abstractmethod
    def open_backup_target(self, tasks: Tasks) -> BackupTarget:
        """Opens ``backup.target``. See `open_target`."""
