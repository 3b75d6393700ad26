"""Implements the `Index` port on SQLite, in WAL mode with ``synchronous = NORMAL``.

This mode is safe because SQLite syncs its own WAL before it checkpoints. After a power failure, the
database is consistent as of some earlier commit. The applied position is stored as an ordinary row,
and later changes are replayed from Rucket's WAL, which is synced before it is applied. See
docs/internals/decisions/.

`rucket.store.index.sqlite_rows` describes the table layout. SQLite does not checksum its pages, so
values and attachments end with a CRC32C (`rucket.store.index.row_checksum`). Every process has its
own connection, and only the node process writes.

The node creates any missing tables when it opens the index. The original tables have fixed root
pages, and `_root_pages_view_sql` records the root pages of later tables. Every table therefore has
a known root page, and a mismatch shows that the schema is damaged.
"""

from __future__ import annotations

import logging
import posixpath
import sys
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, cast, override

import apsw

from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.errors import (
    CorruptionError,
    DataDirectoryError,
    DeviceError,
    OperatingError,
    PinnedIndexError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.formats import unknown_format
from rucket.ports.index import Index, IndexDiskUsage, IndexReader, Table
from rucket.state.inspection.row_contents import TABLES_WITH_ATTACHMENT
from rucket.store.index.free_pages import FreePages
from rucket.store.index.resident_pages import ResidentPages, can_detect_cold_pages
from rucket.store.index.sqlite_rows import SqliteRows
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.ports.disk import Disk, File
    from rucket.ports.index import ReadSnapshot

INDEX_FORMAT_VERSION = 3
"""Version of the row layout in SQLite. Adding a table does not change the version."""

_OLDEST_FORMAT_VERSION = 3
_LAST_ORIGINAL_TABLE = Table.OUTCOMES
_APPLICATION_ID = 0x524B5449  # "RKTI"
_PAGE_SIZE_BYTES = 4096
# A larger cache is slower, because SQLite scans its whole cache at commit after any B-tree
# rebalancing. Other pages come from the kernel's page cache.
_WRITER_CACHE_KIB = 16 * 1024
_READER_CACHE_KIB = 8 * 1024
_BUSY_TIMEOUT_MS = 5000
_WAL_RESET_THRESHOLD_BYTES = 64 * 1024 * 1024
_WAL_KEPT_BYTES = 256 * 1024 * 1024
_WAL_SHRINK_STEP_BYTES = 256 * 1024 * 1024
_WAL_PINNED_RATIO_MAX = 4
"""A pinned WAL may grow to this multiple of the kept size or of the rows, whichever is larger."""
_WAL_PINNED_SHARE_MAX = 0.1
"""A pinned WAL may also grow to this share of the free space."""
_RESTART_BACKLOG_FRAMES_MAX = 16_384
_CHECKPOINT_PASSES_MAX = 8
_SMALL_BACKLOG_FRAMES = 1000
_WAL_HEADER_BYTES = 32
_WAL_FRAME_BYTES = 24 + _PAGE_SIZE_BYTES
_REWRITE_CHUNK_BYTES = 1024 * 1024
_RESTART_TIMEOUT_MS = 50
_PROBLEM_COUNT_MAX = 100
_COMPACTED_BYTES_MAX = 16 * 1024 * 1024
"""An index is rewritten only if its rows are this small, because writers wait for the rewrite."""
_COMPACTION_RATIO_MIN = 4
_FIRST_ROOT_PAGE = 2
_ROOT_PAGES_VIEW = "later_tables"

_COUNT_OVERFLOW = "SELECT count(*) FROM attachments"
_COUNT_REFERENCED = " + ".join(
    f"(SELECT count(*) FROM t{table} WHERE typeof(attachment) = 'integer')"  # noqa: S608
    for table in sorted(TABLES_WITH_ATTACHMENT)
)
# In SQLite, values of all other types sort before BLOB values.
_FIND_NON_BLOB_KEY = {table: f"SELECT 1 FROM t{table} WHERE key < x'' LIMIT 1" for table in Table}  # noqa: S608

_logger = logging.getLogger(__name__)


class _SqliteErrors:
    """A context manager that translates SQLite errors into the errors of the `Index` port."""

    __slots__ = ("_path",)

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is not None:
            self.translate(error)

    def translate(self, error: BaseException) -> None:
        """Re-raises a SQLite error as the matching Rucket error. Does nothing for other errors."""
        path = self._path
        if isinstance(error, apsw.FullError):
            raise StorageFullError(
                f"no space left for {path}. Free up or add disk space"
            ) from error
        if isinstance(
            error, apsw.CorruptError | apsw.NotADBError | apsw.SQLError | apsw.TooBigError
        ):
            # The statements are fixed and valid, so an SQLError means that a table is missing.
            raise CorruptionError(path, str(error)) from error
        if isinstance(error, UnicodeDecodeError):
            raise CorruptionError(path, "a row contains text instead of bytes") from error
        if isinstance(error, apsw.IOError | apsw.ReadOnlyError | apsw.CantOpenError):
            raise DeviceError(f"{path}: {error}") from error


class _Snapshots:
    """A reusable context manager for the snapshots of a connection.

    Every request takes a snapshot, so this class avoids the cost of creating a generator each time.
    """

    __slots__ = ("_errors", "_execute", "_rows")

    def __init__(self, connection: apsw.Connection, rows: SqliteRows, path: str) -> None:
        self._execute = connection.execute
        self._rows = rows
        self._errors = _SqliteErrors(path)

    def __enter__(self) -> SqliteRows:
        try:
            self._execute("BEGIN")
        except apsw.Error as error:
            self._errors.translate(error)
            raise
        return self._rows

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            self._execute("COMMIT")
        except apsw.Error as failure:
            self._errors.translate(failure)
            raise
        if error is not None:
            self._errors.translate(error)


class _ResidentVfs(apsw.VFS):
    """The file access of one connection, which reads only pages that are in memory.

    Attributes:
        may_wait: True while the connection is being opened.
    """

    def __init__(self) -> None:
        self.name, self.may_wait = f"resident-{id(self)}", True
        super().__init__(self.name, "")

    @override
    def xOpen(self, name: str | apsw.URIFilename | None, flags: list[int]) -> apsw.VFSFile:
        assert name is not None, "temporary tables are kept in memory"
        return _ResidentFile(self, name, flags)


class _ResidentFile(apsw.VFSFile):
    def __init__(self, vfs: _ResidentVfs, name: str | apsw.URIFilename, flags: list[int]) -> None:
        is_locked = bool(flags[0] & apsw.SQLITE_OPEN_MAIN_DB)
        super().__init__("", name, flags)
        path = name if isinstance(name, str) else name.filename()
        self._vfs, self._pages = vfs, ResidentPages(path, is_locked=is_locked)

    @override
    def xRead(self, amount: int, offset: int) -> bytes:
        # Reads of other sizes recover SQLite's WAL after a crash, which must not be interrupted.
        if amount != _PAGE_SIZE_BYTES or self._vfs.may_wait:
            return super().xRead(amount, offset)
        return cast("bytes", self._pages.read(amount, offset))

    @override
    def xClose(self) -> None:
        self._pages.close()
        super().xClose()


class SqliteIndexReader(IndexReader):
    """An `IndexReader` with a single connection, for use by one thread at a time.

    Args:
        is_read_only: Opens the index read-only, so that even closing the last connection changes
            nothing.
        vfs: Replaces SQLite's own file access.

    Raises:
        DataDirectoryError: The index does not exist yet.
        CorruptionError, UnknownFormatError: See `SqliteIndex`.
    """

    def __init__(
        self, path: str, *, is_read_only: bool = False, vfs: _ResidentVfs | None = None
    ) -> None:
        self._path = path
        self._resident: SqliteIndexReader | None = None
        flags = apsw.SQLITE_OPEN_READONLY if is_read_only else apsw.SQLITE_OPEN_READWRITE
        try:
            self._connection = apsw.Connection(path, flags=flags, vfs=vfs.name if vfs else None)
        except apsw.CantOpenError as error:
            raise DataDirectoryError(f"there is no index at {path}") from error
        with _SqliteErrors(path):
            self._connection.set_busy_timeout(_BUSY_TIMEOUT_MS)
            _configure(self._connection, _READER_CACHE_KIB)
            with self._connection:  # The node may be compacting the index.
                _check_format(self._connection, path)
            # Newer tables are missing until the node opens the index. Treat them as empty.
            self._connection.execute("PRAGMA temp_store = MEMORY")
            for table in _missing_tables(self._connection):
                self._connection.execute(_create_table_sql(table, "TEMP TABLE"))
            self._connection.execute("PRAGMA query_only = ON")
        self._rows = SqliteRows(self._connection)
        self._snapshots = _Snapshots(self._connection, self._rows, path)

    def structure_problems(self, size_bytes_max: int | None = None) -> list[str]:
        """Returns the structural damage that SQLite detects, such as misordered rows.

        Blocks while the whole index is read. The full check is skipped if the index is larger than
        `size_bytes_max`.
        """
        try:
            problems = [
                f"index table t{table} has a key of a non-binary type, which lookups cannot find"
                for table in Table
                if self._connection.execute(_FIND_NON_BLOB_KEY[table]).get is not None
            ]
            if size_bytes_max is not None:
                page_count = self._connection.pragma("page_count")
                if page_count * _PAGE_SIZE_BYTES > size_bytes_max:
                    return problems
            problems += self._orphaned_attachment_problems()
            found = self._connection.execute(f"PRAGMA integrity_check({_PROBLEM_COUNT_MAX})")
            return problems + [text for (text,) in found if text != "ok"]
        except (apsw.Error, UnicodeDecodeError) as error:
            return [str(error)]

    def _orphaned_attachment_problems(self) -> list[str]:
        """Detects orphaned attachments by comparing counts.

        A missing attachment is detected when its row is read. If both faults occur, the counts may
        still match.
        """
        query = f"SELECT ({_COUNT_OVERFLOW}), {_COUNT_REFERENCED}"
        ((count, referenced_count),) = self._connection.execute(query)
        if count == referenced_count:
            return []
        return [
            (
                f"the index's attachments table has {count} entries, but index rows reference "
                f"{referenced_count}"
            )
        ]

    @override
    def snapshot(self) -> _Snapshots:
        return self._snapshots

    @override
    def read_row(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        try:
            return self._rows.get_with_attachment(table, key)
        except (apsw.Error, UnicodeDecodeError) as error:
            _SqliteErrors(self._path).translate(error)
            raise

    @override
    def get_all(self, table: Table, keys: Sequence[bytes]) -> list[bytes | None]:
        if len(keys) != 1:
            return super().get_all(table, keys)
        try:  # A single statement needs no transaction.
            return [self._rows.get(table, keys[0])]
        except (apsw.Error, UnicodeDecodeError) as error:
            _SqliteErrors(self._path).translate(error)
            raise

    @override
    def without_waiting(self) -> IndexReader | None:
        """Opens a second connection, because reading pages through Python would slow scans down."""
        if self._resident is None and can_detect_cold_pages(self._path):
            vfs = _ResidentVfs()
            self._resident = SqliteIndexReader(self._path, is_read_only=True, vfs=vfs)
            # The last connection to close would try to lock the file, which is open read-only.
            self._resident._connection.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)  # noqa: SLF001
            vfs.may_wait = False
        return self._resident

    @override
    def disk_usage(self) -> IndexDiskUsage:
        with _SqliteErrors(self._path):
            page_count, _ = _count_pages(self._connection)
        return IndexDiskUsage(page_count * _PAGE_SIZE_BYTES, self._path + "-wal")

    def close(self) -> None:
        """Closes the connection."""
        if self._resident is not None:
            self._resident.close()
        self._connection.close()


class FreshIndexReader(IndexReader):
    """A thread-safe `IndexReader` for occasional reads. It opens a new connection per snapshot.

    Args:
        open_reader: Opens a connection, which takes a few tenths of a millisecond.
    """

    def __init__(self, open_reader: Callable[[], SqliteIndexReader]) -> None:
        self._open_reader = open_reader

    @override
    @contextmanager
    def snapshot(self) -> Iterator[ReadSnapshot]:
        with closing(self._open_reader()) as reader, reader.snapshot() as snapshot:
            yield snapshot


class SqliteIndex(Index):
    """The writable `Index` of the node process. Opening an older index adds any missing tables.

    Args:
        disk: Used to sync the index files.
        wal_reset_threshold_bytes: Size of SQLite's WAL above which `sync` briefly pauses writers so
            that the WAL can be reset.
        wal_kept_bytes: The size to which `shrink_wal` reduces SQLite's WAL.

    Attributes:
        rows_bytes: The size without free pages, as of the last call to `count_pages`.

    Raises:
        UnknownFormatError: The index was written by a newer version of Rucket.
        CorruptionError: The file is not a Rucket index.
    """

    def __init__(
        self,
        path: str,
        disk: Disk,
        *,
        wal_reset_threshold_bytes: int = _WAL_RESET_THRESHOLD_BYTES,
        wal_kept_bytes: int = _WAL_KEPT_BYTES,
    ) -> None:
        self._path = path
        self._disk = disk
        self._wal_reset_threshold_bytes = wal_reset_threshold_bytes
        self._should_restart_wal = False
        self._wal_kept_bytes = wal_kept_bytes
        self._wal_size_bytes = self._wal_frame_count = self._wal_stuck_frame_count = 0
        self._wal_limit_bytes = sys.maxsize
        self._free_pages = FreePages(path, _PAGE_SIZE_BYTES)
        self._file: File | None = None
        self.rows_bytes = 0
        self._is_wal_pinned = False
        self._pinned_bytes = 0
        self._is_wal_rewritten = False
        self._failure: OperatingError | None = None
        with _SqliteErrors(path):
            self._connect()
            try:
                self._ensure_schema()
                self.count_pages()
                self._measure_inherited_wal()
            except BaseException:
                self._connection.close()
                raise
        self._rows = SqliteRows(self._connection)
        self._snapshots = _Snapshots(self._connection, self._rows, path)

    def _connect(self) -> None:
        with suppress(OSError, OperatingError):  # The file exists, or SQLite will report the error.
            self._disk.create(self._path).close()  # SQLite would make the file world-readable.
        self._connection = apsw.Connection(self._path)
        self._connection.set_busy_timeout(_BUSY_TIMEOUT_MS)
        self._connection.execute(f"PRAGMA page_size = {_PAGE_SIZE_BYTES}")
        self._connection.execute("PRAGMA journal_mode = WAL")
        self._connection.execute("PRAGMA wal_autocheckpoint = 0")
        # A deleted row keeps a valid checksum, so a damaged cell count could bring it back. FAST
        # zeroes such rows in the pages that are being written anyway.
        self._connection.execute("PRAGMA secure_delete = FAST")
        _configure(self._connection, _WRITER_CACHE_KIB)

    def _ensure_schema(self) -> None:
        format_version = self._connection.pragma("user_version")
        if format_version or self._connection.execute("SELECT count(*) FROM sqlite_schema").get:
            _check_format(self._connection, self._path)
            if format_version < INDEX_FORMAT_VERSION or _missing_tables(self._connection):
                with self._connection:
                    self._add_tables()
            return
        with self._connection:
            for table in Table:
                if table <= _LAST_ORIGINAL_TABLE:
                    self._connection.execute(_create_table_sql(table))
            self._connection.execute(
                "CREATE TABLE attachments (id INTEGER PRIMARY KEY, content BLOB NOT NULL)"
            )
            self._connection.pragma("application_id", _APPLICATION_ID)
            self._add_tables()

    def _add_tables(self) -> None:
        missing = _missing_tables(self._connection)
        for table in missing:
            self._connection.execute(_create_table_sql(table))
        if missing:
            self._connection.execute(f"DROP VIEW IF EXISTS {_ROOT_PAGES_VIEW}")
            self._connection.execute(_root_pages_view_sql(_root_pages(self._connection)))
        self._connection.pragma("user_version", INDEX_FORMAT_VERSION)

    @override
    def snapshot(self) -> _Snapshots:
        """Returns a snapshot context. Must not be used within a transaction."""
        return self._snapshots

    @contextmanager
    @override
    def transaction(self) -> Iterator[SqliteRows]:
        if self._is_pinned_too_long():
            raise PinnedIndexError(
                f"a reader keeps {self._path}-wal from being reset, and the file has grown by "
                f"{self._pinned_bytes // (1024 * 1024)} MiB. This node accepts no writes until "
                "that reader ends. The reader may be a stalled backup, or a killed gateway that "
                "waits for a hung disk. If a disk hangs, repair it or reboot the machine"
            )
        with _SqliteErrors(self._path):
            if self._should_restart_wal:
                self._restart_wal()
            elif self._is_wal_over_limit():
                self._wal_stuck_frame_count = self._wal_frame_count
                self._restart_wal()
            self._connection.execute("BEGIN IMMEDIATE")
            try:
                yield self._rows
                self._connection.execute("COMMIT")
            except BaseException:
                if self._connection.in_transaction:
                    self._connection.execute("ROLLBACK")
                raise

    @override
    def sync(self) -> None:
        """Syncs SQLite's WAL and checkpoints it into the database as far as readers allow.

        This method may run in any thread, concurrently with transactions.

        A failed sync may have lost pages. The kernel reports the failure only once, so a later sync
        would succeed without those pages. All later calls therefore fail too, and the next process
        rewrites the pages that are not yet in the database.
        """
        if self._failure is not None:
            raise self._failure
        try:
            self._sync_wal()
            self._run_checkpoint()
        except StorageFullError:
            raise
        except OperatingError as error:
            self._failure = error
            raise

    def _sync_wal(self) -> None:
        # A sync through any file descriptor makes all committed transactions durable.
        try:
            wal = self._disk.open(self._path + "-wal", writable=not self._is_wal_rewritten)
        except FileNotFoundError:
            return
        try:
            if not self._is_wal_rewritten:
                self._rewrite_wal(wal)
            wal.sync_data()
            self._wal_size_bytes = wal.size_bytes()
        finally:
            wal.close()
        self._is_wal_rewritten = True

    def _rewrite_wal(self, wal: File) -> None:
        """Rewrites the pages that an earlier process left in SQLite's WAL without a checkpoint."""
        with (
            _SqliteErrors(self._path),
            closing(self._open_temporary_connection()) as reader,
            closing(self._open_temporary_connection()) as connection,
        ):
            # An open read transaction prevents SQLite from resetting its WAL.
            reader.execute("BEGIN")
            reader.pragma("schema_version")
            frames, checkpointed = connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_NOOP)
            if checkpointed < frames:
                start = _WAL_HEADER_BYTES + checkpointed * _WAL_FRAME_BYTES if checkpointed else 0
                end = _WAL_HEADER_BYTES + frames * _WAL_FRAME_BYTES
                for offset in range(start, end, _REWRITE_CHUNK_BYTES):
                    size_bytes = min(_REWRITE_CHUNK_BYTES, end - offset)
                    wal.write_at(offset, [wal.read_at(offset, size_bytes)])
            reader.execute("COMMIT")

    def _open_temporary_connection(self) -> apsw.Connection:
        with suppress(FileNotFoundError):  # Unlike SQLite, `Disk` refuses a swapped directory.
            self._disk.open(f"{self._path}-wal", writable=True).close()
        connection = apsw.Connection(self._path)
        connection.set_busy_timeout(_BUSY_TIMEOUT_MS)
        # A connection does not open the WAL until its first read, so it would checkpoint nothing.
        connection.pragma("schema_version")
        return connection

    def _run_checkpoint(self) -> None:
        with (
            _SqliteErrors(self._path),
            closing(self._open_temporary_connection()) as connection,
            suppress(apsw.BusyError),  # The writer is running a checkpoint.
        ):
            self._checkpoint_wal(connection)

    def _checkpoint_wal(self, connection: apsw.Connection) -> None:
        """Checkpoints SQLite's WAL into the database.

        Under continuous writes, the WAL always contains pages that are not yet checkpointed. SQLite
        then never resets the WAL, which grows for as long as the load lasts. A large WAL is
        therefore checkpointed repeatedly until little remains, and the writer checkpoints the rest
        before its next transaction.
        """
        previously_checkpointed = 0
        for _ in range(_CHECKPOINT_PASSES_MAX):
            frames, checkpointed = connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
            self._is_wal_pinned = frames - checkpointed > _RESTART_BACKLOG_FRAMES_MAX
            self._pinned_bytes = (frames - checkpointed) * _WAL_FRAME_BYTES
            if frames * _PAGE_SIZE_BYTES <= self._wal_reset_threshold_bytes:
                return
            if checkpointed - previously_checkpointed <= _SMALL_BACKLOG_FRAMES:
                break
            previously_checkpointed = checkpointed
        # If a long snapshot ended just before the restart, the writer would copy its whole backlog.
        self._should_restart_wal = not self._is_wal_pinned

    @property
    def _pinned_bytes_max(self) -> int:
        """A dead reader's lock cannot be broken safely, so writes must stop instead.

        Removing the ``-shm`` file would also drop the locks of a live reader, which may be
        invisible in another PID namespace.
        """
        return _WAL_PINNED_RATIO_MAX * max(self._wal_kept_bytes, self.rows_bytes)

    def _is_pinned_too_long(self) -> bool:
        """On a large disk, a slow backup must not stop the writes."""
        if self._pinned_bytes <= self._pinned_bytes_max:
            return False
        budget = SpaceBudget.measure(self._disk, posixpath.dirname(self._path))
        return self._pinned_bytes > _WAL_PINNED_SHARE_MAX * budget.free_bytes

    def _measure_inherited_wal(self) -> None:
        """Keeps each restart from adding to a WAL that a reader of an earlier run still pins."""
        with suppress(FileNotFoundError, StorageFullError):
            with closing(self._disk.open(self._path + "-wal")) as wal:
                size_bytes = wal.size_bytes()
            if size_bytes > self._pinned_bytes_max:
                self.sync()

    def shrink_wal(self) -> bool:
        """Frees some of the space that SQLite's WAL gained during a long snapshot.

        Call this in the writer's thread, after `sync`. Each call frees a limited amount, because
        truncating a large file would block the writer for seconds.

        Returns:
            Whether the WAL was too large, in which case `sync` and this call must be repeated.
        """
        kept_bytes = min(self._wal_kept_bytes, 2 * self._wal_limit_bytes)
        if self._wal_size_bytes <= kept_bytes:
            return False
        if not self._is_wal_pinned:
            limit_bytes = max(kept_bytes, self._wal_size_bytes - _WAL_SHRINK_STEP_BYTES)
            self._should_restart_wal = True
            # SQLite applies the limit at the first commit after a restart, even on an idle server.
            with suppress(StorageFullError), self.transaction():
                self._connection.pragma("journal_size_limit", limit_bytes)
                self._connection.pragma("user_version", INDEX_FORMAT_VERSION)
            self._connection.pragma("journal_size_limit", -1)
        return True

    @property
    def wal_size_bytes(self) -> int:
        """The file size of SQLite's WAL, as of the last call to `sync`."""
        return self._wal_size_bytes

    def limit_wal(self, size_bytes: int) -> None:
        """Sets the size at which SQLite's WAL is reset, even if writers have to wait."""
        self._wal_limit_bytes = size_bytes
        is_needed = size_bytes < _WAL_KEPT_BYTES
        self._connection.set_wal_hook(self._on_commit if is_needed else None)
        if not is_needed:
            self._wal_frame_count = 0

    def _on_commit(self, _connection: apsw.Connection, _name: str, frame_count: int) -> int:
        if frame_count < self._wal_stuck_frame_count:
            self._wal_stuck_frame_count = 0
        self._wal_frame_count = frame_count
        return apsw.SQLITE_OK

    def _is_wal_over_limit(self) -> bool:
        """If a snapshot has prevented a reset, the WAL may grow by its limit again."""
        frame_count = self._wal_frame_count - self._wal_stuck_frame_count
        return frame_count * _WAL_FRAME_BYTES > self._wal_limit_bytes

    def count_pages(self) -> int:
        """Updates `rows_bytes`, and returns the size of the free pages that still use space."""
        with _SqliteErrors(self._path):
            used_count, free_count = _count_pages(self._connection)
        self.rows_bytes = used_count * _PAGE_SIZE_BYTES
        self._free_pages.observe(free_count)
        released_count = (
            0 if _is_mostly_free(used_count, free_count) else self._free_pages.released_count
        )
        return (free_count - released_count) * _PAGE_SIZE_BYTES

    def release_free_pages(self) -> bool:
        """Returns the space of some free pages to the file system.

        Call this in the writer's thread, after `sync`. An almost empty index is rewritten, which
        shortens the file. The free pages of any other index become holes.

        Returns:
            Whether to repeat `sync` and this call at once. The result is False if a snapshot or a
            full disk prevents progress.

        Raises:
            CorruptionError, DeviceError: The index cannot be shrunk. Its rows are unchanged.
        """
        try:
            with _SqliteErrors(self._path):
                checkpoint = self._connection.wal_checkpoint
                frames, checkpointed = checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
                if checkpointed < frames:
                    return False  # An older snapshot may still read the free pages.
                budget = SpaceBudget.measure(self._disk, posixpath.dirname(self._path))
                used_count, free_count = _count_pages(self._connection)
                fits = budget.allows(Purpose.FREEING, used_count * _PAGE_SIZE_BYTES)
                if not (fits and _is_mostly_free(used_count, free_count)):
                    return self._punch_free_pages()
                self._compact()
                return True  # The next checkpoint truncates the file.
        except StorageFullError, apsw.BusyError:
            return False

    def _punch_free_pages(self) -> bool:
        """Must directly follow a complete checkpoint, after which no old snapshot is in use."""
        if self._file is None:
            # Closing any descriptor of the file would drop SQLite's POSIX locks in this process.
            self._file = self._disk.open(self._path, writable=True)
        self._file.sync_data()
        return self._free_pages.release_some(self._file)

    def _compact(self) -> None:
        """Replaces the database with a compact copy, in one transaction.

        VACUUM would move the root pages of later tables without updating the view that lists them.
        """
        live = self._connection
        if (problem := live.execute("PRAGMA quick_check(1)").get) != "ok":
            raise CorruptionError(self._path, problem)  # A copy would hide the damage.
        tables = dict(live.execute("SELECT name, sql FROM sqlite_schema WHERE type = 'table'"))
        with closing(apsw.Connection(":memory:")) as copy:
            copy.pragma("page_size", _PAGE_SIZE_BYTES)
            with copy:
                for name in dict.fromkeys([*_original_root_pages(), *tables]):
                    copy.execute(tables[name])
                copy.execute(_root_pages_view_sql(_root_pages(copy)))
                for name in tables:
                    values = "?, ?" if name == "attachments" else "?, ?, ?"
                    rows = live.execute(f"SELECT * FROM {name}")  # noqa: S608
                    copy.executemany(f"INSERT INTO {name} VALUES ({values})", rows)  # noqa: S608
                copy.pragma("application_id", _APPLICATION_ID)
                copy.pragma("user_version", INDEX_FORMAT_VERSION)
            with live.backup("main", copy, "main") as backup:
                backup.step()

    def _restart_wal(self) -> None:
        """Checkpoints the rest of SQLite's WAL, so that the next transaction resets the WAL.

        If a reader holds an old snapshot for too long, the reset is postponed until a later
        checkpoint requests it again.
        """
        self._should_restart_wal = False
        self._connection.set_busy_timeout(_RESTART_TIMEOUT_MS)
        try:
            self._connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_RESTART)
        except apsw.BusyError:
            return
        finally:
            self._connection.set_busy_timeout(_BUSY_TIMEOUT_MS)
        self._wal_frame_count = self._wal_stuck_frame_count = 0

    @override
    def close(self) -> None:
        self._connection.close()
        if self._file is not None:
            self._file.close()


def _count_pages(connection: apsw.Connection) -> tuple[int, int]:
    """Returns the numbers of used and free pages."""
    query = "SELECT page_count, freelist_count FROM pragma_page_count, pragma_freelist_count"
    ((page_count, free_count),) = connection.execute(query)
    return page_count - free_count, free_count


def _is_mostly_free(used_count: int, free_count: int) -> bool:
    is_small = used_count * _PAGE_SIZE_BYTES <= _COMPACTED_BYTES_MAX
    return is_small and free_count >= _COMPACTION_RATIO_MIN * used_count


def _create_table_sql(table: Table, kind: str = "TABLE") -> str:
    return (
        f"CREATE {kind} t{table} (key BLOB PRIMARY KEY NOT NULL, "
        "value BLOB NOT NULL, attachment BLOB) WITHOUT ROWID"
    )


def _root_pages(connection: apsw.Connection) -> dict[str, int]:
    """Returns the root page of each table."""
    query = "SELECT name, rootpage FROM sqlite_schema WHERE type = 'table'"
    return dict(connection.execute(query))


def _missing_tables(connection: apsw.Connection) -> list[Table]:
    names = _root_pages(connection)
    return [table for table in Table if f"t{table}" not in names]


def _original_root_pages() -> dict[str, int]:
    """Returns the root pages of the tables in the original schema.

    These pages are fixed, because the tables are always created first and in the same order.
    """
    names = [f"t{table}" for table in Table if table <= _LAST_ORIGINAL_TABLE]
    return {name: page for page, name in enumerate([*names, "attachments"], start=_FIRST_ROOT_PAGE)}


def _root_pages_view_sql(roots: dict[str, int]) -> str:
    """Returns the SQL for a view that records the root pages of tables added in later releases.

    The view is never queried. Its SQL text is compared with the actual root pages to detect a
    damaged schema.
    """
    added_tables = sorted(roots.keys() - _original_root_pages().keys())
    return f"CREATE VIEW {_ROOT_PAGES_VIEW} AS SELECT " + ", ".join(
        f"{roots[name]} AS {name}" for name in added_tables
    )


def _check_format(connection: apsw.Connection, path: str) -> None:
    format_version = connection.pragma("user_version")
    if connection.pragma("application_id") != _APPLICATION_ID or not format_version:
        raise CorruptionError(path, "the file is a database, but not a Rucket index")
    known = range(_OLDEST_FORMAT_VERSION, INDEX_FORMAT_VERSION + 1)
    if format_version not in known:
        raise unknown_format(path, format_version, known)
    # A table whose root page points to another table would hide all of its own rows.
    roots, first = _root_pages(connection), _original_root_pages()
    views = [
        text for (text,) in connection.execute("SELECT sql FROM sqlite_schema WHERE type = 'view'")
    ]
    has_added_tables = len(roots) > len(first)
    if not first.items() <= roots.items() or views != (
        [_root_pages_view_sql(roots)] if has_added_tables else []
    ):
        raise CorruptionError(path, "the database tables do not start at the expected page numbers")
    for name in roots.keys() - first.keys():
        number = int(name.removeprefix("t"))
        # A newer version creates its tables at startup, but leaves them empty until the upgrade is
        # finalized.
        is_unknown = number > max(Table)
        if is_unknown and connection.execute(f"SELECT 1 FROM {name} LIMIT 1").get is not None:  # noqa: S608
            raise UnknownFormatError(path, number, max(Table), "table")


def _configure(connection: apsw.Connection, cache_kib: int) -> None:
    connection.execute("PRAGMA synchronous = NORMAL")
    connection.execute(f"PRAGMA cache_size = -{CACHE_SCALE.of(cache_kib)}")
    # With mmap, an unreadable page kills the process with SIGBUS. Ordinary reads raise an error
    # instead, at the cost of a few microseconds per row.
    connection.execute("PRAGMA mmap_size = 0")
    connection.execute("PRAGMA trusted_schema = OFF")
