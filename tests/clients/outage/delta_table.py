"""Appends a number to a Delta table, or prints the table. Runs in the locked environment."""

import json
import sys

from arro3.core import Array, DataType, Table
from deltalake import DeltaTable, QueryBuilder, write_deltalake

_LOCATION = "s3://tables/numbers"
_OPTIONS = {"AWS_ALLOW_HTTP": "true", "aws_conditional_put": "etag", "max_retries": "1"}


def main(command, *numbers):
    if command == "append":
        for number in numbers:
            rows = Table.from_pydict({"number": Array([int(number)], DataType.int64())})
            write_deltalake(_LOCATION, rows, mode="append", storage_options=_OPTIONS)
        return
    table = DeltaTable(_LOCATION, storage_options=_OPTIONS)
    rows = QueryBuilder().register("t", table).execute("SELECT number FROM t").read_all()
    print(json.dumps({"version": table.version(), "numbers": sorted(rows["number"].to_pylist())}))


if __name__ == "__main__":
    main(*sys.argv[1:])
