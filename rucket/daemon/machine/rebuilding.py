"""Leads each replacement of a disk to its end, based on what the nodes report.

::

    an empty disk appears
      │  a majority of the voters responds, after the disk was first seen
      v
    the disk is adopted, and its node reads from the old disk, if that is attached
      │  the node has copied the old disk, and every node has all of its blobs
      v
    the node is restarted without the old disk
      │  every node still has all of its blobs
      v
    the store is complete, and the old disk may be erased

A report counts only if it was made after the last change of the disks.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.observe.log import get_logger

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from rucket.daemon.machine.disk_set import DiskSet
    from rucket.datadir.machine_disks import DiskState
    from rucket.datadir.machine_records import DiskRecord
    from rucket.ports.machine import NodeProgress

SETTLING_S: Final = 2.0
"""The time in which the node of a lost disk is stopped, so that it no longer counts as a voter.

It also lets an operator finish preparing the directory.
"""

_log = get_logger(__name__)


class Rebuilding:
    """Decides when a disk is adopted, and for how long an old disk is read.

    Attributes:
        device_changes: how often the devices of a converted server have become empty or have been
            replaced. The first node notices such a change only when it starts.
    """

    def __init__(self, disks: DiskSet) -> None:
        self._disks = disks
        self._first_seen: dict[tuple[Path, int], tuple[float, DiskState]] = {}
        self._copied: set[Path] = set()
        self._arrangement: object = None
        self._changed_s = 0.0
        self._may_be_draining = disks.store.is_converted
        self.device_changes = 0

    @property
    def sources(self) -> dict[Path, DiskRecord]:
        """The old disks from which the nodes should read."""
        disks, store = self._disks, self._disks.store
        return {
            path: record
            for path, record in disks.old.items()
            if path not in self._copied
            and (
                store.is_converting
                or not store.disks[record.number].is_complete
                or record.number not in disks.working
            )
        }

    @property
    def needs_progress(self) -> bool:
        """Whether a report of the nodes could lead to the next step."""
        disks = self._disks
        is_unfinished = self._may_be_draining or not disks.is_complete
        return bool(disks.replacements) or (disks.has_all_disks and is_unfinished)

    def advance(self, now_s: float, progress: Mapping[str, NodeProgress]) -> None:
        """Takes the next steps, and records them on the disks.

        Args:
            progress: the report of each node that is running with its current plan.
        """
        disks = self._disks
        if not disks.has_all_disks:
            self._copied.clear()
        self._copied &= disks.old.keys()
        self._note_changes(now_s)
        reports = [each for each in progress.values() if each.confirmed_s > self._changed_s]
        are_complete = (
            disks.has_all_disks
            and len(reports) == len(disks.store.layout.nodes)
            and all(each.is_complete for each in reports)
        )
        if are_complete and not disks.is_complete:
            self._finish(reports)
            disks.update(disks.states)
        elif are_complete and self._may_be_draining:
            self._may_be_draining = any(each.is_draining for each in reports)
            if not self._may_be_draining and any(each.has_drained for each in reports):
                self.device_changes += 1
        confirmed_s = max((each.confirmed_s for each in reports), default=0.0)
        self._adopt(now_s, confirmed_s, are_complete=are_complete)
        self._note_changes(now_s)
        disks.save_records()

    def _note_changes(self, now_s: float) -> None:
        arrangement = dict(self._disks.working), self._disks.store, self.sources.keys() | set()
        if arrangement != self._arrangement:
            self._arrangement, self._changed_s = arrangement, now_s

    def _adopt(self, now_s: float, confirmed_s: float, *, are_complete: bool) -> None:
        disks = self._disks
        self._first_seen = {
            each: self._first_seen.get(each, (now_s, disks.states[each[0]]))
            for each in disks.replacements.items()
        }
        ready = [
            path
            for (path, number), (seen_s, state) in self._first_seen.items()
            # A slow disk keeps its previous state, which is no second observation.
            if disks.states[path] is not state
            and confirmed_s >= max(seen_s, self._changed_s) + SETTLING_S
            and (
                are_complete
                or number not in disks.working
                or not disks.store.disks[number].is_complete
            )
        ]
        if ready:
            self._copied.clear()
            disks.adopt(ready)
            self.device_changes += self._may_be_draining

    def _finish(self, reports: list[NodeProgress]) -> None:
        store = self._disks.store
        if store.is_converting:
            if any(each.has_encoded for each in reports):
                self._disks.store = replace(store, is_converting=False)
                _log.warning("the conversion is complete")
        elif self.sources:
            if all(each.has_copied for each in reports):
                self._copied |= self.sources.keys()
        else:
            complete = tuple(replace(each, is_complete=True) for each in store.disks)
            self._disks.store = replace(store, disks=complete)
            self._copied.clear()
            _log.warning("the store is complete again")
