"""``rucket geo away``."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from rucket.cli.admin.options import CommonOptions, Format, print_fields, print_json
from rucket.cli.geo.comparison import PREFIX, format_time
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import ConfirmedOption

AWAY_EPILOG = """\b
  rucket geo away eu-central-1                      show what would change
  rucket geo away eu-central-1 --yes
  rucket geo away eu-central-1 ap-south-1 --yes     two regions are down
  rucket geo away eu-central-1 --cancel             wait for that region again
"""

_NAMES_SHOWN_MAX = 10


def away(
    regions: Annotated[
        list[str], typer.Argument(metavar="REGION...", help="The unavailable regions.")
    ],
    *,
    is_forced: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Declare REGION away even if it still responds. REGION then stops serving "
            "clients until it has caught up.",
        ),
    ] = False,
    cancels: Annotated[
        bool, typer.Option("--cancel", help="End the declaration. Moved homes stay here.")
    ] = False,
    moves_homes: Annotated[
        bool, typer.Option("--move-homes", help="Move the homes here. This is the default.")
    ] = False,
    is_confirmed: ConfirmedOption = False,
    common: CommonOptions,
) -> None:
    """Declare that a region is down and has no clients, so that the others work without it.

    Run this command once, in any surviving region. Changes to buckets and identities then succeed
    without REGION, this region becomes the home of REGION's buckets, and lifecycle rules run again.
    A client that still reaches REGION can use deleted keys there. When REGION returns, it serves no
    clients until it has caught up, and the declaration then ends.
    """
    if cancels and (moves_homes or is_forced):
        raise typer.BadParameter("--cancel cannot be combined with --move-homes or --force")
    client, is_planned, names = common.connect(), not (is_confirmed or cancels), ", ".join(regions)
    body = {
        "region": regions if len(regions) > 1 else regions[0],
        "away": not cancels,
        "dry_run": is_planned,
        **({"force": True} if is_forced else {}),
    }
    moved_count = 0
    while True:  # Each request moves as many homes as its time permits.
        view = client.request("POST", "away", body=body, prefix=PREFIX)
        if "moved_count" not in view:
            raise typer.BadParameter(
                "the server runs an earlier release, which moves no homes. Repeat this command "
                "with that release's `rucket`, and pass --move-homes"
            )
        moved_count += view["moved_count"]
        if not (view["moved_count"] and view["home_count"]):
            break
    if common.output is Format.JSON:
        print_json({**view, "is_planned": is_planned, "moved_count": moved_count})
    elif cancels:
        typer.echo(f"no longer away: {names}. Changes to buckets and identities wait again")
    else:
        _print_view(view, names, moved_count)
        if is_planned:
            typer.echo(
                f"clients that still reach {names} can use deleted keys and take the same lock "
                "there\nlifecycle rules may delete objects that an unsent change there protects\n"
                "nothing was changed: pass --yes to proceed"
            )
    _print_failures(view, cancels=cancels)
    if is_planned or view["unnotified"] or (view["home_count"] and not cancels):
        raise typer.Exit(1)


def _print_view(view: dict[str, Any], names: str, moved_count: int) -> None:
    since_ms, homes = view["away_since_ms"], view["homes"][:_NAMES_SHOWN_MAX]
    if (more := view["home_count"] - len(homes)) > 0:
        homes.append(f"and {more:,} more")
    blocked = f"{view['blocked_count']:,}, which accept no writes without a majority of the regions"
    fields = {
        "region": names,
        "away": "no" if since_ms is None else f"since {format_time(since_ms)}",
        "applies in": ", ".join([view["local_region"], *view["notified"]]),
        "lifecycle buckets here": f"{view['expiring_count']:,}",
        "homes moved here": f"{moved_count:,}" if moved_count else "",
        "homes in that region": ", ".join(homes),
        "Global buckets": blocked if view["blocked_count"] else "",
    }
    print_fields(fields)


def _print_failures(view: dict[str, Any], *, cancels: bool) -> None:
    for name, reason in view["unnotified"].items():
        advice = "" if cancels else f"If {name} is down too, declare it away as well. Otherwise, "
        typer.echo(
            f"this command does not apply in region {name} ({one_line(reason)}). "
            f"{advice}{'run' if advice else 'Run'} the same command there",
            err=True,
        )
    if view["home_count"] and view["move_error"]:
        typer.echo(f"some homes were not moved: {one_line(view['move_error'])}", err=True)
