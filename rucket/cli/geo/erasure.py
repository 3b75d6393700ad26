"""``rucket geo erase``."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from rucket.cli.admin.options import Column, CommonOptions, Format, print_json, print_table
from rucket.cli.geo.comparison import PREFIX
from rucket.cli.output.terminal_text import one_line
from rucket.cli.server_options import ConfirmedOption

ERASE_EPILOG = """\b
  rucket geo erase photos                  show what would be erased
  rucket geo erase photos cat.jpg --yes
"""

_COUNTS = ("version_count", "size_bytes", "locked_count")


def erase(
    bucket: Annotated[str, typer.Argument(metavar="BUCKET", help="Name of the bucket.")],
    key: Annotated[
        str | None, typer.Argument(metavar="[KEY]", help="Object key. The default is all keys.")
    ] = None,
    *,
    is_confirmed: ConfirmedOption = False,
    common: CommonOptions,
) -> None:
    """Permanently erase the hidden versions that lost a conflict, in all regions.

    Versions under Object Lock stay. The command fails if any region may still hold other hidden
    versions, for example because that region is unreachable.
    """
    if key == "":
        raise typer.BadParameter("KEY is empty. Omit it to erase the hidden versions of all keys")
    client, body = (
        common.connect(),
        {"bucket": bucket, "key": key or "", "dry_run": not is_confirmed},
    )
    regions: dict[str, dict[str, Any]] = {}
    after: dict[str, str] = {}
    while True:
        response = client.request(
            "POST", "conflicts", "erase", body={**body, "after": after}, prefix=PREFIX
        )
        for page in response["regions"]:
            earlier = regions.get(page["region"], {})
            regions[page["region"]] = page | {n: page[n] + earlier.get(n, 0) for n in _COUNTS}
        if not (after := response["next_after"]):
            break
    failed = [each for each in regions.values() if each["state"] == "failed"]
    if common.output is Format.JSON:
        print_json({"is_planned": not is_confirmed, "regions": list(regions.values())})
    else:
        _print_results(list(regions.values()), is_confirmed=is_confirmed)
    if failed or not is_confirmed:
        raise typer.Exit(1)


def _print_results(regions: list[dict[str, Any]], *, is_confirmed: bool) -> None:
    def count(name: str) -> Column:
        return lambda each: "unknown" if each["state"] == "failed" else f"{each[name]:,}"

    columns: dict[str, Column] = {
        "region": "region",
        "erased" if is_confirmed else "to erase": count("version_count"),
        "bytes": count("size_bytes"),
        "kept by a lock": count("locked_count"),
    }
    print_table(regions, columns)
    for each in regions:
        if each["state"] == "failed":
            typer.echo(
                f"{each['region']} may still hold hidden versions: {one_line(each['reason'])}. "
                "Repeat this command later"
            )
    if not is_confirmed:
        typer.echo("nothing was changed: pass --yes to proceed")
