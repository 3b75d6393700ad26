"""``rucket import compare`` and ``rucket import copy``."""

from __future__ import annotations

import os.path
from dataclasses import asdict
from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import TYPE_CHECKING, Annotated, Final

import msgspec
import typer

from rucket.cli.admin.options import CommonOptions, Format, format_timestamp, print_json
from rucket.cli.imports.connections import (
    SourceEndpoint,
    SourceOptions,
    SourceUrlArgument,
    with_rucket,
)
from rucket.cli.imports.objects import parse_buckets
from rucket.cli.imports.output import ImportProgress, printable
from rucket.console.formatting import format_bytes
from rucket.disk import file_status
from rucket.importer.objects.comparison import (
    MAY_BE_DELETED,
    BucketComparison,
    ComparisonReport,
    Difference,
)
from rucket.importer.objects.passes import ObjectImport
from rucket.importer.objects.report import PAGE_SIZE, PROBLEMS_KEPT, BucketReport, Options
from rucket.importer.objects.source_listing import list_buckets
from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Iterator
    from contextlib import ExitStack

    from rucket.importer.objects.connection import S3Connection

COMPARE_EPILOG: Final = """The command finds its credentials like `rucket import objects`, and
changes neither store. It compares IDs, order, dates, sizes and ETags, but not tags and locks. The
exit code is 1 if a version of the source is missing or different in Rucket.

\b
  rucket import compare https://old.example.com photos --save missing.jsonl
"""

COPY_EPILOG: Final = """Without --apply, the command only shows what it would copy. It never
replaces a version or displaces a key's current version. A missing version may have been deleted on
purpose, so review the selection first. The exit code is 1 if a selected version cannot be copied.

\b
  rucket import copy https://old.example.com photos --key 2024/a.jpg
  rucket import copy https://old.example.com photos --from missing.jsonl --apply
"""

_CurrentOnlyOption = Annotated[
    bool, typer.Option("--current-only", help="Use this option if the import used it.")
]
_PageSizeOption = Annotated[
    int, typer.Option(metavar="N", min=1, max=PAGE_SIZE, help="Entries per page of a listing.")
]


def compare_objects(
    source_url: SourceUrlArgument,
    buckets: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[BUCKET]...",
            help="Buckets to compare, or OLD:NEW for a renamed bucket.  [default: all buckets]",
        ),
    ] = None,
    *,
    save: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Write the missing versions for `rucket import copy`."),
    ] = None,
    prefix: Annotated[
        str, typer.Option(metavar="TEXT", help="Compare only keys with this prefix.")
    ] = "",
    current_only: _CurrentOnlyOption = False,
    page_size: _PageSizeOption = PAGE_SIZE,
    source_options: SourceOptions,
    common: CommonOptions,
) -> None:
    """List the versions of another store that Rucket lacks. This also works after --finish."""
    names = parse_buckets(buckets or [])
    options = Options(
        is_dry_run=True, prefix=prefix, is_current_only=current_only, page_size=page_size
    )
    origin = SourceEndpoint(source_url, source_options)

    async def run(target: S3Connection, stack: ExitStack) -> list[ComparisonReport]:
        source = origin.open(stack)
        chosen = names or {name: name for name in await list_buckets(source)}
        if not chosen:
            raise OperatingError(f"{source.url} lists no buckets for this key. Name the buckets")
        file = None if save is None else stack.enter_context(save.open("wb"))

        def show(difference: Difference) -> None:
            if file is not None and difference.status == "missing":
                file.write(msgspec.json.encode(difference) + b"\n")
            if common.output is Format.TEXT:
                _print_version(difference.status, difference)

        with ImportProgress(SystemClock()) as progress:
            job = ObjectImport(source, target, options, progress)
            return [await BucketComparison(job, *each, show).compare() for each in chosen.items()]

    try:
        reports = with_rucket(common, run)
    except OSError as error:
        if save is None or isinstance(error, BrokenPipeError):
            raise
        raise OperatingError(f"cannot write --save {save}: {error}") from error
    has_missing = any(each.missing for each in reports)
    if common.output is Format.JSON:
        note = MAY_BE_DELETED if has_missing else ""
        print_json({"buckets": msgspec.to_builtins(reports), "note": note})
    else:
        for report in reports:
            _print_comparison(report)
        if has_missing:
            typer.echo(
                f"\n{MAY_BE_DELETED} `rucket import copy` adds the versions that you select."
            )
    if any(each.missing or each.different or each.unknown or each.error for each in reports):
        raise typer.Exit(1)


def copy_versions(
    source_url: SourceUrlArgument,
    bucket: Annotated[
        str, typer.Argument(metavar="BUCKET", help="The bucket, or OLD:NEW if it was renamed.")
    ],
    *,
    key: Annotated[
        list[str] | None,
        typer.Option("--key", metavar="KEY", help="Select the versions of a key. Repeatable."),
    ] = None,
    version_id: Annotated[
        str | None, typer.Option(metavar="ID", help="Select only this version of a single --key.")
    ] = None,
    selection: Annotated[
        Path | None,
        typer.Option(
            "--from", metavar="FILE", help="Select the versions in a file from `compare --save`."
        ),
    ] = None,
    apply: Annotated[
        bool, typer.Option("--apply", help="Copy the versions, instead of showing a preview.")
    ] = False,
    current_only: _CurrentOnlyOption = False,
    skip_tags: Annotated[bool, typer.Option("--skip-tags", help="Do not copy tags.")] = False,
    skip_locks: Annotated[
        bool, typer.Option("--skip-locks", help="Do not copy retention and legal holds.")
    ] = False,
    skip_annotations: Annotated[
        bool, typer.Option("--skip-annotations", help="Do not check for annotations.")
    ] = False,
    accept_losses: Annotated[
        bool,
        typer.Option(
            "--accept-losses",
            help="Copy versions although they lose annotations, lock fields or an SSE-KMS ETag.",
        ),
    ] = False,
    opaque_etags: Annotated[
        bool,
        typer.Option(
            "--opaque-etags", help="Accept data that does not match its ETag if two reads agree."
        ),
    ] = False,
    page_size: _PageSizeOption = PAGE_SIZE,
    source_options: SourceOptions,
    common: CommonOptions,
) -> None:
    """Add selected versions to a bucket whose import has ended."""
    ((old, new),) = parse_buckets([bucket]).items()
    if version_id is not None and len(key or ()) != 1:
        raise ConfigurationError("--version-id requires exactly one --key")

    def selected() -> Iterator[tuple[str, str | None]]:
        yield from ((each, version_id) for each in key or ())
        if selection is not None:
            yield from _read_selection(selection, new)

    options = Options(
        is_dry_run=not apply,
        prefix=_common_prefix(selected(), new),
        is_current_only=current_only,
        skips_tags=skip_tags,
        skips_locks=skip_locks,
        skips_annotations=skip_annotations,
        accepts_losses=accept_losses,
        has_opaque_etags=opaque_etags,
        page_size=page_size,
    )
    origin = SourceEndpoint(source_url, source_options)
    versions: list[Difference] = []

    def show(version: Difference) -> None:
        if common.output is Format.TEXT:
            _print_version("copying" if apply else "would copy", version)
        elif len(versions) < PROBLEMS_KEPT:
            versions.append(version)

    async def run(target: S3Connection, stack: ExitStack) -> BucketReport:
        with ImportProgress(SystemClock()) as progress:
            job = ObjectImport(origin.open(stack), target, options, progress)
            return await BucketComparison(job, old, new, show).copy(selected())

    report = with_rucket(common, run)
    if common.output is Format.JSON:
        result = {"bucket": asdict(report), "versions": msgspec.to_builtins(versions)}
        print_json({"dry_run": not apply, **result, "note": MAY_BE_DELETED})
    else:
        _print_copy(report, is_preview=not apply)
    if report.error or report.failed or report.deferred:
        raise typer.Exit(1)


def _read_selection(path: Path, bucket: str) -> Iterator[tuple[str, str]]:
    if not file_status.is_file(path):
        raise ConfigurationError(f"--from {path} is not a regular file")
    number = 0
    try:
        with path.open("rb") as file:
            for number, line in enumerate(file, 1):  # noqa: B007 -- named in the error
                if line.strip():
                    version = json_decoder(Difference).decode(line)
                    if version.bucket == bucket:
                        yield version.key, version.version_id
    except (OSError, ValueError, msgspec.DecodeError) as error:
        raise ConfigurationError(
            f"cannot read line {number} of {path}: {error}. Create the file with `rucket import "
            "compare --save`, and delete only whole lines"
        ) from error


def _common_prefix(selected: Iterator[tuple[str, str | None]], bucket: str) -> str:
    """Returns the part of the bucket that must be listed."""
    prefix = None
    for key, _ in selected:
        prefix = key if prefix is None else os.path.commonprefix([prefix, key])  # noqa: RUF071 -- keys are not paths
    if prefix is None:
        raise ConfigurationError(f"no version of {bucket} is selected. Pass --key or --from")
    return prefix


def _print_version(label: str, version: Difference) -> None:
    if version.status == "unknown":
        details = "the source's listings disagree about this key"
    else:
        kind = "delete marker" if version.is_delete_marker else format_bytes(version.size_bytes)
        age = "current" if version.is_current else "noncurrent"
        details = f"version {version.version_id}, {age}, {kind}"
        details += f", {format_timestamp(version.modified_ms)}"
    typer.echo(printable(f"{label:<12}{version.bucket}/{version.key} ({details})"))


def _print_comparison(report: ComparisonReport) -> None:
    renamed = "" if report.source == report.destination else f" -> {report.destination}"
    typer.echo(printable(report.source + renamed))
    rows = [("error", report.error)] if report.error else [("equal", f"{report.equal:,}")]
    for label, count, text in (
        ("missing", report.missing, "in Rucket"),
        ("different", report.different, "in Rucket, where clients may have overwritten them"),
        ("unknown", report.unknown, "keys, for which the source's listings disagree"),
        ("only in Rucket", report.only_in_rucket, "imported versions"),
    ):
        rows += [(label, f"{count:,} {text}")] * bool(count)
    for label, text in (*rows, *(("warning", f"{each}.") for each in report.warnings)):
        typer.echo(printable(f"  {label:<16}{text}"))


def _print_copy(report: BucketReport, *, is_preview: bool) -> None:
    for text, count in report.warnings.items():
        suffix = f" (versions: {count:,})" if count else ""
        typer.echo(printable(f"warning     {text}{suffix}."))
    if report.error:
        typer.echo(printable(f"error       {report.error}"))
    typer.echo(
        f"\n{'would copy' if is_preview else 'copied'}: {report.copied:,} "
        f"({format_bytes(report.copied_bytes)}), already present: {report.unchanged:,}, "
        f"failed: {report.failed + report.deferred:,}"
    )
    if is_preview:
        typer.echo(f"{MAY_BE_DELETED}\nThis was a preview. Pass --apply to copy the versions.")
