"""Verifies the data directory of a stopped server.

::

    lock ── rucket.json ── log ── checkpoints ── index ── position in the log ── blobs

Verification repairs nothing and modifies only the lock file.
"""

from __future__ import annotations

import posixpath
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.datadir.cluster_membership import is_cluster_node
from rucket.datadir.data_directory import SEALING_KEY_SIZE_BYTES, DataDirectory
from rucket.datadir.key_registry import KeyRegistry
from rucket.datadir.member_registry import MemberRegistry
from rucket.devices.node_devices import NodeDevices, open_node_devices
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.jobs.scrubbing.blob_scrubbing import verify_blob
from rucket.model import layout
from rucket.model.errors import (
    CorruptionError,
    DataDirectoryError,
    DeviceUnavailableError,
    FilePermissionError,
    OperatingError,
    UnknownFormatError,
)
from rucket.model.identifiers.slot_ids import slot_ids, slot_of
from rucket.model.names import BlobId
from rucket.recovery.exclusive_access import offline
from rucket.recovery.report import Area, VerifyReport
from rucket.recovery.verify_index import IndexCheck, check_position
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.device_records import IDENTITY_NAME, DeviceUse
from rucket.store.blobs.devices.device_preparation import read_identity, read_registry
from rucket.store.blobs.mirrors.mirror_inspection import check_mirrors
from rucket.store.blobs.packed.segment_inspection import check_all_segments
from rucket.store.checkpoints.files import describe_checkpoint, verify_checkpoint
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.rebuilding import is_replayable_from
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.reader import LogCheck, LogExtent, check_log

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.blobs import Blobs
    from rucket.ports.disk import Disk
    from rucket.recovery.report import Progress
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.checkpoints.files import CheckpointFile

_IDS_PER_LIST: Final = 1000


def no_progress(stage: str, done: int, total: int | None) -> None:
    """Ignores progress reports."""


def verify_data_directory(
    data_dir: Path, sealing_key: bytes | None, progress: Progress = no_progress
) -> VerifyReport:
    """Reads and verifies everything in the data directory.

    Args:
        sealing_key: the configured 32-byte key, or None to use the key file.

    Raises:
        ConfigurationError: the path is not a data directory, or a server is using it.
    """
    with offline(data_dir, "A running server verifies its data in the background"):
        return _verify(data_dir, sealing_key, progress)


def _verify(data_dir: Path, sealing_key: bytes | None, progress: Progress) -> VerifyReport:
    report = VerifyReport(str(data_dir))
    disk = OsDisk()
    directory = DataDirectory(str(data_dir), disk)
    key = check_small_files(directory, sealing_key, report)

    def log_progress(done: int, total: int) -> None:
        progress("log segments", done, total)

    log = check_log(disk, directory.log, log_progress)
    for subject, detail in log.problems:
        report.add(Area.LOG, subject, detail)
    report.figures["log"] = {
        "segments": log.segment_count,
        "records": log.record_count,
        "first_record": log.first_sequence_number,
        "last_record": log.last_sequence_number,
    }
    if log.tail_size_bytes:
        report.notes.append(
            f"the last {log.tail_size_bytes} bytes of the log belong to a batch that was cut "
            "off by a crash. The batch was never acknowledged and will be discarded when the "
            "server next starts"
        )
    checkpoints = check_checkpoints(disk, directory.checkpoints, report, progress)
    is_rebuildable = can_be_rebuilt(log, checkpoints)
    index = IndexCheck(key, report, progress)
    has_index = _check_index(directory, index, log, report)
    check_devices(directory, index, report, progress, has_index=has_index)
    is_member = is_cluster_node(directory, disk)
    _describe_repairs(report, is_rebuildable=is_rebuildable, is_member=is_member)
    if not is_member:
        _report_fragments(index, report)
    return report


def check_devices(
    directory: DataDirectory,
    index: IndexCheck,
    report: VerifyReport,
    progress: Progress,
    *,
    has_index: bool,
) -> None:
    """Checks the node's devices and master keys against the rows that `index` has read."""
    devices = _open_devices(directory, directory.disk, report)
    if devices is not None and has_index:
        for device in devices.by_number.values():
            check_segments(device, index, report, progress)
        check_blobs(devices.blobs, index, report, progress)
    _check_master_keys(KeyRegistry(directory.disk, directory.key_registry), index, report)
    if devices is not None:
        for quarantine in devices.quarantine_directories.values():
            _report_quarantine(Path(quarantine), report)


def _open_devices(directory: DataDirectory, disk: Disk, report: VerifyReport) -> NodeDevices | None:
    """Checks and opens the registered devices. Returns None if the registry is unreadable."""
    try:
        all_known = read_registry(disk, directory.devices)
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.DIRECTORY, "devices.json", str(error))
        return None
    for known in all_known:
        if known.is_forgotten:
            report.notes.append(
                f"device {known.number} ({known.path}) was declared lost with `rucket admin "
                "device forget`: data that was stored only on that device is lost"
            )
        if known.use is DeviceUse.REMOVED:
            continue
        if known.was_replaced:
            report.notes.append(
                f"the disk of device {known.number} ({known.path}) was replaced: blobs that are "
                "missing from that device count as lost with the previous disk, and are not listed"
            )
        path = f"{known.path}/{IDENTITY_NAME}"
        try:
            identity = read_identity(disk, path)
        except (FileNotFoundError, OperatingError) as error:
            if known.device_id:  # a restored device has no ID until the first start
                report.add(Area.DIRECTORY, f"device {known.number}", f"the device is lost: {error}")
            continue
        if (identity.number, identity.device_id) != (known.number, known.device_id):
            report.add(
                Area.DIRECTORY, f"device {known.number}", f"the wrong disk is mounted at {path}"
            )
    return open_node_devices(directory, opens_fragments=True)


def check_small_files(
    directory: DataDirectory, sealing_key: bytes | None, report: VerifyReport
) -> bytes:
    """Checks the identity, node registry and sealing key. Returns the key, or zeros if it is
    lost.
    """
    try:
        directory.read_identity()
    except FileNotFoundError:
        report.add(Area.DIRECTORY, "rucket.json", "the file is missing")
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.DIRECTORY, "rucket.json", str(error))
    try:
        MemberRegistry(OsDisk(), directory.members).read()
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.DIRECTORY, "state/members.json", str(error))
    if sealing_key is not None:
        return sealing_key
    try:
        return directory.read_sealing_key()
    except FileNotFoundError:
        report.add(Area.DIRECTORY, "keys/sealing.key", "the file is missing")
    except CorruptionError as error:
        report.add(Area.DIRECTORY, "keys/sealing.key", error.detail)
    return bytes(SEALING_KEY_SIZE_BYTES)


def _check_index(
    directory: DataDirectory, check: IndexCheck, log: LogCheck, report: VerifyReport
) -> bool:
    """Checks the index. Returns whether it could be opened, so that blobs can be compared with
    it.
    """
    report.figures["index"] = {}
    try:
        index = SqliteIndexReader(directory.index, is_read_only=True)
    except DataDirectoryError:
        report.add(Area.INDEX, "the index", f"{directory.index} is missing, so no blob was checked")
        return False
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.INDEX, "the index", str(error))
        return False
    try:
        check.read(index)
        check_position(index, log, report)
    except CorruptionError as error:
        report.add(Area.INDEX, error.subject, error.detail)
        check.is_intact = False
    finally:
        index.close()
    return True


def _check_master_keys(registry: KeyRegistry, index: IndexCheck, report: VerifyReport) -> None:
    """Checks that the key registry lists every master key that objects use.

    The check compares only key IDs, so it does not need the keys themselves.
    """
    try:
        listed = {key.id for key in registry.read()}
    except (CorruptionError, UnknownFormatError) as error:
        report.add(Area.DIRECTORY, "keys/encryption.json", str(error))
        return
    if not listed and not index.key_ids:
        return
    report.figures["encryption"] = {
        f"under_{key_id}": index.key_ids[key_id] for key_id in sorted(listed | set(index.key_ids))
    }
    for key_id in sorted(set(index.key_ids) - listed):
        detail = f"objects are encrypted under master key {key_id}, which the file does not list"
        report.add(Area.DIRECTORY, "keys/encryption.json", detail)


def _report_quarantine(directory: Path, report: VerifyReport) -> None:
    if file_status.is_dir(directory) and (
        count := len(list_directory_or_empty(OsDisk(), str(directory), layout.BLOB_FILES))
    ):
        report.notes.append(
            f"{count} damaged blobs are quarantined in {directory}, each with a report file"
        )


_REPAIRS: Final = {
    Area.LOG: (
        "Log: acknowledged records cannot be read. If the index is intact, run `rucket repair "
        "accept-index` to start a new log without losing anything in the index. Otherwise, run "
        "`rucket repair log` to see which records can be kept. A backup may contain more records."
    ),
    Area.CHECKPOINTS: (
        "Checkpoints: start the server. It creates new checkpoints and sets damaged checkpoints "
        "aside."
    ),
    Area.BLOBS: (
        "Blobs: this node has no other replica. Upload the objects again, or restore their files "
        "from a backup. `rucket inspect blob` shows which blocks are intact."
    ),
    Area.SEGMENTS: (
        "Segments: the server rebuilds the maps of moved blobs soon after it starts. Those "
        "blobs cannot be read until then. Damaged blobs are listed separately."
    ),
    Area.DIRECTORY: (
        "Directory: restore the file from a backup. If the sealing key is lost, you must re-create "
        "the access keys that were created through the admin API. You can delete "
        "keys/encryption.json: the server then skips the master key check at its next start and "
        "registers the configured key."
    ),
}

CLUSTER_REPAIRS: Final = _REPAIRS | {
    Area.LOG: (
        "Log: start the node. It replaces a damaged log with data from the other nodes. Run "
        "`rucket repair log` only if the logs of a majority of the nodes are damaged."
    ),
    Area.BLOBS: (
        "Blobs: start the node. The cluster repairs missing blobs from the other nodes, and "
        "replaces damaged blobs when the scrubber finds them. `rucket cluster lost-objects` lists "
        "the objects that cannot be repaired."
    ),
}


def _report_fragments(index: IndexCheck, report: VerifyReport) -> None:
    """Reports the erasure-coded blobs that a single server cannot read."""
    count = sum(coding_of(blob_id) is not None for blob_id in index.references)
    if count:
        report.add(Area.BLOBS, f"{count} erasure-coded blobs", "a single server cannot read them")
        report.repairs.append(
            "Erasure-coded blobs: run `rucket cluster keep-blobs` on the other surviving nodes, "
            "and then start all nodes as a cluster."
        )


def _describe_repairs(report: VerifyReport, *, is_rebuildable: bool, is_member: bool) -> None:
    areas = {problem.area for problem in report.problems}
    if Area.INDEX in areas and is_member and not is_rebuildable:
        report.repairs.append(
            "Index: the log and checkpoints are not sufficient to rebuild the index. Replace the "
            "node, so that the other nodes backfill it. Keep the old data directory until then."
        )
    elif Area.INDEX in areas:
        report.repairs.append(
            f"Index: run `rucket rebuild-index -d {report.data_dir}` to rebuild the index "
            "without data loss."
            if is_rebuildable
            else (
                "Index: the log and checkpoints are not sufficient to rebuild the index. "
                "Restore the data directory from a backup."
            )
        )
    repairs = CLUSTER_REPAIRS if is_member else _REPAIRS
    report.repairs += [repair for area, repair in repairs.items() if area in areas]


def check_checkpoints(
    disk: Disk, directory: str, report: VerifyReport, progress: Progress
) -> list[CheckpointFile]:
    """Verifies every checkpoint and returns the intact checkpoints, oldest first."""
    names = list_directory_or_empty(disk, directory, layout.CHECKPOINTS)
    intact: list[CheckpointFile] = []
    for done, name in enumerate(names, start=1):
        path = posixpath.join(directory, name)
        try:
            checkpoint = describe_checkpoint(disk, path)
            verify_checkpoint(disk, path)
        except CorruptionError as error:
            report.add(Area.CHECKPOINTS, name, error.detail)
        except UnknownFormatError as error:
            report.add(Area.CHECKPOINTS, name, str(error))
        else:
            intact.append(checkpoint)
        progress("checkpoints", done, len(names))
    report.figures["checkpoints"] = {
        "checkpoints": len(names),
        "newest_record": intact[-1].position if intact else 0,
    }
    return intact


def can_be_rebuilt(log: LogCheck, checkpoints: list[CheckpointFile]) -> bool:
    """Whether the log and the checkpoints are sufficient to rebuild the index."""
    if log.problems:
        return False
    extent = LogExtent(log.first_sequence_number, log.last_sequence_number)
    return log.is_complete or any(
        is_replayable_from(checkpoint, extent) for checkpoint in checkpoints
    )


def check_segments(
    device: DeviceBlobs, index: IndexCheck, report: VerifyReport, progress: Progress
) -> None:
    """Checks the structure of all segments and mirrors. `check_blobs` verifies the data."""
    check = check_all_segments(device.packed, lambda done, total: progress("segments", done, total))
    check_mirrors(device.mirrors, check)
    for subject, detail in check.problems:
        report.add(Area.SEGMENTS, subject, detail)
    for segment_id, blob_ids in sorted(check.lost.items()):
        referenced = sum(
            blob_id in index.references or blob_id in index.reference_rows for blob_id in blob_ids
        )
        if referenced:
            subject = f"map of segment {segment_id.hex()}"
            report.add(
                Area.SEGMENTS,
                subject,
                f"the segment's relocation map is missing the entries for {referenced} blobs that "
                "are still in use",
            )
    if check.unreadable_count:
        report.notes.append(
            f"{check.unreadable_count} segment records cannot be read, possibly because of a "
            "crash. Any affected objects are reported separately"
        )
    totals = report.figures.setdefault("segments", {})  # totals from previous devices
    for name, figure in (
        ("segments", check.segment_count),
        ("live_bytes", check.live_bytes),
        ("dead_bytes", check.dead_bytes),
    ):
        totals[name] = totals.get(name, 0) + figure


def check_blobs(blobs: Blobs, index: IndexCheck, report: VerifyReport, progress: Progress) -> None:
    """Reads and verifies every referenced blob in full."""
    referenced = sorted(index.references.keys() | index.reference_rows.keys())
    size_bytes = 0
    for done, blob_id in enumerate(referenced, start=1):
        for file_id in slot_ids(BlobId(blob_id)):
            size_bytes += _check_blob(blobs, file_id, index, report)
        progress("blobs", done, len(referenced))
    orphans = garbage = 0
    for blob_id in _stored_ids(blobs, report):
        if blob_id in index.garbage:
            garbage += 1
        elif blob_id not in index.references and blob_id not in index.reference_rows:
            orphans += 1
    figures = {
        "blobs": len(referenced),
        "bytes": size_bytes,
        "garbage": garbage,
        "orphans": orphans,
    }
    report.figures["blobs"] = figures
    if index.has_only_share:
        report.notes.append(
            f"the cluster has {index.cluster_node_count} nodes, and this node stores only its "
            "share of the blobs: blobs on other nodes were not checked"
        )
    if orphans and index.is_intact:
        report.notes.append(
            f"{orphans} blobs belong to no object and will be removed by the server"
        )


def _check_blob(blobs: Blobs, blob_id: BlobId, index: IndexCheck, report: VerifyReport) -> int:
    """Verifies a blob and returns its size, or 0 if it is missing or corrupt."""
    subject = f"blob {blob_id.hex()}"
    try:
        with closing(blobs.open(blob_id)) as reader:
            verify_blob(reader, 0, reader.size_bytes)
            size_bytes = reader.size_bytes
    except FileNotFoundError:
        if not index.has_only_share and slot_of(blob_id) is None:  # otherwise a peer may store it
            report.add(Area.BLOBS, subject, "the blob is missing")
        return 0
    except DeviceUnavailableError:
        return 0  # the lost device has already been reported
    except FilePermissionError:
        raise
    except OperatingError as error:
        report.add(Area.BLOBS, subject, str(error))
        return 0
    needed = index.needed_size_bytes.get(blob_id, 0)
    if size_bytes < needed and coding_of(blob_id) is None:
        report.add(
            Area.BLOBS,
            subject,
            f"the blob has {size_bytes} bytes, but an object's metadata requires at least "
            f"{needed} bytes",
        )
    return size_bytes


def _stored_ids(blobs: Blobs, report: VerifyReport) -> Iterator[BlobId]:
    after: BlobId | None = None
    try:
        while found := blobs.list_ids(after, _IDS_PER_LIST):
            yield from (blob_id for blob_id, _ in found)
            after = found[-1][0]
    except FileNotFoundError as error:
        report.notes.append(
            f"a blob directory is missing and will be re-created by the server: {error}"
        )
