"""Checks that object versions keep their content and appear in the order they were written.

The checks assume a versioned bucket in which deletes only add delete markers.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence


@dataclass(frozen=True, slots=True)
class VersionWrite:
    """An acknowledged write and the version that it created."""

    key: str
    version_id: str
    write_id: str
    started_s: float
    ended_s: float


@dataclass(frozen=True, slots=True)
class VersionRead:
    """A read of an object version.

    Attributes:
        write_id: The write whose body was returned, or None if the version did not exist.
        was_requested_by_id: True if the version was requested by ID, or False if it was returned as
            the current version.
    """

    client: str
    key: str
    version_id: str
    write_id: str | None
    started_s: float
    ended_s: float
    was_requested_by_id: bool


@dataclass(slots=True)
class Versions:
    """The writes and reads recorded during a run, and the final version listing.

    Attributes:
        listed: Each key's version IDs in the final listing, newest first, excluding delete markers.
    """

    writes: list[VersionWrite] = field(default_factory=list)
    reads: list[VersionRead] = field(default_factory=list)
    listed: dict[str, list[str]] = field(default_factory=dict)


def version_problems(versions: Versions) -> list[str]:
    """Return a line for each violation."""
    problems = [
        *(
            f"the write {write.write_id} of {write.key} was given no version id"
            for write in versions.writes
            if not write.version_id
        ),
        *_content_mismatches(versions),
    ]
    for key in sorted({write.key for write in versions.writes} | set(versions.listed)):
        listed = versions.listed.get(key, [])
        position = {version_id: number for number, version_id in enumerate(listed)}
        if len(position) < len(listed):
            problems.append(f"the listing contains a duplicate version of {key}")
        writes = [write for write in versions.writes if write.key == key and write.version_id]
        problems += [
            f"version {write.version_id} of {key} ({write.write_id}) was acknowledged, "
            "but isn't listed"
            for write in writes
            if write.version_id not in position
        ]
        known = sorted(
            (write for write in writes if write.version_id in position),
            key=lambda write: position[write.version_id],
        )
        problems += _out_of_order(known)
        reads = [
            (read, position[read.version_id])
            for read in versions.reads
            if read.key == key and not read.was_requested_by_id and read.version_id in position
        ]
        problems += _regressions(reads)
    return problems


def _content_mismatches(versions: Versions) -> Iterator[str]:
    """Report versions that were missing or whose content differed from what was written."""
    written = {(write.key, write.version_id): write.write_id for write in versions.writes}
    for read in versions.reads:
        # For an unacknowledged write, the first read defines the expected content.
        expected = written.setdefault((read.key, read.version_id), read.write_id or "")
        if read.write_id is None:
            yield (
                f"{read.client} could not find version {read.version_id} of {read.key} ({expected})"
            )
        elif read.write_id != expected:
            yield (
                f"{read.client} read version {read.version_id} of {read.key}, but got the data "
                f"of write {read.write_id} instead of write {expected}"
            )


def _out_of_order(writes: Sequence[VersionWrite]) -> Iterator[str]:
    """Report versions that are listed in the wrong order.

    If write A ended before write B started, A's version must not be listed as newer than B's.
    """
    newer: VersionWrite | None = None
    for write in writes:
        if newer is not None and newer.ended_s < write.started_s:
            yield (
                f"the versions of {write.key} are out of order: write {newer.write_id} is listed "
                f"as newer than write {write.write_id}, which began "
                f"{write.started_s - newer.ended_s:.3f} s after the former write ended"
            )
        if newer is None or write.ended_s < newer.ended_s:
            newer = write


def _regressions(reads: Sequence[tuple[VersionRead, int]]) -> Iterator[str]:
    """Report reads that returned an old version after a newer version had already been read."""
    by_end = sorted(reads, key=lambda item: item[0].ended_s)
    newest: float = math.inf
    ended = 0
    for read, position in sorted(reads, key=lambda item: item[0].started_s):
        while ended < len(by_end) and by_end[ended][0].ended_s < read.started_s:
            newest = min(newest, by_end[ended][1])
            ended += 1
        if position > newest:
            yield (
                f"{read.client} read version {read.version_id} of {read.key} at "
                f"{read.started_s:.3f} s, which is {position - newest:.0f} versions older than a "
                "version read earlier"
            )
