"""``rucket admin quota``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    ConnectionOptions,
    exit_if_json,
    pages,
    print_table,
)
from rucket.cli.command_group import command_group
from rucket.validation.units import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Sequence

app = command_group("quota", "Limit a bucket's size and object count.")

_NO_LIMIT: Final = "none"

BucketArgument = Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")]
SizeOption = Annotated[
    str | None,
    typer.Option(
        "--size",
        metavar="SIZE",
        help="Maximum size, such as 500GiB. Use 'none' to remove the limit.",
    ),
]
ObjectsOption = Annotated[
    str | None,
    typer.Option(
        "--objects", metavar="N", help="Maximum number of objects. Use 'none' to remove the limit."
    ),
]

USAGE_COLUMNS: Final[dict[str, Column]] = {
    "BYTES": lambda each: _usage(each["used_bytes"], each["max_bytes"]),
    "OBJECTS": lambda each: _usage(each["used_objects"], each["max_objects"]),
}


@app.command("set")
def set_quota(
    bucket: BucketArgument,
    *,
    size: SizeOption = None,
    objects: ObjectsOption = None,
    common: CommonOptions,
) -> None:
    """Set the limits of a bucket. A limit that you omit keeps its value.

    Old versions and unfinished multipart uploads count toward both limits.
    """
    limits = parse_quota(size, objects)
    response = common.connect().request("PUT", "buckets", bucket, "quota", body=limits)
    exit_if_json(response, common.output)
    _print([response])


@app.command("show")
def show(bucket: BucketArgument, common: CommonOptions) -> None:
    """Show the limits and the usage of a bucket."""
    response = common.connect().request("GET", "buckets", bucket, "quota")
    exit_if_json(response, common.output)
    _print([response])


@app.command("list")
def list_quotas(common: CommonOptions) -> None:
    """List the buckets that have a quota, with their limits and usage."""
    quotas = [each for page in pages(common.connect(), "quotas") for each in page["quotas"]]
    exit_if_json({"quotas": quotas}, common.output)
    _print(quotas)


@app.command("clear")
def clear(bucket: BucketArgument, common: ConnectionOptions) -> None:
    """Remove both limits of a bucket."""
    common.connect().request("DELETE", "buckets", bucket, "quota")
    typer.echo(f"removed the quota for bucket {bucket}")


def parse_quota(size: str | None, objects: str | None) -> dict[str, int | None]:
    """Converts the options of a quota to the fields of the admin API."""
    limits: dict[str, int | None] = {}
    if size is not None:
        limits["max_bytes"] = parse_limit(
            "--size", parse_quantity("size_bytes", size), "a size such as 500GiB"
        )
    if objects is not None:
        limits["max_objects"] = parse_limit("--objects", objects, "a whole number")
    if not limits:
        raise typer.BadParameter("specify --size, --objects or both")
    return limits


def parse_limit(option: str, value: object, expected: str) -> int | None:
    """Converts an option to a number, or to None if the option removes the limit."""
    if value == _NO_LIMIT:
        return None
    if isinstance(value, int | float):
        return int(value)
    if isinstance(value, str) and value.isascii() and value.isdecimal():
        return int(value)
    raise typer.BadParameter(
        f"{value!r} is not a valid limit. Specify {expected}, or use '{_NO_LIMIT}' to remove the "
        "limit",
        param_hint=option,
    )


def _print(quotas: Sequence[dict[str, Any]]) -> None:
    columns: dict[str, Column] = {
        "BUCKET": "bucket",
        **USAGE_COLUMNS,
        "BYTES IN UPLOADS": lambda each: (
            "still counting" if each["is_counting"] else each["upload_bytes"]
        ),
    }
    print_table(quotas, columns)


def _usage(used: int, limit: int | None) -> str:
    if limit is None:
        return f"{used} (no limit)"
    return f"{used} of {limit}" + (f" ({used * 100 // limit}%)" if limit else "")
