"""Implements the `Devices` port with the device registry, the state flags and the index."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket.devices.node_devices import DeviceWatch, has_spread_replicas, open_node_devices
from rucket.devices.recovery import DeviceRecovery
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError
from rucket.model.identifiers.version_ids import NULL_VERSION_ID, version_id_of
from rucket.model.names import BlobId
from rucket.model.records import Conflict, ObjectMetadata
from rucket.ports.devices import Devices, DeviceView, LostObject, LostObjectPage
from rucket.ports.index import Table
from rucket.state.inspection.blob_users import IN_CONFLICT, REFERENCING_TABLES, UNIDENTIFIED
from rucket.state.inspection.recount import all_rows
from rucket.state.inspection.row_contents import extents_of, read_full_row
from rucket.state.rows import BUCKET
from rucket.store.blobs.device_records import DeviceUse
from rucket.store.blobs.devices.device_preparation import read_registry, record_forgotten
from rucket.store.blobs.devices.forgotten_blobs import ForgottenBlobs
from rucket.store.index.sqlite_index import FreshIndexReader, SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.index import IndexReader
    from rucket.state.inspection.row_contents import DecodedRow

_TABLES: Final = (*REFERENCING_TABLES, Table.BLOB_REFERENCES)
_ROWS_PER_SCAN: Final = 2000


class DeviceAdministration(Devices):
    """Administers the devices registered in a data directory.

    Args:
        rows_per_scan: the number of index rows scanned for each page of lost objects.
        index: a thread-safe reader of all tables. By default, it reads the directory's index.
    """

    def __init__(
        self,
        directory: DataDirectory,
        rows_per_scan: int = _ROWS_PER_SCAN,
        index: IndexReader | None = None,
    ) -> None:
        self._index = index or FreshIndexReader(lambda: SqliteIndexReader(directory.index))
        self._directory = directory
        self._rows_per_scan = rows_per_scan
        self._watch = DeviceWatch(directory.root)
        self._recovery = DeviceRecovery(directory)

    @override
    def paths(self) -> Mapping[int, str]:
        registry = read_registry(OsDisk(), self._directory.devices)
        return {each.number: each.path for each in registry if each.use is not DeviceUse.REMOVED}

    @override
    def check(self, number: int) -> DeviceView:
        self._recovery.detect_loss(number)
        return self._watch.check(number)

    @override
    def lost_objects(self, number: int, after: str) -> LostObjectPage:
        """Returns a page of the objects that would be lost if a device failed permanently.

        Scans the tables in sequence. Includes blobs that were moved to the device from other
        devices. Rows can move between pages, so the marker carries the number of references found.
        If the reference counts add up to more, the last page reports unidentified objects.
        """
        cursor, _, carried = after.partition("/")
        balance = int(carried or 0)
        table_index, _, digits = cursor.partition(":")
        tables, position = _TABLES[int(table_index or 0) :], bytes.fromhex(digits)
        if not tables:
            raise ValueError(after)
        devices = open_node_devices(self._directory)
        registry = read_registry(OsDisk(), self._directory.devices)
        drained = [each.number for each in registry if each.was_drained]
        had_replicas = has_spread_replicas(devices.by_number.values())
        lost = ForgottenBlobs(number, drained, had_replicas=had_replicas)

        def is_lost(blob_id: BlobId) -> bool:
            return lost.may_have_stored(blob_id) and not devices.blobs.is_on_other_device(
                blob_id, number
            )

        with self._index.snapshot() as snapshot:
            rows = snapshot.scan(tables[0], position, None, self._rows_per_scan)
            buckets = (BUCKET.decode(value) for _, value in all_rows(snapshot, Table.BUCKETS))
            names = {bucket.bucket_id: bucket.name for bucket in buckets}
            objects: list[LostObject] = []
            versions: dict[int, ObjectMetadata] = {}
            for key, value in rows:
                row = read_full_row(snapshot, tables[0], key, value)
                if isinstance(row.value, int):
                    balance -= row.value if is_lost(BlobId(key)) else 0
                elif count := sum(is_lost(BlobId(each.blob_id)) for each in extents_of(row)):
                    balance += count
                    if tables[0] is not Table.LEFTOVERS:
                        record = row.value
                        version = record.metadata if isinstance(record, Conflict) else record
                        if isinstance(version, ObjectMetadata):
                            versions[len(objects)] = version
                        objects.append(_lost_object(row, names))
        next_marker = ""
        if len(rows) == self._rows_per_scan:
            next_marker = f"{_TABLES.index(tables[0])}:{(rows[-1][0] + bytes(1)).hex()}/{balance}"
        elif len(tables) > 1:
            next_marker = f"{_TABLES.index(tables[1])}:/{balance}"
        elif balance < 0:
            objects.append(LostObject(UNIDENTIFIED.bucket, UNIDENTIFIED.key))
        return LostObjectPage(tuple(objects), next_marker, versions)

    @override
    def replace(self, number: int) -> None:
        self._recovery.replace(number)

    @override
    def forget(self, number: int) -> None:
        record_forgotten(OsDisk(), self._directory.devices, number)


def _lost_object(row: DecodedRow, names: Mapping[int, str]) -> LostObject:
    if isinstance(row.value, Conflict):
        return LostObject(str(row.key["bucket"]), str(row.key["key"]), IN_CONFLICT)
    upload_id = row.key.get("upload_id")
    if isinstance(upload_id, bytes):
        return LostObject(upload_id=upload_id.hex(), part_number=int(row.key["part_number"]))
    if not isinstance(row.value, ObjectMetadata):
        raise CorruptionError("the index", f"row {row.key} does not contain object metadata")
    bucket_id = int(row.key["bucket_id"])
    version_id = version_id_of(row.value)
    return LostObject(
        names.get(bucket_id, f"(bucket {bucket_id})"),
        str(row.key["key"]),
        "" if version_id == NULL_VERSION_ID else version_id,
    )
