"""Measures the CPU time of a job, or counts its operations on the index and the disk."""

from __future__ import annotations

import gc
import time
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from rucket.devices.identity_check import IdentityCheck
from rucket.disk.os_disk import OsDisk
from rucket.disk.os_file import OsFile
from rucket.store.index.sqlite_rows import SqliteRows
from tests.simulation.consensus.cluster import replaced

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_BYTES_PER_UNIT = 4096


def _nothing(_: object) -> int:
    return 0


def _blocks(data: bytes) -> int:
    return len(data) // _BYTES_PER_UNIT


_COUNTED: tuple[tuple[type, str, Callable[[Any], int]], ...] = (
    *((SqliteRows, name, len) for name in ("scan", "scan_groups", "scan_with_attachments")),
    *((SqliteRows, name, _nothing) for name in ("get", "get_with_attachment", "put", "delete")),
    (OsDisk, "list_directory", len),
    *((OsDisk, name, _nothing) for name in ("open", "modified_ms", "remove", "create_unnamed")),
    (OsFile, "read_at", _blocks),
    (OsFile, "write_at", _nothing),
)


@contextmanager
def cpu_seconds(costs: list[float]) -> Iterator[None]:
    """Appends the CPU time that all threads of this process use in the block."""
    gc.collect()
    gc.freeze()  # Otherwise, the job is charged for traversing the objects of the setup.
    began_s = time.process_time()
    try:
        yield
    finally:
        costs.append(time.process_time() - began_s)
        gc.unfreeze()


@contextmanager
def operations(costs: list[float]) -> Iterator[None]:
    """Appends the work of the block, counting each call, row, file name and 4 KiB block once."""

    def counted(method: Callable[..., Any], size_of: Callable[[Any], int]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            costs.append(1)
            result = method(*arguments, **options)
            costs.append(size_of(result))
            return result

        return call

    with ExitStack() as stack:
        # This check reads one file for each directory. That constant cost would mask the growth.
        stack.enter_context(replaced(IdentityCheck, "__call__", lambda _: None))
        for owner, name, size_of in _COUNTED:
            stack.enter_context(replaced(owner, name, counted(getattr(owner, name), size_of)))
        yield
