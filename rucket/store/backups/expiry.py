"""Deletes old and interrupted cluster backups.

::

    backups/OLD ──> unfinished/OLD ──> its blobs ──> its rows ──> unfinished/OLD is removed

A backup is *retired* by moving its manifest to ``unfinished/``. The manifest stays there until the
backup's files are deleted, so the next run can continue an interrupted expiry.

A listing may silently omit a backup, so a file is deleted only if a retired manifest references it.
A complete or interrupted backup is retired only if the listing shows the configured number of newer
backups.

This is safe even if the listing is incomplete, because a blob that appears in two backups
appears in every backup between them. If an omitted backup is new enough to be kept and shares a
blob with a retired backup, the oldest kept backup references that blob too.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import BackupTargetError, CorruptionError, OperatingError
from rucket.model.names import BlobId
from rucket.ports.index import Table
from rucket.store.backups.blob_pieces import parse_piece_name
from rucket.store.backups.deletion import References, remove_from_target
from rucket.store.backups.manifest import COMPLETE, UNFINISHED, read_backup, write_backup_manifest
from rucket.store.backups.row_chunks import ROWS, read_chunk

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from rucket.ports.backup_target import BackupTarget
    from rucket.store.backups.manifest import ClusterBackup, RowChunk

_REMOVALS_AT_ONCE: Final = 64


@dataclass(slots=True)
class Expiry:
    """The result of deleting expired backups.

    Attributes:
        removed: the names of the backups that were removed.
        damaged: the names of remaining backups that cannot be restored because rows are missing.
        problem: why the expiry is incomplete; empty if it is complete.
    """

    removed: list[str] = field(default_factory=list)
    damaged: list[str] = field(default_factory=list)
    problem: str = ""


def expire_backups(target: BackupTarget, keep: int, known: Collection[str]) -> Expiry:
    """Removes all but the newest `keep` backups. This call blocks.

    Interrupted backups are removed if they are older than all retained backups.

    The caller holds the target's lock. The expiry stops if the target refuses an operation or its
    contents look inconsistent, and the result then describes the problem.

    Args:
        known: backups that are known to exist, including the one that was just confirmed.
    """
    assert keep > 0
    assert known
    expiry = Expiry()
    try:
        _expire(target, keep, known, expiry)
    except OperatingError as error:
        expiry.problem = expiry.problem or str(error)
    except FileNotFoundError as error:
        expiry.problem = f"the backup target lists a file that cannot be read: {error}"
    return expiry


def _expire(target: BackupTarget, keep: int, known: Collection[str], expiry: Expiry) -> None:
    complete, unfinished = _read_manifests(target, known)
    digests = set(target.list_names(ROWS))
    damaged = {each.name for each in complete if _has_missing_rows(target, each, digests)}
    # A backup that cannot be restored does not displace a backup that can.
    usable = [each for each in complete if each.name not in damaged][-keep:]
    if not usable:
        raise BackupTargetError("every backup on the target is incomplete. Run `rucket verify`.")
    retained_names = {each.name for each in (*usable, *complete[-keep:])}
    expiry.damaged = sorted(damaged & retained_names)
    old = [each for each in complete if each.name not in retained_names]
    names = {each.name for each in complete}
    oldest_retained_name = usable[0].name if len(usable) == keep else ""
    interrupted = [each for each in unfinished if each.name not in names]
    abandoned = [each for each in interrupted if each.name < oldest_retained_name]
    deferred = [each for each in interrupted if each.name >= oldest_retained_name]

    retained = References()
    for backup in complete:
        if backup.name in retained_names:
            _retain(retained, backup)
    # An interrupted backup's rows are needed later, to find its blobs.
    retained.files |= _row_files(deferred)
    if old or abandoned:
        _retain_blobs(target, retained, [each for each in complete if each.name in retained_names])
    target.check_lock()  # everything above was read while no other backup could write

    markers = {each.name for each in unfinished}
    for backup in old:
        try:
            _retire(target, backup, retained, has_marker=backup.name in markers)
        except BackupTargetError as error:
            expiry.problem = str(error)
            break
        expiry.removed.append(backup.name)
    remaining = old[len(expiry.removed) :]
    retired = [*old[: len(expiry.removed)], *abandoned]
    if retired:
        for backup in remaining:
            _retain(retained, backup)
        _retain_blobs(target, retained, remaining)
        _remove_data(target, retired, retained)
    finished = sorted({each.name for each in retired} | (markers & retained_names))
    obsolete = References({f"{UNFINISHED}/{name}" for name in finished})
    for name in sorted(obsolete.files):
        remove_from_target(target, name, retained=retained, retired=obsolete)


def _read_manifests(
    target: BackupTarget, known: Collection[str]
) -> tuple[list[ClusterBackup], list[ClusterBackup]]:
    """Returns the manifests of the complete backups and of the unfinished backups, oldest first.

    Raises an error if a manifest is corrupt or missing from the listing, or if the backups belong
    to different stores.
    """
    names = target.list_names(COMPLETE)
    markers = target.list_names(UNFINISHED)
    for name in sorted({*known, *markers} - set(names)):
        if name in known or _exists(target, f"{COMPLETE}/{name}"):
            raise BackupTargetError(
                f"the backup target's file listing may be incomplete: backup {name} is missing "
                "from it. The cleanup will be retried after the next backup."
            )
    try:
        complete = [read_backup(target, name) for name in names]
        unfinished = [read_backup(target, name, UNFINISHED) for name in markers]
    except CorruptionError as error:
        raise BackupTargetError(
            f"{error}. Without this backup manifest, Rucket cannot determine which files are "
            "still needed. Restore or delete the manifest."
        ) from error
    if len({each.store for each in complete}) > 1:
        raise BackupTargetError(
            "the backup target also contains backups of a different Rucket deployment. Use a "
            "separate directory or prefix for each deployment."
        )
    return complete, unfinished


def _has_missing_rows(target: BackupTarget, backup: ClusterBackup, listed: Collection[str]) -> bool:
    return any(
        chunk.digest not in listed and not _exists(target, f"{ROWS}/{chunk.digest}")
        for chunk in backup.chunks
    )


def _exists(target: BackupTarget, name: str) -> bool:
    try:
        target.read(name, 1)
    except FileNotFoundError:
        return False
    return True


def _row_files(backups: Iterable[ClusterBackup]) -> set[str]:
    return {f"{ROWS}/{chunk.digest}" for backup in backups for chunk in backup.chunks}


def _reference_chunks(backups: Iterable[ClusterBackup]) -> dict[RowChunk, str]:
    """Maps each chunk of blob references to the name of a backup that contains the chunk."""
    return {
        chunk: backup.name
        for backup in backups
        for chunk in backup.chunks_of(Table.BLOB_REFERENCES)
    }


def _retain(retained: References, backup: ClusterBackup) -> None:
    retained.files |= {f"{COMPLETE}/{backup.name}", *_row_files([backup])}


def _retain_blobs(
    target: BackupTarget, retained: References, backups: Iterable[ClusterBackup]
) -> None:
    for chunk, name in _reference_chunks(backups).items():
        try:
            rows = read_chunk(target, chunk)
        except CorruptionError as error:
            raise BackupTargetError(
                f"cannot determine which blobs backup {name} needs, because {error}. Cleanup is "
                "suspended until that backup expires."
            ) from error
        for _, key, _, _ in rows:
            retained.blobs.add(BlobId(key))


def _retire(
    target: BackupTarget, backup: ClusterBackup, retained: References, *, has_marker: bool
) -> None:
    """Moves a backup's manifest to ``unfinished/``, which marks the backup for deletion.

    Raises an error if the original manifest still exists afterwards, so that the backup's data is
    not deleted.
    """
    if not has_marker:
        write_backup_manifest(target, backup, UNFINISHED)
    name = f"{COMPLETE}/{backup.name}"
    remove_from_target(target, name, retained=retained, retired=References({name}))
    if _exists(target, name):
        raise BackupTargetError(
            f"the target accepted the deletion of {name}, but the file still exists. Check the "
            "target's retention rules."
        )


def _remove_data(
    target: BackupTarget, backups: Sequence[ClusterBackup], retained: References
) -> None:
    """Removes the blobs and rows that are referenced only by the given retired backups."""
    retired = References(_row_files(backups) - retained.files)
    for chunk in _reference_chunks(backups):
        # Unreadable rows yield no candidates, so their blobs stay.
        with suppress(CorruptionError):
            for _, key, _, _ in read_chunk(target, chunk):
                if BlobId(key) not in retained.blobs:
                    retired.blobs.add(BlobId(key))
    remove = partial(remove_from_target, target, retained=retained, retired=retired)
    if retired.blobs:
        # The listing also finds the pieces of a blob whose upload was interrupted.
        listed = (file.name for file in target.list_blob_files())
        names = (name for name in listed if name in retired and parse_piece_name(name))
        target.for_each(names, remove, _REMOVALS_AT_ONCE)
    target.for_each(sorted(retired.files), remove, _REMOVALS_AT_ONCE)
