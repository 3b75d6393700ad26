"""Recovers a machine that has lost the majority of its metadata for good.

The newest copy of the metadata becomes a single server, and every other node keeps only its blobs.
The next start forms a cluster from that server, as a conversion does. Each step can be repeated::

    1. an old disk takes its place again, if it has the newest metadata or its place is vacant
    2. the other nodes archive their metadata
    3. the chosen node leaves its cluster
    4. empty disks replace the missing disks. The next start also does this.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.surviving_blobs import count_lost_blobs
from rucket.datadir.access import is_in_use
from rucket.datadir.cluster_membership import ARCHIVE_PREFIX, is_cluster_node
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_disks import find_store, format_paths
from rucket.datadir.machine_records import DiskRecord, KnownDisk, write_record
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import ConfigurationError, DataDirectoryError, OperatingError
from rucket.recovery.leave_cluster import keep_only_blobs, leave_cluster, restore_archive
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.reader import log_extent
from rucket.store.wal.segment_files import segment_names

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.datadir.machine_disks import DiskState


@dataclass(frozen=True, slots=True)
class MetadataCopy:
    """A copy of the metadata on one of the disks.

    Attributes:
        directory: the data directory, or an archive in it.
        failure: why the copy cannot be used.
        is_standalone: whether an earlier recovery has already chosen this copy.
        has_diverged: whether the store has moved on since a recovery that lacked this copy.
    """

    disk: Path
    data_dir: Path
    directory: Path
    command_count: int = 0
    committed_count: int = 0
    last_term: int = 0
    failure: str = ""
    is_standalone: bool = False
    has_diverged: bool = False

    @property
    def is_archive(self) -> bool:
        """Whether an earlier recovery has set this copy aside."""
        return self.directory != self.data_dir


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """What a recovery would do.

    Attributes:
        disks: the disks after the old disks in `reinstated` have taken their places again.
        has_majority: whether the machine may be able to start without a recovery.
        lost_count: how many of the `blob_count` blobs have too few fragments on the disks.
    """

    disks: DiskSet
    copies: tuple[MetadataCopy, ...]
    chosen: MetadataCopy
    reinstated: dict[Path, int]
    has_majority: bool
    blob_count: int
    lost_count: int

    @property
    def vacant(self) -> list[str]:
        """The paths of the missing disks for which there is no empty disk."""
        disks = self.disks
        taken = {*disks.working, *disks.replacements.values()}
        return [it.path for number, it in enumerate(disks.store.disks) if number not in taken]


def plan_recovery(
    states: Mapping[Path, DiskState], *, assumes_separate_disks: bool
) -> RecoveryPlan:
    """Chooses the metadata to continue with, and counts the blobs that are lost.

    Raises:
        ConfigurationError: the server is running.
        DataDirectoryError: the disks have no usable copy of the metadata.
    """
    store = find_store(states)
    if store is None:
        raise DataDirectoryError(
            f"{format_paths(states)} hold no store with parity. Mount the surviving disks, and "
            "list the directories as for the server"
        )
    disks = DiskSet(store, assumes_separate_disks=assumes_separate_disks, is_recovering=True)
    disks.update(states)
    is_rebuilt = all(store.disks[number].is_complete for number in disks.working)
    has_majority, holders = disks.allows_quorum and is_rebuilt, _metadata_disks(disks)
    copies = tuple(each for path, record in holders.items() for each in _copies(path, record))
    settled = _settled_recoveries(copies, disks)
    copies = _mark_diverged(copies, disks, len(settled))
    chosen = _choose(copies, disks)
    superseding = [chosen.command_count] * (len(store.recoveries) - len(settled) + 1)
    store = replace(store, recoveries=(*settled, *superseding))
    reinstated: dict[Path, int] = {}
    ordered = sorted(holders, key=lambda it: (it != chosen.disk, -holders[it].generation))
    for path in (each for each in ordered if each in disks.old):
        record, number = holders[path], holders[path].number
        is_vacant = number not in {*disks.working, *disks.replacements.values()}
        if number not in reinstated.values() and (path == chosen.disk or is_vacant):
            own = record.store.disks[number]
            generation = store.disks[number].generation + 1
            known = KnownDisk(generation, str(path), own.location, False, own.first_generation)  # noqa: FBT003
            store, reinstated[path] = store.with_disk(number, known), number
    changed = {it: replace(states[it], record=DiskRecord(n, store)) for it, n in reinstated.items()}
    disks = DiskSet(store, assumes_separate_disks=assumes_separate_disks, is_recovering=True)
    disks.update({**states, **changed})
    counts = count_lost_blobs(DataDirectory(str(chosen.directory), OsDisk()), disks)
    return RecoveryPlan(disks, copies, chosen, reinstated, has_majority, *counts)


def recover(plan: RecoveryPlan) -> None:
    """Carries out a plan. After a crash, a new plan completes the recovery.

    Raises:
        OperatingError, OSError: a disk is missing or cannot be written.
    """
    disks, chosen, store = plan.disks, plan.chosen, plan.disks.store
    if plan.vacant:
        raise DataDirectoryError(
            f"the recovery needs an empty disk in place of {format_paths(plan.vacant)}. Nothing "
            "was changed. Mount the disks, and repeat this command"
        )
    for path, number in plan.reinstated.items():
        write_record(path, DiskRecord(number, store))
    disks.save_records()
    for directory in _node_directories(disks):
        if directory.root != str(chosen.data_dir):
            _set_metadata_aside(directory)
    if chosen.is_archive:
        restore_archive(chosen.data_dir, chosen.directory)
    if not chosen.is_standalone:
        leave_cluster(chosen.data_dir, is_confirmed=True)
    disks.adopt(disks.replacements)
    disks.save_records()
    if not disks.has_all_disks:
        failures = "; ".join(f"{path}: {reason}" for path, reason in disks.problems.items())
        raise DataDirectoryError(f"cannot use every disk ({failures}). Repeat this command")


def is_recovered(disks: DiskSet) -> bool:
    """Returns whether the only metadata is that of a single server, so that no majority exists."""
    try:
        directories = list(_node_directories(disks))
        if any(is_cluster_node(each, each.disk) for each in directories):
            return False
        return any(map(_command_count, directories))
    except OperatingError, OSError:
        return False


def _node_directories(disks: DiskSet) -> Iterator[DataDirectory]:
    for number, *_ in disks.store.layout.nodes.values():
        if number in disks.working:
            yield DataDirectory(str(disks.store.data_dir(number, disks.working[number])), OsDisk())


def _set_metadata_aside(directory: DataDirectory) -> None:
    if segment_names(directory.disk, directory.raft_log) or _command_count(directory):
        keep_only_blobs(Path(directory.root), is_confirmed=True, accepts_standalone=True)


def _command_count(directory: DataDirectory) -> int:
    extent = log_extent(directory.disk, directory.log)
    return 0 if extent is None else extent.last_sequence_number


def _metadata_disks(disks: DiskSet) -> dict[Path, DiskRecord]:
    """Returns the writable disks that hold the metadata of a node, including old disks."""
    records = {path: DiskRecord(number, disks.store) for number, path in disks.working.items()}
    records |= {path: each for path, each in disks.old.items() if not disks.states[path].failure}
    firsts = {numbers[0] for numbers in disks.store.layout.nodes.values()}
    return {path: each for path, each in records.items() if each.number in firsts}


def _copies(path: Path, record: DiskRecord) -> Iterator[MetadataCopy]:
    data_dir = record.store.data_dir(record.number, path)
    if is_in_use(data_dir):
        raise ConfigurationError(f"a server is running on {path}. Stop it before the recovery")
    names = list_directory_or_empty(OsDisk(), str(data_dir), layout.DATA_DIRECTORY)
    archives = [data_dir / name for name in names if name.startswith(ARCHIVE_PREFIX)]
    for each in (data_dir, *archives):
        copy, directory = MetadataCopy(path, data_dir, each), DataDirectory(str(each), OsDisk())
        try:
            if is_cluster_node(directory, directory.disk):
                found = leave_cluster(each, is_confirmed=False)
                count = found.command_count
                copy = replace(copy, last_term=found.last_term)
                yield replace(copy, command_count=count, committed_count=count - found.added_count)
            elif os.path.lexists(directory.index) and (count := _command_count(directory)):
                yield replace(copy, command_count=count, committed_count=count, is_standalone=True)
        except (ConfigurationError, OperatingError, OSError) as error:
            yield replace(copy, failure=str(error))


def _settled_recoveries(copies: tuple[MetadataCopy, ...], disks: DiskSet) -> tuple[int, ...]:
    """Returns the recoveries after which the store has accepted commands.

    A new recovery supersedes the remaining ones and gives them its own count, so a run of equal
    counts stands for one recovery that was repeated.
    """
    store, counts = disks.store, disks.store.recoveries
    earlier = {path for path, record in disks.old.items() if record.has_missed_recovery(store)}
    live = (it for it in copies if not (it.disk in earlier or it.is_archive or it.is_standalone))
    if counts and all(each.command_count <= counts[-1] for each in live):
        while counts and counts[-1] == store.recoveries[-1]:
            counts = counts[:-1]
    return counts


def _mark_diverged(
    copies: tuple[MetadataCopy, ...], disks: DiskSet, settled_count: int
) -> tuple[MetadataCopy, ...]:
    """Marks the copies whose commands cannot be compared with those of the store any more."""
    earlier = {path for path, it in disks.old.items() if len(it.store.recoveries) < settled_count}
    if not any(each.command_count for each in copies if each.disk not in earlier):
        return copies  # These copies are all that is left.
    return tuple(replace(each, has_diverged=each.disk in earlier) for each in copies)


def _choose(copies: tuple[MetadataCopy, ...], disks: DiskSet) -> MetadataCopy:
    """Returns a copy with every committed command and, as in Raft, the newest other entries."""
    usable = [each for each in copies if each.command_count and not each.has_diverged]
    if not usable:
        failures = "".join(f" {each.directory}: {each.failure}." for each in copies if each.failure)
        raise DataDirectoryError(
            f"none of the writable disks has a copy of the metadata.{failures} Bring back one of "
            "the other disks, or restore a backup"
        )
    committed_count = max(each.committed_count for each in usable)
    return max(
        (each for each in usable if each.command_count >= committed_count),
        key=lambda it: (
            not it.is_archive,
            it.is_standalone,
            it.last_term,
            it.command_count,
            it.disk not in disks.old,
        ),
    )
