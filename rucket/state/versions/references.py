"""Reference counting for blobs, and the list of unreferenced blobs.

A blob becomes garbage when its last reference is released. The maintenance process then deletes the
blob from the devices and commits `ForgetGarbage`. Garbage is never referenced again. A copy that
tries to share a garbage blob gets a conflict and retries.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.index import Table
from rucket.state.compression_totals import count_compressed
from rucket.state.rows import put_garbage, put_reference_count, reference_count

if TYPE_CHECKING:
    from rucket.model.records import Content
    from rucket.ports.index import Transaction


def all_in_use(content: Content, transaction: Transaction) -> bool:
    """Returns whether every blob of `content` is already referenced by a row."""
    return all(reference_count(transaction, extent.blob_id) > 0 for extent in content.extents)


def any_garbage(content: Content, transaction: Transaction) -> bool:
    """Returns whether any blob of `content` is on the garbage list.

    A new blob is never garbage. However, a command can be retried after its stored result has
    expired. By then, the blobs from its first attempt may have been released.
    """
    return any(
        transaction.get(Table.GARBAGE, extent.blob_id) is not None for extent in content.extents
    )


def may_be_referenced(content: Content, transaction: Transaction, *, is_shared: bool) -> bool:
    """Returns whether a row may reference these blobs.

    Shared blobs must still be in use. New blobs must not be on the garbage list.
    """
    if is_shared:
        return all_in_use(content, transaction)
    return not any_garbage(content, transaction)


def acquire(content: Content, transaction: Transaction) -> None:
    """Increments the reference count for each extent."""
    for extent in content.extents:
        count = reference_count(transaction, extent.blob_id)
        put_reference_count(transaction, extent.blob_id, count + 1)
        if extent.compression is not None and not count:
            count_compressed(transaction, extent, 1)


def release(content: Content, hlc: int, transaction: Transaction) -> None:
    """Decrements the reference count for each extent. A blob with no references becomes garbage."""
    for extent in content.extents:
        count = reference_count(transaction, extent.blob_id)
        if count > 1:
            put_reference_count(transaction, extent.blob_id, count - 1)
        else:
            transaction.delete(Table.BLOB_REFERENCES, extent.blob_id)
            put_garbage(transaction, extent.blob_id, hlc)
            if extent.compression is not None:
                count_compressed(transaction, extent, -1)
