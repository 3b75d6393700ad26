"""``rucket inspect index``."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import TYPE_CHECKING, Annotated, Final

import typer

from rucket.cli.admin.options import Format, print_json, print_table
from rucket.cli.inspection.values import printable, time_of, to_json_line
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import DataDirOption
from rucket.config.sources import load_settings
from rucket.datadir.metadata_mode import require_embedded_mode
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, CorruptionError, UnknownFormatError
from rucket.ports.index import Table
from rucket.state.inspection.recount import all_rows
from rucket.state.inspection.row_contents import read_full_row
from rucket.state.inspection.row_scan import read_rows
from rucket.state.rows import applied_position, bucket_prefix, find_bucket, prefix_end
from rucket.store.checkpoints.files import write_dump
from rucket.store.checkpoints.snapshot_space import guard_space
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

HELP: Final = """Show rows of the index.

Without --table, the command shows the number of rows in each table and the last log record that the
index has applied. With --table, it shows the table's rows in key order. --prefix is text, or
hexadecimal digits after 0x. With --bucket, it is a prefix of the object key. With -f json, every
line is a JSON object.

--dump writes all rows to a new file in the checkpoint format. Two indexes have the same content if
and only if their dumps are identical.
"""

_BY_BUCKET: Final = frozenset({Table.OBJECTS, Table.UPLOADS})
_ROWS_PER_SNAPSHOT: Final = 100
_HEXADECIMAL: Final = "0x"


def inspect_index(
    data_dir: DataDirOption = None,
    table: Annotated[
        str | None, typer.Option("--table", metavar="TABLE", help="Show the rows of this table.")
    ] = None,
    bucket: Annotated[
        str | None,
        typer.Option(
            "--bucket",
            metavar="NAME",
            help="Show only the rows of this bucket. Applies to the OBJECTS and UPLOADS tables.",
        ),
    ] = None,
    prefix: Annotated[
        str, typer.Option("--prefix", metavar="TEXT|0xHEX", help="Show only keys with this prefix.")
    ] = "",
    limit: Annotated[
        int, typer.Option("--limit", metavar="N", min=1, help="Maximum number of rows to show.")
    ] = 100,
    dump: Annotated[
        Path | None, typer.Option("--dump", metavar="FILE", help="Write all rows to this new file.")
    ] = None,
    output: Annotated[Format, typer.Option("-f", "--format", help="Output format.")] = Format.TEXT,
) -> None:
    """Show rows of the index."""
    directory = load_settings(None, {"storage": {"data_dir": data_dir}}).storage.directory
    chosen = None if table is None else _table(table)
    require_embedded_mode(directory)
    with closing(SqliteIndexReader(directory.index, is_read_only=True)) as index:
        if dump is not None:
            _dump(index, dump)
        elif chosen is None:
            _print_summary(index, output)
        else:
            _print_rows(index, chosen, _key_prefix(index, chosen, bucket, prefix), (limit, output))


def _dump(index: SqliteIndexReader, path: Path) -> None:
    if file_status.exists(path):
        raise ConfigurationError(f"--dump: {path} already exists")
    disk = OsDisk()
    pace = guard_space(disk, index, str(path.absolute().parent))
    with index.snapshot() as snapshot:
        written = write_dump(disk, str(path.absolute()), snapshot, pace)
    typer.echo(f"wrote {written.row_count} rows to {path}, as of log record {written.position}")


def _table(name: str) -> Table:
    try:
        return Table[name.upper()]
    except KeyError:
        names = ", ".join(table.name for table in Table)
        raise ConfigurationError(
            f"--table: there is no table {name!r}. Choose from {names}"
        ) from None


def _key_prefix(index: SqliteIndexReader, table: Table, bucket: str | None, prefix: str) -> bytes:
    """Returns the key prefix of the requested rows."""
    try:
        is_hexadecimal = prefix.startswith(_HEXADECIMAL)
        start = bytes.fromhex(prefix[2:]) if is_hexadecimal else prefix.encode()
    except ValueError:
        raise ConfigurationError(f"--prefix: {prefix!r} isn't hexadecimal") from None
    if bucket is None:
        return start
    if table not in _BY_BUCKET:
        raise ConfigurationError(
            f"--bucket: the keys of table {table.name} are not grouped by bucket. "
            "Use --bucket only with the OBJECTS or UPLOADS table"
        )
    with index.snapshot() as snapshot:
        found = find_bucket(snapshot, bucket)
    if found is None:
        raise ConfigurationError(f"--bucket: there is no bucket {bucket!r}")
    return bucket_prefix(found.bucket_id) + start


def _print_summary(index: SqliteIndexReader, output: Format) -> None:
    counts: dict[str, int | str] = {}
    for table in Table:
        try:
            with index.snapshot() as snapshot:
                counts[table.name] = sum(1 for _ in all_rows(snapshot, table))
        except CorruptionError as error:
            counts[table.name] = str(error)
    with index.snapshot() as snapshot:
        position, hlc = applied_position(snapshot)
    if output is Format.JSON:
        print_json({"position": position, "time": time_of(hlc), "rows": counts})
        return
    typer.echo(f"the index has applied the log up to record {position} (timestamp {time_of(hlc)})")
    rows = ({"name": name, "count": count} for name, count in counts.items())
    print_table(rows, {"TABLE": "name", "ROWS": "count"})


def _print_rows(
    index: SqliteIndexReader, table: Table, prefix: bytes, limit_and_format: tuple[int, Format]
) -> None:
    remaining, output = limit_and_format
    position: bytes | None = prefix
    while position is not None and remaining > 0:
        count = min(remaining, _ROWS_PER_SNAPSHOT)
        with index.snapshot() as snapshot:
            read = read_rows(snapshot, table, position, prefix_end(prefix), count)
            for key, value in read.rows:
                _print_row(snapshot, table, (key, value), output)
        if read.damage is not None:
            typer.echo(to_json_line({"damage": str(read.damage)}))
        remaining -= len(read.rows)
        position = read.position


def _print_row(
    snapshot: Snapshot, table: Table, stored: tuple[bytes, bytes], output: Format
) -> None:
    key, value = stored
    try:
        row = read_full_row(snapshot, table, key, value)
    except (CorruptionError, UnknownFormatError) as error:
        typer.echo(to_json_line({"key": key, "damage": str(error)}))
        return
    fields = {"key": dict(row.key), "value": row.value}
    if row.content is not None:
        fields["content"] = row.content
    if output is Format.JSON:
        typer.echo(to_json_line({"raw_key": key, **fields}))
        return
    key_text = " ".join(f"{name}={printable(part)}" for name, part in row.key.items())
    content = "" if row.content is None else f"  {to_json_line(row.content)}"
    typer.echo(f"{one_line(key_text)}  {to_json_line(row.value)}{content}")
