"""``rucket import objects``, ``rucket import status`` and ``rucket import abandon``."""

from __future__ import annotations

import re
from dataclasses import asdict
from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec
import typer

from rucket.cli.admin.options import (
    CommonOptions,
    ConnectionOptions,
    Format,
    exit_if_json,
    format_timestamp,
    print_json,
    print_table,
)
from rucket.cli.imports.connections import (
    SourceEndpoint,
    SourceOptions,
    SourceUrlArgument,
    with_rucket,
)
from rucket.cli.imports.output import ImportProgress, print_reports
from rucket.importer.objects.hidden_objects import parse_hidden_keys
from rucket.importer.objects.passes import ObjectImport
from rucket.importer.objects.report import CONCURRENCY, PAGE_SIZE, BucketReport, Options
from rucket.importer.objects.source_listing import list_buckets
from rucket.importer.objects.target import TargetBucket
from rucket.jobs.pacing.throttle import Throttle
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.model.objects.imports import ImportControl
from rucket.runtime.system import SystemClock
from rucket.runtime.system_threads import SystemThreads

if TYPE_CHECKING:
    from collections.abc import Callable
    from contextlib import ExitStack

    from rucket.importer.objects.connection import S3Connection

EPILOG: Final = """Set RUCKET_SOURCE_ACCESS_KEY and RUCKET_SOURCE_SECRET_KEY to a key that can read
the source, or pass --source-profile. A temporary key also needs RUCKET_SOURCE_SESSION_TOKEN. The
command finds Rucket's credentials like `rucket admin`. Each run copies only the differences. The
exit code is 1 if a bucket or a version has failed.

\b
  rucket import objects https://old.example.com photos --dry-run
  rucket import objects https://old.example.com photos
  rucket import objects https://old.example.com photos --finish
"""

_BANDWIDTH_BYTES_MIN: Final = 64 * 1024
_BURST_S: Final = 0.1
_BUCKET: Final = re.compile(r"(\w[\w.-]*)(?::(\w[\w.-]*))?/?", re.ASCII)


def import_objects(
    source_url: SourceUrlArgument,
    buckets: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[BUCKET]...",
            help="Buckets to copy. OLD:NEW renames a bucket.  [default: all buckets]",
        ),
    ] = None,
    *,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Count the differences and name unreadable versions. Change nothing."
        ),
    ] = False,
    finish: Annotated[
        bool,
        typer.Option(
            "--finish",
            help="Run the last pass, compare both stores, and open the buckets for writes. Stop "
            "the source's writers first.",
        ),
    ] = False,
    recheck: Annotated[
        bool | None,
        typer.Option(
            "--recheck/--no-recheck",
            help="Compare the tags and locks of versions from earlier passes, with up to three "
            "requests per version.  [default: only with --finish]",
            show_default=False,
        ),
    ] = None,
    prefix: Annotated[
        str, typer.Option(metavar="TEXT", help="Copy and remove only keys with this prefix.")
    ] = "",
    accept_partial: Annotated[
        bool,
        typer.Option(
            "--accept-partial",
            help="Finish with --prefix, although no later pass can copy the other keys.",
        ),
    ] = False,
    current_only: Annotated[
        bool,
        typer.Option(
            "--current-only", help="Copy only the current objects, without their version IDs."
        ),
    ] = False,
    keep_acls: Annotated[
        bool,
        typer.Option(
            "--keep-acls",
            help="Do not make empty buckets ignore ACLs. ACL headers can then make uploads public.",
        ),
    ] = False,
    strip_slashes: Annotated[
        bool | None,
        typer.Option(
            "--strip-slashes/--keep-slashes",
            help="Make new buckets treat the key /a as a.  [default: if the source is MinIO]",
            show_default=False,
        ),
    ] = None,
    concurrency: Annotated[
        int, typer.Option(metavar="N", min=1, max=128, help="Number of parallel transfers.")
    ] = CONCURRENCY,
    bandwidth_limit: Annotated[
        str | None,
        typer.Option(metavar="SIZE", help="Object data to read per second, such as 50MiB."),
    ] = None,
    page_size: Annotated[
        int,
        typer.Option(metavar="N", min=1, max=PAGE_SIZE, help="Entries per page of a listing."),
    ] = PAGE_SIZE,
    source_options: SourceOptions,
    skip_tags: Annotated[bool, typer.Option("--skip-tags", help="Do not copy tags.")] = False,
    skip_locks: Annotated[
        bool, typer.Option("--skip-locks", help="Do not copy retention and legal holds.")
    ] = False,
    skip_annotations: Annotated[
        bool,
        typer.Option(
            "--skip-annotations", help="Do not check for annotations, which are never copied."
        ),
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
    allow_empty_source: Annotated[
        bool,
        typer.Option(
            "--allow-empty-source",
            help="Remove imported versions even if the source bucket has become empty.",
        ),
    ] = False,
    change_used_buckets: Annotated[
        bool,
        typer.Option(
            "--change-used-buckets",
            help="Also import into buckets that contain objects, which blocks their writers.",
        ),
    ] = False,
    accept_missing: Annotated[
        bool,
        typer.Option(
            "--accept-missing",
            help="Finish even if some versions are damaged or refused. The exit code is still 1.",
        ),
    ] = False,
    hidden_objects: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="The objects that MinIO's drives hold below other objects, as BUCKET/KEY/ lines. "
            "Required to finish an import from MinIO. An empty file confirms that there are none.",
        ),
    ] = None,
    common: CommonOptions,
) -> None:
    """Copy buckets from another S3 store, with all versions and their IDs."""
    if accept_missing and not finish:
        raise ConfigurationError("--accept-missing requires --finish")
    if accept_partial != (finish and bool(prefix)):
        raise ConfigurationError(
            "--accept-partial requires --finish and --prefix"
            if accept_partial
            else "--finish ends the import of the whole bucket, so no later pass could copy the "
            "keys outside --prefix. Omit --prefix, or pass --accept-partial"
        )
    names = parse_buckets(buckets or [])
    options = Options(
        is_dry_run=dry_run,
        finishes=finish,
        rechecks=finish if recheck is None else recheck,
        accepts_missing=accept_missing,
        allows_empty_source=allow_empty_source,
        changes_used_buckets=change_used_buckets,
        skips_tags=skip_tags,
        skips_locks=skip_locks,
        skips_annotations=skip_annotations,
        accepts_losses=accept_losses,
        has_opaque_etags=opaque_etags,
        prefix=prefix,
        is_current_only=current_only,
        keeps_acls=keep_acls,
        strips_slashes=strip_slashes,
        estimates_downtime=True,
        concurrency=concurrency,
        page_size=page_size,
        throttle=None if bandwidth_limit is None else _throttle(bandwidth_limit),
        hidden_keys=None if hidden_objects is None else _read_hidden_keys(hidden_objects),
    )
    origin = SourceEndpoint(source_url, source_options)
    clock = SystemClock()

    async def run(target: S3Connection, stack: ExitStack) -> list[BucketReport]:
        source = origin.open(stack)
        target.outage_s_max = source_options.retry_seconds
        chosen = names or {name: name for name in await list_buckets(source)}
        if not chosen:
            raise OperatingError(f"{source.url} lists no buckets for this key. Name the buckets")
        if source.url == target.url and not chosen.keys().isdisjoint(chosen.values()):
            raise ConfigurationError(
                f"{source.url} is both the source and the destination. Select Rucket with -e"
            )
        with ImportProgress(clock) as progress:
            job = ObjectImport(source, target, options, progress)
            return await job.run(chosen, is_whole_store=not names)

    started_s = clock.monotonic_s()
    reports = with_rucket(common, run)
    elapsed_s = clock.monotonic_s() - started_s
    if common.output is Format.JSON:
        documents = [asdict(each) for each in reports]
        print_json({"dry_run": dry_run, "elapsed_s": round(elapsed_s, 3), "buckets": documents})
    else:
        print_reports(reports, options, elapsed_s)
    if any(each.error or each.failed for each in reports):
        raise typer.Exit(1)


def import_status(
    buckets: Annotated[
        list[str] | None,
        typer.Argument(metavar="[BUCKET]...", help="Buckets in Rucket.  [default: your buckets]"),
    ] = None,
    *,
    common: CommonOptions,
) -> None:
    """Show the state of each bucket's object import."""

    async def run(target: S3Connection, _: ExitStack) -> list[dict[str, Any]]:
        names = list(parse_buckets(buckets or []).values()) or await list_buckets(target)
        found = [await _existing_bucket(target, name) for name in names]
        return [{"bucket": each.name, **msgspec.structs.asdict(each.state)} for each in found]

    rows = with_rucket(common, run)
    exit_if_json({"buckets": rows}, common.output)
    print_table(
        rows,
        {
            "BUCKET": "bucket",
            "IMPORT": "phase",
            "PASSES": "pass_count",
            "CHANGED": lambda row: format_timestamp(row["changed_ms"] or None),
            "SOURCE": "source",
        },
    )


def abandon_import(
    bucket: Annotated[str, typer.Argument(metavar="BUCKET", help="Bucket in Rucket.")],
    *,
    common: ConnectionOptions,
) -> None:
    """End an unfinished object import, and open the bucket for writes. The copies are kept."""
    (name,) = parse_buckets([bucket]).values()

    async def run(target: S3Connection, _: ExitStack) -> None:
        await (await _existing_bucket(target, name)).control(ImportControl("abandon"))

    with_rucket(common, run)
    typer.echo(f"The bucket {name} accepts writes. It may lack versions that the source has.")


async def _existing_bucket(target: S3Connection, name: str) -> TargetBucket:
    bucket = TargetBucket(target, name)
    if not await bucket.load_state():
        raise OperatingError(f"{target.url} has no bucket {name}")
    return bucket


def parse_buckets(arguments: list[str]) -> dict[str, str]:
    """Maps the names in the source to the names in Rucket."""
    names: dict[str, str] = {}
    for argument in arguments:
        match = _BUCKET.fullmatch(argument)
        if match is None:
            raise ConfigurationError(
                f"{argument!r} is not a bucket name. To select keys, pass --prefix"
            )
        old, new = match[1], match[2] or match[1]
        if old in names or new in names.values():
            raise ConfigurationError(f"{argument!r} repeats a bucket. Name each bucket once")
        names[old] = new
    return names


def _read_hidden_keys(path: Path) -> dict[str, list[str]]:
    try:
        return parse_hidden_keys(path.read_text(encoding="utf-8-sig").split("\n"))
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigurationError(f"cannot read --hidden-objects {path}: {error}") from error


def _throttle(limit: str) -> Callable[[int], float]:
    from pydantic import ByteSize, TypeAdapter  # noqa: PLC0415 -- slow to import

    advice = f"--bandwidth-limit {limit!r} must be a size of at least 64KiB, such as 50MiB"
    try:
        rate = TypeAdapter(ByteSize).validate_python(limit.removesuffix("/s"))
    except ValueError as error:
        raise ConfigurationError(advice) from error
    if rate < _BANDWIDTH_BYTES_MIN:
        raise ConfigurationError(advice)
    return Throttle(SystemClock(), SystemThreads(), rate, _BURST_S).pause_s
