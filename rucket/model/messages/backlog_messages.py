"""The report of the changes that one region has not delivered to another. Performs no I/O.

::

    POST  /regions/backlog      BacklogQuery    BacklogReport

"""

from __future__ import annotations

import msgspec

from rucket.model.records import Record


class BacklogQuery(Record, frozen=True):
    """Asks for the changes that the receiver has not delivered to the sender."""


class BucketBacklog(msgspec.Struct, frozen=True):
    """One bucket's share of a `BacklogReport`."""

    bucket: str
    objects: int
    size_bytes: int
    age_s: float


class BacklogReport(msgspec.Struct, frozen=True):
    """The backlog in one direction. A value that could not be measured is None.

    The admin API shows the report, so it is encoded with its field names.

    Attributes:
        accuracy: ``exact``, ``at-least`` while a long log is still being counted, ``at-most`` if a
            full sync must find out what is missing, or ``unknown``.
        objects: The number of undelivered writes, changes and deletions of objects.
        size_bytes: The size of those writes, including objects that have been replaced since.
        age_s: The age of the oldest undelivered change of any kind.
        buckets: The buckets with the oldest undelivered changes.
    """

    accuracy: str = "unknown"
    objects: int | None = None
    size_bytes: int | None = None
    age_s: float | None = None
    buckets: tuple[BucketBacklog, ...] = ()
