"""``rucket import``."""

from __future__ import annotations

from collections import Counter
from dataclasses import asdict
from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import Annotated, Final

import typer

from rucket.cli.admin.options import CommonOptions, Format, print_json
from rucket.cli.command_group import command_group
from rucket.cli.imports.comparison import (
    COMPARE_EPILOG,
    COPY_EPILOG,
    compare_objects,
    copy_versions,
)
from rucket.cli.imports.objects import EPILOG, abandon_import, import_objects, import_status
from rucket.cli.imports.output import printable
from rucket.importer.archives import read_exports
from rucket.importer.report import Item, Report, Status
from rucket.model.errors import OperatingError
from rucket.runtime.system import SystemClock, SystemRandom

app = command_group("import", "Import settings from MinIO, and objects from any S3 store.")

_EPILOG: Final = """The command needs the root user's credentials, like `rucket admin`. It never
replaces or deletes anything, so you can run it again. The exit code is 1 if an item has the status
conflict or failed. Before you switch the applications, export again and run it with --compare.

\b
  mc admin cluster iam export old
  mc admin cluster bucket export old
  rucket import settings old-iam-info.zip old-bucket-metadata.zip --dry-run
"""


@app.command("settings", epilog=_EPILOG)
def import_settings(
    archives: Annotated[
        list[Path],
        typer.Argument(metavar="ARCHIVE...", help="MinIO's IAM export, bucket export, or both."),
    ],
    *,
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show what would be imported, without changing anything."),
    ] = False,
    compare: Annotated[
        bool,
        typer.Option(
            "--compare",
            help="Change nothing, and also list what Rucket has but the exports lack, such as a "
            "revoked key. The exit code is 1 for any difference.",
        ),
    ] = False,
    root_user: Annotated[
        str | None,
        typer.Option(
            "--root-user",
            metavar="NAME",
            help=(
                "Name of MinIO's root user. The import transfers this user's service accounts "
                "to Rucket's root user."
            ),
        ),
    ] = None,
    change_used_buckets: Annotated[
        bool,
        typer.Option(
            "--change-used-buckets",
            help="Also add policies, lifecycle rules and Object Lock to buckets that already "
            "contain objects, and make these buckets ignore ACLs.",
        ),
    ] = False,
    allow_unknown_expiry: Annotated[
        bool,
        typer.Option(
            "--allow-unknown-expiry",
            help="Import service accounts as permanent keys if the export lacks their expiration. "
            "This includes keys that have already expired.",
        ),
    ] = False,
    keep_acls: Annotated[
        bool,
        typer.Option(
            "--keep-acls",
            help="Do not make the buckets ignore ACLs. ACL headers can then make uploads public.",
        ),
    ] = False,
    server_defaults: Annotated[
        bool,
        typer.Option(
            "--server-defaults",
            help="Let the server's settings decide whether the buckets strip leading slashes and "
            "expire idle uploads. Without this option, they do both, as on MinIO.",
        ),
    ] = False,
    common: CommonOptions,
) -> None:
    """Import users, groups, policies, keys and buckets from a MinIO server's export archives."""
    # These modules load the IAM service, which would delay the start of every object import.
    from rucket.importer.buckets import BucketImport  # noqa: PLC0415
    from rucket.importer.destination import Destination, RefusedError  # noqa: PLC0415
    from rucket.importer.identities import IdentityImport  # noqa: PLC0415
    from rucket.importer.losses import export_warnings  # noqa: PLC0415
    from rucket.importer.surplus import Surplus  # noqa: PLC0415

    dry_run |= compare
    identities, buckets = read_exports(archives)
    try:
        destination = Destination(common.connect(), SystemRandom(), is_dry_run=dry_run)
    except RefusedError as error:
        raise OperatingError(
            f"the server refused the import: {error}. Check that the endpoint is a Rucket server, "
            "and set RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY to its root user's credentials"
        ) from error

    def print_item(item: Item) -> None:
        if common.output is Format.TEXT:
            typer.echo(
                printable(f"{_label(item.status, dry_run=dry_run):<12}  {item.kind} {item.name}")
            )
            for note in item.notes:
                typer.echo(printable(f"{'':<16}{note}"))

    report = Report(print_item)
    if identities is not None:
        IdentityImport(
            identities,
            destination,
            report,
            root_user,
            SystemClock().wall_ms(),
            allows_unknown_expiry=allow_unknown_expiry,
        ).run()
    if buckets:
        BucketImport(
            destination,
            report,
            changes_used_buckets=change_used_buckets,
            keeps_acls=keep_acls,
            uses_server_defaults=server_defaults,
        ).run(buckets)
    warnings = export_warnings(identities, buckets)
    surplus = Surplus(destination, report.items)
    for item in (
        *(surplus.identities() if identities else ()),
        *(surplus.buckets() if buckets else ()),
    ):
        if compare:
            report.add(item)
        else:
            warnings.append(printable(f"{item.kind} {item.name}: {item.notes[0]}"))
    counts = Counter(item.status for item in report.items)
    if common.output is Format.JSON:
        print_json(
            {
                "dry_run": dry_run,
                "items": [asdict(item) for item in report.items],
                "warnings": warnings,
            }
        )
    else:
        for warning in warnings:
            typer.echo(f"\nWarning: {printable(warning)}")
        shown = [each for each in Status if compare or each is not Status.SURPLUS]
        totals = ", ".join(f"{_label(each, dry_run=dry_run)}: {counts[each]}" for each in shown)
        typer.echo(
            f"\n{totals}" + ("\nThis was a dry run. Nothing was changed." if dry_run else "")
        )
    differs = compare and (counts[Status.CREATED] or counts[Status.SURPLUS])
    if counts[Status.CONFLICT] or counts[Status.FAILED] or differs:
        raise typer.Exit(1)


app.command("objects", epilog=EPILOG)(import_objects)
app.command("compare", epilog=COMPARE_EPILOG)(compare_objects)
app.command("copy", epilog=COPY_EPILOG)(copy_versions)
app.command("status")(import_status)
app.command("abandon")(abandon_import)


def _label(status: Status, *, dry_run: bool) -> str:
    return "would create" if dry_run and status is Status.CREATED else status.value
