"""``rucket admin rate-limit``, ``rucket admin account-quota`` and ``rucket admin compression``."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    ConnectionOptions,
    exit_if_json,
    format_timestamp,
    pages,
    print_fields,
    print_table,
)
from rucket.cli.admin.quotas import (
    USAGE_COLUMNS,
    BucketArgument,
    ObjectsOption,
    SizeOption,
    parse_limit,
    parse_quota,
)
from rucket.cli.command_group import OptionGroup, command_group
from rucket.validation.units import parse_quantity

if TYPE_CHECKING:
    from collections.abc import Sequence

rates = command_group(
    "rate-limit", "Limit the requests and bytes per second of a bucket, a user or an account."
)
account_quotas = command_group("account-quota", "Limit the size of all buckets of an account.")
compression = command_group("compression", "Choose whether a bucket compresses new objects.")

_RATES: Final = {
    "read_requests_per_s": "READS/S",
    "write_requests_per_s": "WRITES/S",
    "read_bytes_per_s": "READ BYTES/S",
    "write_bytes_per_s": "WRITTEN BYTES/S",
}

AccountArgument = Annotated[
    str, typer.Argument(metavar="ACCOUNT", help="Name or ID of the account.")
]


@enum.unique
class Algorithm(enum.StrEnum):
    """A bucket's compression."""

    ZSTD = "zstd"
    NONE = "none"


@dataclass(frozen=True)
class Subject(OptionGroup):
    """The options that select whose rate limits a command concerns."""

    bucket: Annotated[
        str | None, typer.Option("--bucket", metavar="BUCKET", help="Name of a bucket.")
    ] = None
    user: Annotated[
        str | None,
        typer.Option(
            "--user",
            metavar="USER",
            help="Name of an account's root user, or ACCOUNT/NAME for an IAM user.",
        ),
    ] = None
    account: Annotated[
        str | None,
        typer.Option(
            "--account",
            metavar="ACCOUNT",
            help="Name or ID of an account. All its users share the limits.",
        ),
    ] = None

    def selected(self) -> tuple[str, str]:
        """Returns the scope and the name."""
        given = [(scope, name) for scope, name in vars(self).items() if name is not None]
        if len(given) != 1 or not all(given[0][1].split("/")):
            raise typer.BadParameter("specify a name for one of --bucket, --user and --account")
        return given[0]

    def path(self) -> tuple[str, ...]:
        """Returns the path of the rate limits in the admin API."""
        scope, name = self.selected()
        account, slash, user = name.partition("/")
        if scope == "user" and slash:
            return "accounts", account, "users", user, "rate-limits"
        return f"{scope}s", name, "rate-limits"


def _rate_option(name: str, metavar: str, subject: str) -> Any:
    text = f"Maximum {subject} per second. Use 'none' to remove the limit."
    return typer.Option(name, metavar=metavar, help=text)


@rates.command("set")
def set_rates(
    subject: Subject,
    *,
    read_requests: Annotated[str | None, _rate_option("--read-requests", "N", "reads")] = None,
    write_requests: Annotated[str | None, _rate_option("--write-requests", "N", "writes")] = None,
    read_bytes: Annotated[
        str | None, _rate_option("--read-bytes", "SIZE", "size of downloads, such as 50MiB,")
    ] = None,
    write_bytes: Annotated[
        str | None, _rate_option("--write-bytes", "SIZE", "size of uploads, such as 50MiB,")
    ] = None,
    common: CommonOptions,
) -> None:
    """Set rate limits, which apply on each node. A limit that you omit keeps its value."""
    limits = {}
    texts = read_requests, write_requests, read_bytes, write_bytes
    for field, text in zip(_RATES, texts, strict=True):
        if text is not None:
            option = "--" + field.removesuffix("_per_s").replace("_", "-")
            expected = "a size such as 50MiB" if "bytes" in field else "a whole number"
            limits[field] = parse_limit(option, parse_quantity(field, text), expected)
    if not limits:
        raise typer.BadParameter(
            "specify --read-requests, --write-requests, --read-bytes or --write-bytes"
        )
    path = subject.path()
    response = common.connect().request("PUT", *path, body=limits)
    exit_if_json(response, common.output)
    _print_rates([response])


@rates.command("show")
def show_rates(subject: Subject, common: CommonOptions) -> None:
    """Show the rate limits of a bucket, a user or an account."""
    path = subject.path()
    response = common.connect().request("GET", *path)
    exit_if_json(response, common.output)
    _print_rates([response])


@rates.command("list")
def list_rates(common: CommonOptions) -> None:
    """List the accounts, users and buckets that have rate limits."""
    listed = [it for page in pages(common.connect(), "rate-limits") for it in page["rate_limits"]]
    exit_if_json({"rate_limits": listed}, common.output)
    _print_rates(listed)


@rates.command("reached")
def list_reached(common: CommonOptions) -> None:
    """List the limits that were reached in the last 15 minutes.

    The totals count from the start of each node.
    """
    response = common.connect().request("GET", "reached-limits")
    exit_if_json(response, common.output)
    columns: dict[str, Column] = {
        "SCOPE": "scope",
        "NAME": "name",
        "LIMIT": "limit",
        "LAST REACHED": lambda each: format_timestamp(each["last_reached_ms"]),
        "REFUSED": "refused_requests",
        "DELAY": lambda each: f"{each['delay_s']:.1f} s",
    }
    print_table(response["limits"], columns)
    for node in response["missing_nodes"]:
        typer.echo(f"Node {node} did not respond, so the list may be incomplete.", err=True)


@rates.command("clear")
def clear_rates(subject: Subject, common: ConnectionOptions) -> None:
    """Remove all rate limits of a bucket, a user or an account."""
    path = subject.path()
    common.connect().request("DELETE", *path)
    typer.echo(f"removed the rate limits of {' '.join(subject.selected())}")


def _print_rates(views: Sequence[dict[str, Any]]) -> None:
    rows = [{**each, **{it: each[it] or "no limit" for it in _RATES}} for each in views]
    titles = {title: field for field, title in _RATES.items()}
    print_table(rows, {"SCOPE": "scope", "NAME": "name", **titles})


@account_quotas.command("set")
def set_quota(
    account: AccountArgument,
    *,
    size: SizeOption = None,
    objects: ObjectsOption = None,
    common: CommonOptions,
) -> None:
    """Set the quota of an account. A limit that you omit keeps its value."""
    limits = parse_quota(size, objects)
    response = common.connect().request("PUT", "accounts", account, "quota", body=limits)
    exit_if_json(response, common.output)
    _print_quotas([response])


@account_quotas.command("show")
def show_quota(account: AccountArgument, common: CommonOptions) -> None:
    """Show the quota and the usage of an account."""
    response = common.connect().request("GET", "accounts", account, "quota")
    exit_if_json(response, common.output)
    _print_quotas([response])


@account_quotas.command("list")
def list_quotas(common: CommonOptions) -> None:
    """List the accounts that have a quota, with their limits and usage."""
    quotas = [each for page in pages(common.connect(), "account-quotas") for each in page["quotas"]]
    exit_if_json({"quotas": quotas}, common.output)
    _print_quotas(quotas)


@account_quotas.command("clear")
def clear_quota(account: AccountArgument, common: ConnectionOptions) -> None:
    """Remove the quota of an account."""
    common.connect().request("DELETE", "accounts", account, "quota")
    typer.echo(f"removed the quota of account {account}")


def _print_quotas(quotas: Sequence[dict[str, Any]]) -> None:
    columns: dict[str, Column] = {"ACCOUNT": "account", **USAGE_COLUMNS}
    print_table(quotas, columns)


@compression.command("set")
def set_compression(
    bucket: BucketArgument,
    algorithm: Annotated[Algorithm, typer.Argument(metavar="ALGORITHM", help="zstd or none.")],
    *,
    encrypted: Annotated[
        bool,
        typer.Option(
            "--encrypted",
            help="Also compress SSE-S3 objects. A compressed size can reveal content.",
        ),
    ] = False,
    common: CommonOptions,
) -> None:
    """Choose the compression of a bucket's new objects, instead of the server's default."""
    body = {"algorithm": algorithm.value, "compress_encrypted": encrypted}
    response = common.connect().request("PUT", "buckets", bucket, "compression", body=body)
    exit_if_json(response, common.output)
    _print_compression(response)


@compression.command("show")
def show_compression(bucket: BucketArgument, common: CommonOptions) -> None:
    """Show the compression of a bucket's new objects."""
    response = common.connect().request("GET", "buckets", bucket, "compression")
    exit_if_json(response, common.output)
    _print_compression(response)


@compression.command("clear")
def clear_compression(bucket: BucketArgument, common: ConnectionOptions) -> None:
    """Make a bucket follow the server's default, which is in [storage.compression]."""
    common.connect().request("DELETE", "buckets", bucket, "compression")
    typer.echo(f"bucket {bucket} follows the server's default compression")


def _print_compression(view: dict[str, Any]) -> None:
    default, algorithm = view["default"], view["algorithm"]
    chosen = view if algorithm else default
    is_on = algorithm == Algorithm.ZSTD if algorithm else default["enabled"]
    filters = {} if algorithm or not is_on else default
    print_fields(
        {
            "bucket": view["bucket"],
            "compression": f"{'zstd' if is_on else 'none'}{'' if algorithm else ' (default)'}",
            "SSE-S3 objects": "compressed" if is_on and chosen["compress_encrypted"] else "",
            **{
                name.replace("_", " "): ", ".join(values)
                for name, values in filters.items()
                if isinstance(values, list)
            },
        }
    )
