"""``rucket geo away``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from rucket.cli.admin.options import CommonOptions, Format, print_fields, print_json
from rucket.cli.geo.comparison import PREFIX, format_time
from rucket.cli.server_options import ConfirmedOption

if TYPE_CHECKING:
    from rucket.cli.admin.client import AdminClient

AWAY_EPILOG = """\b
  rucket geo away eu-central-1                       show what would change
  rucket geo away eu-central-1 --move-homes --yes
  rucket geo away eu-central-1 --cancel              wait for that region again
"""

_NAMES_SHOWN_MAX = 10


def away(
    region: Annotated[str, typer.Argument(metavar="REGION", help="The unavailable region.")],
    *,
    moves_homes: Annotated[
        bool,
        typer.Option("--move-homes", help="Also make this region the home of REGION's buckets."),
    ] = False,
    cancels: Annotated[
        bool, typer.Option("--cancel", help="End the declaration. Moved homes stay here.")
    ] = False,
    is_forced: Annotated[
        bool, typer.Option("--force", help="Declare REGION away even if it still responds.")
    ] = False,
    is_confirmed: ConfirmedOption = False,
    common: CommonOptions,
) -> None:
    """Let this region's lifecycle rules run while another region is down.

    Objects can then expire although REGION has an unsent change that would have kept them, such as
    a tag or the removal of a rule. Its unsent writes and locks are safe. The declaration ends when
    REGION responds again, and REGION then serves no clients until it has caught up.
    """
    if cancels and moves_homes:
        raise typer.BadParameter("--cancel cannot be combined with --move-homes")
    client, is_planned = common.connect(), not (is_confirmed or cancels)
    body = {"region": region, "away": not cancels, "dry_run": is_planned}
    body |= {"force": True} if is_forced else {}
    view, moved_count = client.request("POST", "away", body=body, prefix=PREFIX), 0
    if moves_homes and is_confirmed:
        view, moved_count = _move_homes(client, view)
    if common.output is Format.JSON:
        print_json({**view, "is_planned": is_planned, "moved_count": moved_count})
    elif cancels:
        typer.echo(f"{region} is not away. Lifecycle rules wait while it is unavailable")
    else:
        _print_view(view, moved_count)
        if view["home_count"] and not moves_homes:
            typer.echo(f"objects in the buckets of {region} do not expire: pass --move-homes")
        if is_planned:
            typer.echo(
                f"objects may expire although {region} has unsent tags or rules that keep them\n"
                "nothing was changed: pass --yes to proceed"
            )
    if is_planned:
        raise typer.Exit(1)


def _move_homes(client: AdminClient, view: dict[str, Any]) -> tuple[dict[str, Any], int]:
    """Moves the listed homes page by page. Returns the last view and the number of moves."""
    moved: set[str] = set()
    while names := [name for name in view["homes"] if name not in moved]:
        change = {"home_region": view["local_region"]}
        for name in names:
            client.request("PUT", "buckets", name, body=change, prefix=PREFIX)
        moved.update(names)
        query = {"region": view["region"], "away": False, "dry_run": True}
        view = client.request("POST", "away", body=query, prefix=PREFIX)
    return view, len(moved)


def _print_view(view: dict[str, Any], moved_count: int) -> None:
    since_ms, names = view["away_since_ms"], view["homes"][:_NAMES_SHOWN_MAX]
    if (more := view["home_count"] - len(names)) > 0:
        names.append(f"and {more:,} more")
    blocked = f"{view['blocked_count']:,}, which accept no writes without a majority of the regions"
    fields = {
        "region": view["region"],
        "away": "no" if since_ms is None else f"since {format_time(since_ms)}",
        "buckets that expire here": f"{view['expiring_count']:,}",
        "homes moved here": f"{moved_count:,}" if moved_count else "",
        "homes in that region": ", ".join(names),
        "Global homes that stay": blocked if view["blocked_count"] else "",
    }
    print_fields(fields)
