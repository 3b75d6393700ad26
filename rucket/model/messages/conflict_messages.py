"""The messages with which a region erases hidden conflicts in another region. Performs no I/O.

::

    POST  /regions/conflicts    ErasureRequest    ErasureReply

"""

from __future__ import annotations

from rucket.model.records import Record


class ErasureRequest(Record, frozen=True):
    """Erases the hidden versions in one page of a bucket's conflicts.

    Attributes:
        key: the only key to erase, or empty for all keys.
        after: the `next_after` of the previous page.
        is_preview: whether the versions are only counted.
    """

    bucket_name: str
    key: str
    after: bytes
    is_preview: bool


class ErasureReply(Record, frozen=True):
    """The result of one page.

    Attributes:
        version_count, size_bytes: the versions that were erased, or would be.
        locked_count: the versions that stay because of Object Lock.
        next_after: the marker for the next page. Empty on the last page.
    """

    version_count: int
    size_bytes: int
    locked_count: int
    next_after: bytes
