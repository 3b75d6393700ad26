"""``rucket import objects``, ``rucket import status`` and ``rucket import abandon``."""

from __future__ import annotations

import asyncio
import os
import re
from contextlib import ExitStack, closing, suppress
from dataclasses import asdict
from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeVar
from urllib.request import getproxies

import msgspec
import typer
import uvloop

from rucket.cli.admin.options import (
    ConfigOption,
    EndpointOption,
    Format,
    FormatOption,
    connect,
    exit_if_json,
    format_timestamp,
    print_json,
    print_table,
)
from rucket.cli.import_output import ImportProgress, print_reports
from rucket.config.endpoints import read_server_url
from rucket.jobs.throttle import Throttle
from rucket.migration.objects.connection import OUTAGE_S_MAX, RejectedError, S3Connection
from rucket.migration.objects.passes import ObjectImport
from rucket.migration.objects.report import CONCURRENCY, PAGE_SIZE, BucketReport, Options
from rucket.migration.objects.source_listing import list_buckets
from rucket.migration.objects.target import TargetBucket
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.model.imports import ImportControl
from rucket.net.client_tls import create_client_context
from rucket.net.http.stream_client import StreamClient
from rucket.net.http_client import HttpClient
from rucket.net.outbound_proxy import parse_proxy_variables
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock
from rucket.runtime.system_threads import SystemThreads
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable

T = TypeVar("T")

EPILOG: Final = """Set RUCKET_SOURCE_ACCESS_KEY and RUCKET_SOURCE_SECRET_KEY to a key that can read
the source. Temporary credentials also need RUCKET_SOURCE_SESSION_TOKEN. The command finds Rucket's
credentials like `rucket admin`. Each run copies only the differences. The exit code is 1 if a
bucket or a version has failed.

\b
  rucket import objects https://old.example.com photos --dry-run
  rucket import objects https://old.example.com photos
  rucket import objects https://old.example.com photos --finish
"""

_TIMEOUT_S: Final = 60.0
_CONNECTING_THREADS: Final = 8
_BANDWIDTH_BYTES_MIN: Final = 64 * 1024
_BURST_S: Final = 0.1
_SOURCE_KEY: Final = "RUCKET_SOURCE_ACCESS_KEY and RUCKET_SOURCE_SECRET_KEY"
_BUCKET: Final = re.compile(r"(\w[\w.-]*)(?::(\w[\w.-]*))?/?", re.ASCII)


def import_objects(
    source_url: Annotated[str, typer.Argument(metavar="URL", help="S3 endpoint of the source.")],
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
    retry_seconds: Annotated[
        int, typer.Option(metavar="N", min=0, help="How long to retry while a store is down.")
    ] = OUTAGE_S_MAX,
    source_region: Annotated[
        str, typer.Option(metavar="NAME", help="Region of the source, unless it reports another.")
    ] = "us-east-1",
    source_ca: Annotated[
        Path | None, typer.Option(metavar="FILE", help="CA certificates of the source, as PEM.")
    ] = None,
    skip_tags: Annotated[bool, typer.Option("--skip-tags", help="Do not copy tags.")] = False,
    skip_locks: Annotated[
        bool, typer.Option("--skip-locks", help="Do not copy retention and legal holds.")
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
            help="Finish even if a store refuses some versions. The exit code is still 1.",
        ),
    ] = False,
    endpoint: EndpointOption = None,
    config: ConfigOption = None,
    output: FormatOption = Format.TEXT,
) -> None:
    """Copy buckets from another S3 store, with all versions and their IDs."""
    if accept_missing and not finish:
        raise ConfigurationError("--accept-missing requires --finish")
    _check_source_url(source_url)
    names, tls = _parse_buckets(buckets or []), _source_tls(source_url, source_ca)
    options = Options(
        is_dry_run=dry_run,
        finishes=finish,
        rechecks=finish if recheck is None else recheck,
        accepts_missing=accept_missing,
        allows_empty_source=allow_empty_source,
        changes_used_buckets=change_used_buckets,
        skips_tags=skip_tags,
        skips_locks=skip_locks,
        has_opaque_etags=opaque_etags,
        concurrency=concurrency,
        page_size=page_size,
        throttle=None if bandwidth_limit is None else _throttle(bandwidth_limit),
    )
    credentials, clock = _source_credentials(source_region), SystemClock()

    async def run(target: S3Connection, stack: ExitStack) -> list[BucketReport]:
        source = _open(stack, source_url, credentials, tls)
        source.credentials_hint = f"Check {_SOURCE_KEY}, and this machine's clock"
        source.tls_hint = "Check the URL, and pass a private CA's certificate with --source-ca"
        source.outage_s_max = target.outage_s_max = retry_seconds
        chosen = names or {name: name for name in await list_buckets(source)}
        if not chosen:
            raise OperatingError(f"{source.url} lists no buckets for this key. Name the buckets")
        if source.url == target.url and not chosen.keys().isdisjoint(chosen.values()):
            raise ConfigurationError(
                f"{source.url} is both the source and the destination. Select Rucket with -e"
            )
        with ImportProgress(clock) as progress:
            return await ObjectImport(source, target, options, progress).run(chosen)

    started_s = clock.monotonic_s()
    reports = _with_rucket(endpoint, config, run)
    elapsed_s = clock.monotonic_s() - started_s
    if output is Format.JSON:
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
    endpoint: EndpointOption = None,
    config: ConfigOption = None,
    output: FormatOption = Format.TEXT,
) -> None:
    """Show the state of each bucket's object import."""

    async def run(target: S3Connection, _: ExitStack) -> list[dict[str, Any]]:
        names = list(_parse_buckets(buckets or []).values()) or await list_buckets(target)
        found = [await _existing_bucket(target, name) for name in names]
        return [{"bucket": each.name, **msgspec.structs.asdict(each.state)} for each in found]

    rows = _with_rucket(endpoint, config, run)
    exit_if_json({"buckets": rows}, output)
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
    endpoint: EndpointOption = None,
    config: ConfigOption = None,
) -> None:
    """End an unfinished object import, and open the bucket for writes. The copies are kept."""
    (name,) = _parse_buckets([bucket]).values()

    async def run(target: S3Connection, _: ExitStack) -> None:
        await (await _existing_bucket(target, name)).control(ImportControl("abandon"))

    _with_rucket(endpoint, config, run)
    typer.echo(f"The bucket {name} accepts writes. It may lack versions that the source has.")


async def _existing_bucket(target: S3Connection, name: str) -> TargetBucket:
    bucket = TargetBucket(target, name)
    if not await bucket.load_state():
        raise OperatingError(f"{target.url} has no bucket {name}")
    return bucket


def _with_rucket(
    endpoint: str | None,
    config: Path | None,
    work: Callable[[S3Connection, ExitStack], Awaitable[T]],
) -> T:
    admin = connect(endpoint, config)

    async def run() -> T:
        with ExitStack() as stack:
            target = _open(stack, admin.url, admin.credentials, admin.tls_context)
            target.credentials_hint = "Check RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY"
            target.tls_hint = "Check the URL, and set SSL_CERT_FILE to a private CA's certificate"
            await _check_rucket(target)
            return await work(target, stack)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(run())


async def _check_rucket(target: S3Connection) -> None:
    """Ensures that swapped addresses never cause a write to the other store."""
    with suppress(RejectedError):
        await target.call("GET", "", {"max-buckets": "1"})
    try:
        await target.call("GET", "_admin/v1/info", {})
    except RejectedError as error:
        if error.headers.get("content-type", "").startswith("application/json"):
            return  # A key that may import objects need not be allowed to read this route.
        raise OperatingError(
            f"{error}. Check that --endpoint is a Rucket server, and that its admin API is "
            "reachable from this machine"
        ) from error


def _open(
    stack: ExitStack, url: str, credentials: SigningCredentials, tls: ssl.SSLContext | None
) -> S3Connection:
    tasks = stack.enter_context(closing(AsyncioTasks(_CONNECTING_THREADS)))
    client = HttpClient(url, _TIMEOUT_S, tls, proxies=parse_proxy_variables(getproxies()))
    streams = stack.enter_context(closing(StreamClient(client, tasks)))
    canonical_url = f"{'https' if client.tls else 'http'}://{streams.host}"
    return S3Connection(streams, credentials, tasks, SystemClock(), canonical_url)


def _check_source_url(url: str) -> None:
    advice = (
        "the source must be a URL without credentials or a path, such as "
        "https://old.example.com:9000. Name the buckets after the URL"
    )
    try:
        path = read_server_url(url, advice).path
    except ValueError as error:
        raise ConfigurationError(advice) from error
    if path.strip("/"):
        raise ConfigurationError(advice)


def _parse_buckets(arguments: list[str]) -> dict[str, str]:
    names: dict[str, str] = {}
    for argument in arguments:
        match = _BUCKET.fullmatch(argument)
        if match is None:
            raise ConfigurationError(
                f"{argument!r} is not a bucket name. An import always covers a whole bucket"
            )
        old, new = match[1], match[2] or match[1]
        if old in names or new in names.values():
            raise ConfigurationError(f"{argument!r} repeats a bucket. Name each bucket once")
        names[old] = new
    return names


def _source_credentials(region: str) -> SigningCredentials:
    access_key, secret_key, token = (
        os.environ.get(f"RUCKET_SOURCE_{name}", "").strip()
        for name in ("ACCESS_KEY", "SECRET_KEY", "SESSION_TOKEN")
    )
    if not access_key or not secret_key:
        raise ConfigurationError(f"set {_SOURCE_KEY} to a key that can read the source")
    sent = access_key + token + region
    if not sent.isascii() or not (sent + secret_key).isprintable():
        raise ConfigurationError("the source's credentials or region contain an invalid character")
    return SigningCredentials(access_key, secret_key, region, session_token=token)


def _source_tls(url: str, ca_file: Path | None) -> ssl.SSLContext | None:
    if ca_file is None:
        return None
    if not url.lower().startswith("https:"):
        raise ConfigurationError("--source-ca requires a source URL that starts with https://")
    try:
        return create_client_context(ca_file)
    except OSError as error:
        raise ConfigurationError(
            f"cannot load --source-ca {ca_file}: {error}. The file must contain PEM certificates "
            "in ASCII or UTF-8, and not in UTF-16"
        ) from error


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
