"""Guarantees 1 and 2: a read returns the newest change that its region has to know."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence
    from rucket_platform.histories.regions.checks.key_model import KeyModel


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks every read of an object."""
    for key in evidence.keys.values():
        for read in (*key.reads, *key.misses):
            if any(change.value == read.found for change in key.current(read)):
                yield from _check_data(evidence, key, read)
                continue
            is_settled = evidence.order.quiet_since_s(read) is not None
            rule = Rule.OUTDATED_OBJECT if is_settled else Rule.STALE_READ
            sources = [it for it in key.writes_of(read.found) if it.started_s <= read.ended_s][-1:]
            successors = [key.successor(source, read) for source in sources]
            yield rule.broken_by(*sources, *filter(None, successors), read)


def _check_data(evidence: Evidence, key: KeyModel, read: Call) -> Iterator[Breach]:
    if not read.found:
        return
    (write,) = key.writes_of(read.found)
    if write.kind is Kind.WRITE and read.body != write.value:
        yield Rule.WRONG_DATA.broken_by(write, read)
    elif write.kind is Kind.COPY and not _may_have_data(evidence, write, read.body, set()):
        source = evidence.source_of(write)
        newest = source.current(write, asks_peers=True)
        yield Rule.NEWEST_IGNORED.broken_by(*source.writes_of(read.body), *newest, write, read)


def _may_have_data(evidence: Evidence, write: Call, body: str, visited: set[Call]) -> bool:
    """Whether a write may have some data. A copy has the data of the newest version."""
    if write.kind is not Kind.COPY:
        return write.value == body
    visited.add(write)
    newest = evidence.source_of(write).current(write, asks_peers=True)
    return any(_may_have_data(evidence, it, body, visited) for it in newest if it not in visited)
