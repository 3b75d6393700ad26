"""``rucket geo verify`` and ``rucket geo resolve``."""

from __future__ import annotations

import enum
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import Column, CommonOptions, Format, print_json, print_table
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import ConfirmedOption
from rucket.model.errors import OperatingError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.cli.admin.client import AdminClient

PREFIX: Final = "/_geo"

VERIFY_EPILOG: Final = """\b
  rucket geo verify
  rucket geo verify --rate-limit 50MiB -f json
  rucket geo verify --no-data     compare only the metadata, which is faster
"""

RESOLVE_EPILOG: Final = """\b
  rucket geo resolve keep photos                  show what would change
  rucket geo resolve keep photos --yes
  rucket geo resolve delete photos cat.jpg --yes
"""

_POLL_INTERVAL_S: Final = 0.5
_TIMEOUT_S: Final = 600
_EXIT_CODES: Final = {"equal": 0, "different": 1, "undecided": 1}
_EXIT_UNKNOWN: Final = 3
_EXIT_DATA_NOT_READ: Final = 4
_RATE_BYTES_MIN: Final = 64 * 1024
_MIB: Final = 1024 * 1024
_DATA_NOT_READ: Final = (
    "The stored data was not read and may be damaged. Before you remove a region, run "
    "`rucket geo verify`."
)

TimeoutOption = Annotated[
    int,
    typer.Option("--timeout", metavar="SECONDS", min=0, help="How long to wait for the result."),
]


class Action(enum.StrEnum):
    """What to do with undecided versions."""

    KEEP = "keep"
    DELETE = "delete"


def verify(
    timeout_s: Annotated[
        int | None,
        typer.Option(
            "--timeout",
            metavar="SECONDS",
            min=0,
            help=f"How long to wait for the result. The default is {_TIMEOUT_S} seconds, counted "
            "from the last progress in checking the stored data.",
        ),
    ] = None,
    *,
    common: CommonOptions,
    reads_data: Annotated[
        bool,
        typer.Option(
            "--data/--no-data", help="Read all data in each region, and check its digests."
        ),
    ] = True,
    rate_limit: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE",
            help="Data that each region reads per second, such as 50MiB.",
        ),
    ] = None,
) -> None:
    """Compare this region with all other regions, and repair the differences.

    Each region also reads the data of all its objects, and fetches lost or damaged data from the
    other regions.

    Exits with 0 if the regions are equal afterwards and can read every object, and with 1 if
    differences remain. Exits with 3 if the result is unknown, for example because a region is
    unreachable. With --no-data, exits with 4 instead of 0.
    """
    if rate_limit is not None and not reads_data:
        raise typer.BadParameter("--rate-limit cannot be used with --no-data")
    body = {"data": reads_data, "max_bytes_per_s": _parse_rate(rate_limit)}
    client = common.connect()
    try:
        view = _compare(client, "verify", body, timeout_s)
    except OperatingError as error:
        typer.echo(f"rucket: the result is unknown: {error}", err=True)
        raise typer.Exit(_EXIT_UNKNOWN) from error
    _report(view, common.output, reads_data=reads_data)
    is_unproven = view["result"] == "equal" and not reads_data
    raise typer.Exit(_EXIT_DATA_NOT_READ if is_unproven else _exit_code(view))


def resolve(
    action: Annotated[
        Action,
        typer.Argument(
            metavar="keep|delete",
            help="Copy the versions to the regions that lack them, or delete them permanently.",
        ),
    ],
    bucket: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")],
    key: Annotated[
        str | None, typer.Argument(metavar="KEY", help="Object key. The default is all keys.")
    ] = None,
    *,
    version_id: Annotated[
        str | None, typer.Option("--version-id", metavar="ID", help="Resolve only this version.")
    ] = None,
    allows_expiry: Annotated[
        bool,
        typer.Option(
            "--allow-expiry",
            help="Keep versions even if a lifecycle rule may then delete older versions at once.",
        ),
    ] = False,
    is_confirmed: ConfirmedOption = False,
    timeout_s: TimeoutOption = _TIMEOUT_S,
    common: CommonOptions,
) -> None:
    """Keep or delete the versions that `rucket geo verify` reports as undecided.

    Other versions are not affected. The regions then compare their metadata again, but read no
    data. Exits with 0 if the metadata is equal, with 1 if it is not, and with 3 if that is unknown.
    """
    named = {"bucket": bucket, "key": key, "version_id": version_id}
    scope = {field: value for field, value in named.items() if value is not None}
    if not all(scope.values()):
        raise typer.BadParameter("the bucket, key and version ID must not be empty")
    client = common.connect()
    if not is_confirmed:
        peers = client.request("GET", "verify", prefix=PREFIX)["regions"]
        gaps = [gap for peer in peers for gap in peer["gaps"] if scope.items() <= gap.items()]
        if common.output is Format.JSON:
            print_json({"gaps": gaps, "unlisted": _unlisted_count(peers)})
        else:
            _print_gaps(gaps, _unlisted_count(peers))
            typer.echo(f"nothing was changed: pass --yes to {action} all matching versions")
        raise typer.Exit(1)
    body = {"action": action.value, **scope, "allows_expiry": allows_expiry}
    view = _compare(client, "resolve", body, timeout_s)
    if view["result"] == "undecided":
        # A pass in the other direction may have finished before the decision took effect.
        view = _compare(client, "verify", {"data": False}, timeout_s)
    _report(view, common.output)
    raise typer.Exit(_exit_code(view))


def format_time(time_ms: int) -> str:
    """Formats a Unix time in milliseconds."""
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="seconds")


def describe_metadata_result(result: str) -> str:
    """Returns the result of a comparison that has not read the stored data."""
    return "metadata equal" if result == "equal" else result


def _exit_code(view: Any) -> int:
    return _EXIT_CODES.get(view["result"], _EXIT_UNKNOWN)


def _parse_rate(limit: str | None) -> int:
    if limit is None:
        return 0
    from pydantic import ByteSize, TypeAdapter  # noqa: PLC0415 -- slow to import

    advice = f"--rate-limit {limit!r} must be a size of at least 64KiB, such as 50MiB"
    try:
        rate = int(TypeAdapter(ByteSize).validate_python(limit.removesuffix("/s")))
    except ValueError as error:
        raise typer.BadParameter(advice) from error
    if rate < _RATE_BYTES_MIN:
        raise typer.BadParameter(advice)
    return rate


def _compare(client: AdminClient, route: str, body: dict[str, Any], timeout_s: int | None) -> Any:
    from rucket.cli.output.progress_bars import ProgressBars  # noqa: PLC0415 -- slow to import

    query = client.request("POST", route, body=body, prefix=PREFIX)
    clock, progress = SystemClock(), None
    deadline_s = clock.monotonic_s() + (_TIMEOUT_S if timeout_s is None else timeout_s)
    with ProgressBars() as bars:
        while True:
            view = client.request("GET", "verify", prefix=PREFIX, query={"token": query["token"]})
            if body.get("data") and "data" not in view:
                raise OperatingError(
                    f"region {view['region']} runs a release that cannot check its stored data. "
                    "Upgrade that region"
                )
            regions = view.get("data", [])
            if timeout_s is None and regions != progress:
                deadline_s, progress = clock.monotonic_s() + _TIMEOUT_S, regions
            if view["result"] != "running" or clock.monotonic_s() >= deadline_s:
                return view
            for each in regions:
                if each["total_bytes"]:
                    done, total = (-(-each[n] // _MIB) for n in ("checked_bytes", "total_bytes"))
                    bars.show(f"{each['name']} (MiB)", done, max(done, total))
            time.sleep(_POLL_INTERVAL_S)


def _report(view: Any, output: Format, *, reads_data: bool = False) -> None:
    peers = view["regions"]
    if output is Format.JSON:
        print_json(view)
    else:
        columns: dict[str, Column] = {
            "compared with": "name",
            "result": (
                "result" if reads_data else lambda peer: describe_metadata_result(peer["result"])
            ),
            "rows": lambda peer: f"{peer['compared']:,}",
            "repaired": lambda peer: f"{peer['repaired']:,}",
            "not repaired": lambda peer: f"{peer['unrepaired']:,}",
            "undecided": lambda peer: f"{peer['undecided']:,}",
        }
        print_table(peers, columns)
        regions = view.get("data", [])
        if reads_data or any(each["damaged"] or each["lost"] for each in regions):
            typer.echo()
            _print_data(regions)
        if gaps := [gap for peer in peers for gap in peer["gaps"]]:
            typer.echo()
            _print_gaps(gaps, _unlisted_count(peers))
        for peer in peers:
            if peer["reason"]:
                typer.echo(f"\n{peer['name']}: {one_line(peer['reason'])}")
        if view["result"] == "equal" and not reads_data:
            typer.echo(_DATA_NOT_READ, err=True)
        if view["result"] == "running":
            typer.echo(
                "\nThe result is unknown, because the comparison is still running. Run the command "
                "again with a longer --timeout."
            )


def _print_data(regions: list[Any]) -> None:
    columns: dict[str, Column] = {
        "data in": "name",
        "bytes checked": lambda each: "-" if each["is_unknown"] else f"{each['checked_bytes']:,}",
        "versions damaged": lambda each: f"{each['damaged']:,}",
        "still lost": lambda each: f"{each['lost']:,}",
    }
    print_table(regions, columns)


def _unlisted_count(peers: list[Any]) -> int:
    return sum(int(peer["undecided"]) - len(peer["gaps"]) for peer in peers)


def _print_gaps(gaps: list[Any], unlisted_count: int) -> None:
    columns: dict[str, Column] = {
        "bucket": "bucket",
        "key": "key",
        "version": "version_id",
        "written": lambda gap: format_time(gap["written_ms"]),
        "bytes": lambda gap: (
            "delete marker" if gap["is_delete_marker"] else f"{gap['size_bytes']:,}"
        ),
        "present in": "present_in",
        "absent from": "absent_from",
    }
    print_table(gaps, columns)
    if unlisted_count:
        typer.echo(f"{unlisted_count:,} more are not listed. The server logs name every version.")
