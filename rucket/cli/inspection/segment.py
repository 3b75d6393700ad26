"""``rucket inspect segment``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.cli.admin.options import Format, print_json
from rucket.cli.server_options import DataDirOption
from rucket.config.sources import load_settings
from rucket.devices.node_devices import open_node_devices
from rucket.model.errors import ConfigurationError
from rucket.store.blobs.blob_ids import SEGMENT_ID_SIZE_BYTES
from rucket.store.blobs.mirrors.mirror_inspection import mirror_records
from rucket.store.blobs.packed.segment_inspection import segment_records

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.datadir.data_directory import DataDirectory
    from rucket.store.blobs.packed.segment_walk import FoundRecord

HELP: Final = """List the records in a segment of packed blobs.

SEGMENT is a segment file or a segment ID of 12 hexadecimal digits. The segment ID is bytes 2 to 7
of the ID of any blob that was first written to the segment. This command does not read blob data.
Use `rucket inspect blob ID` for that. An unreadable record may be left over from a write that a
crash interrupted.
"""


def inspect_segment(
    segment: Annotated[str, typer.Argument(metavar="SEGMENT", help="Segment file or segment ID.")],
    data_dir: DataDirOption = None,
    output: Annotated[Format, typer.Option("-f", "--format", help="Output format.")] = Format.TEXT,
) -> None:
    """List the records in a segment of packed blobs."""
    directory = load_settings(None, {"storage": {"data_dir": data_dir}}).storage.directory
    try:
        segment_id = bytes.fromhex(Path(segment).stem)
    except ValueError:
        segment_id = b""
    if len(segment_id) != SEGMENT_ID_SIZE_BYTES:
        raise ConfigurationError(
            f"{segment} is not a segment: a segment ID has 12 hexadecimal digits"
        )
    lines: list[dict[str, object]] = []
    try:
        for found in _records(directory, segment_id):
            header = found.header
            line: dict[str, object] = {
                "offset_bytes": found.offset_bytes,
                "blob_id": "" if header is None else header.blob_id.hex(),
                "data_size_bytes": 0 if header is None else header.data_size_bytes,
                "is_deleted": found.is_deleted,
                "damage": found.damage,
            }
            lines.append(line)
    except FileNotFoundError as error:
        raise ConfigurationError(
            f"there is no segment {segment_id.hex()} in {directory.root}"
        ) from error
    if output is Format.JSON:
        print_json(lines)
        return
    for line in lines:
        state = "deleted" if line["is_deleted"] else line["damage"] or "live"
        typer.echo(
            f"{line['offset_bytes']:>12}  {line['blob_id']:<32}  "
            f"{line['data_size_bytes']:>9}  {state}"
        )


def _records(directory: DataDirectory, segment_id: bytes) -> Iterator[FoundRecord]:
    """Yields the records of a segment from the device that stores it. If no device has the segment,
    yields the records of its mirror file instead.

    Raises:
        FileNotFoundError: no device has either the segment or its mirror file.
    """
    devices = open_node_devices(directory).by_number.values()
    for device in devices:
        try:
            yield from segment_records(device.packed, segment_id)
        except FileNotFoundError:
            continue
        return
    for device in devices:
        try:
            yield from mirror_records(device.mirrors, segment_id)
        except FileNotFoundError:
            continue
        return
    raise FileNotFoundError(segment_id.hex())
