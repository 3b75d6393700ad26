"""The command groups of all settings, with the tables and listings that some of them have."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any, Final, override

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    exit_if_json,
    format_timestamp,
    pages,
    print_fields,
    print_table,
)
from rucket.cli.admin.settings import Holder, setting_commands
from rucket.cli.command_group import command_group
from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.buckets.compression import COMPRESSION_SETTING
from rucket.model.buckets.quotas import QUOTA_SETTING
from rucket.model.buckets.rate_limits import RATE_LIMITS_SETTING

_RATES: Final = {
    "read_requests_per_s": "READS/S",
    "write_requests_per_s": "WRITES/S",
    "read_bytes_per_s": "READ BYTES/S",
    "write_bytes_per_s": "WRITTEN BYTES/S",
}
_USAGE_COLUMNS: Final[dict[str, Column]] = {
    "BYTES": lambda each: _usage(each["used_bytes"], each["max_bytes"]),
    "OBJECTS": lambda each: _usage(each["used_objects"], each["max_objects"]),
}


@dataclass(frozen=True)
class Account(Holder):
    """The argument that selects an account."""

    wording = "an account"

    account: Annotated[str, typer.Argument(metavar="ACCOUNT", help="Name or ID of the account.")]


@dataclass(frozen=True)
class Subject(Holder):
    """The options that select whose rate limits a command concerns."""

    wording = "a bucket, a user or an account"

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

    @override
    def selected(self) -> tuple[str, str]:
        given = [(scope, name) for scope, name in vars(self).items() if name is not None]
        if len(given) != 1 or not all(given[0][1].split("/")):
            raise typer.BadParameter("specify a name for one of --bucket, --user and --account")
        return given[0]

    @override
    def path(self) -> tuple[str, ...]:
        scope, name = self.selected()
        account, slash, user = name.partition("/")
        return ("accounts", account, "users", user) if scope == "user" and slash else super().path()


def _usage(used: int, limit: int | None) -> str:
    if limit is None:
        return f"{used} (no limit)"
    return f"{used} of {limit}" + (f" ({used * 100 // limit}%)" if limit else "")


def _print_quotas(*quotas: dict[str, Any]) -> None:
    columns: dict[str, Column] = {
        "BUCKET": "bucket",
        **_USAGE_COLUMNS,
        "BYTES IN UPLOADS": lambda each: (
            "still counting" if each["is_counting"] else each["upload_bytes"]
        ),
    }
    print_table(quotas, columns)


def _print_account_quotas(*quotas: dict[str, Any]) -> None:
    columns: dict[str, Column] = {"ACCOUNT": "account", **_USAGE_COLUMNS}
    print_table(quotas, columns)


def _print_rates(*views: dict[str, Any]) -> None:
    rows = [{**each, **{it: each[it] or "no limit" for it in _RATES}} for each in views]
    titles = {title: field for field, title in _RATES.items()}
    print_table(rows, {"SCOPE": "scope", "NAME": "name", **titles})


def _print_compression(view: dict[str, Any]) -> None:
    default, algorithm = view["default"], view["algorithm"]
    chosen = view if algorithm else default
    is_on = algorithm == "zstd" if algorithm else default["enabled"]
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


_quotas: Final = setting_commands(QUOTA_SETTING, print_view=_print_quotas)
_account_quotas: Final = setting_commands(
    QUOTA_SETTING,
    Account,
    _print_account_quotas,
    command_group("account-quota", "Limit the size of all buckets of an account."),
)
_rates: Final = setting_commands(RATE_LIMITS_SETTING, Subject, _print_rates)
_compression: Final = setting_commands(COMPRESSION_SETTING, print_view=_print_compression)
_WITH_OWN_OUTPUT: Final = (QUOTA_SETTING, RATE_LIMITS_SETTING, COMPRESSION_SETTING)

GROUPS: Final = (
    *(_quotas, _account_quotas, _rates, _compression),
    *(setting_commands(each) for each in ADMIN_SETTINGS if each not in _WITH_OWN_OUTPUT),
)


@_quotas.command("list")
def list_quotas(common: CommonOptions) -> None:
    """List the buckets that have a quota, with their limits and usage."""
    quotas = [each for page in pages(common.connect(), "quotas") for each in page["quotas"]]
    exit_if_json({"quotas": quotas}, common.output)
    _print_quotas(*quotas)


@_account_quotas.command("list")
def list_account_quotas(common: CommonOptions) -> None:
    """List the accounts that have a quota, with their limits and usage."""
    quotas = [each for page in pages(common.connect(), "account-quotas") for each in page["quotas"]]
    exit_if_json({"quotas": quotas}, common.output)
    _print_account_quotas(*quotas)


@_rates.command("list")
def list_rates(common: CommonOptions) -> None:
    """List the accounts, users and buckets that have rate limits."""
    listed = [it for page in pages(common.connect(), "rate-limits") for it in page["rate_limits"]]
    exit_if_json({"rate_limits": listed}, common.output)
    _print_rates(*listed)


@_rates.command("reached")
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
