"""``rucket inspect blob``."""

from __future__ import annotations

import contextlib
import posixpath
from pathlib import Path
from typing import Annotated, Final

import typer

from rucket.cli.admin.options import Format, print_fields, print_json
from rucket.cli.server_options import DataDirOption
from rucket.config.sources import load_settings
from rucket.devices.node_devices import open_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.store.blobs.blob_ids import PackedOrigin, blob_origin
from rucket.store.blobs.files.blob_file_inspection import BlobInspection, inspect_blob
from rucket.store.blobs.mirrors.mirror_inspection import inspect_mirrored_blob
from rucket.store.blobs.packed.segment_inspection import RecordInspection, inspect_packed_blob

HELP: Final = """Show the location of a blob and which of its blocks are intact.

BLOB is a file, or the ID of a blob in the data directory or its quarantine. The data starts at byte
0 of a blob file, or at the offset shown for a packed blob. Block N starts N times the block size
after that, so you can extract the intact blocks of a damaged blob with dd.

The exit code is 1 if the blob is damaged.
"""

_EXIT_DAMAGED: Final = 1


def inspect_blob_file(
    blob: Annotated[str, typer.Argument(metavar="BLOB", help="Blob file or blob ID.")],
    data_dir: DataDirOption = None,
    output: Annotated[Format, typer.Option("-f", "--format", help="Output format.")] = Format.TEXT,
) -> None:
    """Show the location of a blob and which of its blocks are intact."""
    if Path(blob).is_file():
        file = inspect_blob(OsDisk(), blob)
        fields, is_intact = _fields_of_file(file), file.is_intact
    else:
        fields, is_intact = _find(blob, data_dir)
    _print(fields, output)
    raise typer.Exit(0 if is_intact else _EXIT_DAMAGED)


def _find(blob: str, data_dir: Path | None) -> tuple[dict[str, object], bool]:
    try:
        blob_id = BlobId(bytes.fromhex(blob))
    except ValueError:
        blob_id = BlobId(b"")
    if len(blob_id) != ID_SIZE_BYTES:
        raise ConfigurationError(f"{blob} is neither a file nor a blob ID (32 hexadecimal digits)")
    if blob_id not in (file_ids := slot_ids(blob_id)):
        raise ConfigurationError(
            f"a node stores each fragment of blob {blob} under its own ID. Inspect one of these "
            f"IDs: {', '.join(each.hex() for each in file_ids)}"
        )
    directory = load_settings(None, {"storage": {"data_dir": data_dir}}).storage.directory
    devices = open_node_devices(directory, opens_fragments=True)
    number = devices.blobs.holder_of(blob_id)
    if number not in devices.by_number:
        raise ConfigurationError(f"there is no device {number} in {directory.root}")
    if isinstance(blob_origin(blob_id), PackedOrigin):
        with contextlib.suppress(FileNotFoundError):
            record = inspect_mirrored_blob(devices.by_number[number].mirrors, blob_id)
            return _fields_of_record(record), record.is_intact
    paths = (
        devices.by_number[number].files.path(blob_id),
        posixpath.join(devices.quarantine_directories[number], blob_id.hex()),
    )
    for path in paths:
        if Path(path).is_file():
            file = inspect_blob(OsDisk(), path)
            return _fields_of_file(file), file.is_intact
    if isinstance(blob_origin(blob_id), PackedOrigin):
        with contextlib.suppress(FileNotFoundError):
            record = inspect_packed_blob(devices.by_number[number].packed, blob_id)
            return _fields_of_record(record), record.is_intact
    raise ConfigurationError(f"there is no blob {blob} in {directory.root}")


def _fields_of_file(found: BlobInspection) -> dict[str, object]:
    fields: dict[str, object] = {"path": found.path, "file_size_bytes": found.file_size_bytes}
    if found.footer is not None:
        fields |= {
            "blob_id": found.footer.blob_id.hex(),
            "data_size_bytes": found.footer.data_size_bytes,
            "block_size_bytes": found.footer.block_size_bytes,
            "block_count": found.footer.block_count,
            "checks_crc": f"{found.footer.checks_crc:08x}",
        }
    return fields | {
        "is_whole": found.is_intact,
        "damage": found.damage,
        "damaged_blocks": found.damaged_blocks,
    }


def _fields_of_record(found: RecordInspection) -> dict[str, object]:
    fields: dict[str, object] = {"path": found.path, "offset_bytes": found.offset_bytes}
    if found.header is not None:
        fields |= {
            "blob_id": found.header.blob_id.hex(),
            "data_offset_bytes": found.data_offset_bytes,
            "data_size_bytes": found.header.data_size_bytes,
            "block_size_bytes": found.header.block_size_bytes,
            "block_count": len(found.header.checks),
            "written_ms": found.header.written_ms,
            "is_deleted": found.header.is_deleted,
        }
    return fields | {
        "is_whole": found.is_intact,
        "damage": found.damage,
        "damaged_blocks": found.damaged_blocks,
    }


def _print(fields: dict[str, object], output: Format) -> None:
    if output is Format.JSON:
        print_json(fields)
        return
    blocks = fields["damaged_blocks"]
    assert isinstance(blocks, list)
    fields |= {
        "is_whole": "yes" if fields["is_whole"] else "NO",
        "damaged_blocks": " ".join(map(str, blocks)),
    }
    print_fields({name.replace("_", " "): str(value) for name, value in fields.items()})
