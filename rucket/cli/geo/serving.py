"""``rucket geo serve``, and the lines of ``rucket geo status`` about a catch-up."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from rucket.cli.admin.options import CommonOptions, Format, print_fields, print_json
from rucket.cli.geo.comparison import PREFIX, format_time
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import ConfirmedOption

SERVE_EPILOG = """\b
  rucket geo serve          show what the region waits for
  rucket geo serve --yes
"""

_REASONS = {
    "new": "it started without data",
    "restored": "it was restored from a backup",
    "rolled-back": "it has lost changes that another region had seen",
    "outdated": "another region had removed it or declared it away",
    "restoring": "a backup is being restored into it",
}


def serving_fields(serving: dict[str, Any] | None) -> dict[str, str]:
    """Returns the status fields for an unusual state."""
    if serving is None:
        return {}
    since = f" since {format_time(serving['since_ms'])}" if serving["since_ms"] else ""
    if serving["state"] == "serving":
        return {"serves clients": f"by an override{since}"} if serving["is_override"] else {}
    reason = _REASONS.get(serving["reason"], serving["reason"])
    return {
        "serves clients": f"no. The region has been catching up{since}, because {reason}",
        "data so far": f"{serving['version_count']:,} versions, {serving['size_bytes']:,} bytes",
    }


def print_waits(serving: dict[str, Any] | None) -> None:
    """Prints what a catch-up waits for."""
    for wait in serving["waits"] if serving else ():
        typer.echo(f"\nThe catch-up is waiting, because {one_line(wait)}.")


def serve(
    *,
    is_first_deployment: Annotated[
        bool,
        typer.Option(
            "--first-deployment",
            help="Stop waiting only for regions that do not respond, because no region has data "
            "yet. The region stops serving if another region reveals that it has lost data.",
        ),
    ] = False,
    is_confirmed: ConfirmedOption = False,
    common: CommonOptions,
) -> None:
    """Make a new or restored region serve clients before it has caught up.

    Until it has caught up, the region can deny that objects exist, serve deleted objects, and
    accept deleted keys. The changes that clients make there reach all regions. The regions that do
    not respond are declared away, as with `rucket geo away`.
    """
    body = {"dry_run": not is_confirmed, "first_deployment": is_first_deployment}
    serving = common.connect().request("POST", "serve", body=body, prefix=PREFIX)
    is_refused = serving["state"] != "serving" and not is_confirmed
    if common.output is Format.JSON:
        print_json(serving)
    else:
        print_fields(serving_fields(serving) or {"serves clients": "yes"})
        print_waits(serving)
        if is_refused:
            typer.echo(
                "\nIf this region serves before it has caught up, it can deny that objects exist, "
                "serve deleted objects, and accept deleted keys.\nnothing was changed: pass --yes "
                "to proceed"
            )
        elif serving["state"] != "serving":
            typer.echo("\nThis region will serve once it has caught up with those that respond.")
    if is_refused:
        raise typer.Exit(1)
