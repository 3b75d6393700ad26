"""The options and connections that the commands of the object import share."""

from __future__ import annotations

import asyncio
import gc
import os
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final
from urllib.request import getproxies

import typer
import uvloop

from rucket.cli.command_group import OptionGroup
from rucket.config.tables.endpoints import read_server_url
from rucket.importer.aws_credentials import AwsCredentials, checked_credentials
from rucket.importer.objects.connection import (
    LISTING_TIMEOUT_S,
    OUTAGE_S_MAX,
    RejectedError,
    S3Connection,
)
from rucket.importer.objects.renewal import Renewal
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.outbound_proxy import parse_proxy_variables
from rucket.net.http.stream_client import StreamClient
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable

    from rucket.cli.admin.options import ConnectionOptions
    from rucket.wire.sigv4.signer import SigningCredentials


_TIMEOUT_S: Final = 60.0
_CONNECTING_THREADS: Final = 8
_COLLECTOR_THRESHOLD: Final = 50_000
"""Exceeds the objects of a page. Collecting during each page would slow listings by a third."""

_SOURCE_KEY: Final = "RUCKET_SOURCE_ACCESS_KEY and RUCKET_SOURCE_SECRET_KEY"

SourceUrlArgument = Annotated[str, typer.Argument(metavar="URL", help="S3 endpoint of the source.")]


@dataclass(frozen=True)
class SourceOptions(OptionGroup):
    """The options that configure the connection to a source."""

    retry_seconds: Annotated[
        int, typer.Option(metavar="N", min=0, help="How long to retry while a store is down.")
    ] = OUTAGE_S_MAX
    listing_timeout: Annotated[
        int,
        typer.Option(
            metavar="SECONDS", min=1, help="How long to wait for a page of the source's listing."
        ),
    ] = LISTING_TIMEOUT_S
    source_region: Annotated[
        str, typer.Option(metavar="NAME", help="Region of the source, unless it reports another.")
    ] = "us-east-1"
    source_ca: Annotated[
        Path | None, typer.Option(metavar="FILE", help="CA certificates of the source, as PEM.")
    ] = None
    source_profile: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="AWS profile that supplies the source's credentials."),
    ] = None
    source_role: Annotated[
        str | None,
        typer.Option(metavar="ARN", help="AWS role to assume with the source's key or profile."),
    ] = None
    requester_pays: Annotated[
        bool,
        typer.Option(
            "--requester-pays", help="Accept the charges for reading Requester Pays buckets."
        ),
    ] = False


class SourceEndpoint:
    """The address and credentials of a source. Invalid options raise `ConfigurationError`."""

    def __init__(self, url: str, options: SourceOptions) -> None:
        _check_source_url(url)
        self._url, self._options = url, options
        self._tls = _source_tls(url, options.source_ca)
        region, profile = options.source_region, options.source_profile
        role_arn = options.source_role
        key = None if profile else _key_from_variables(region)
        self._aws = AwsCredentials(profile or "", role_arn or "", region, key)
        self._is_renewable = bool(profile or role_arn)
        self._credentials = self._aws.fetch() if key is None or role_arn else key

    def open(self, stack: ExitStack) -> S3Connection:
        """Returns a connection, which the stack closes. Call this inside `with_rucket`."""
        source = _open(stack, self._url, self._credentials, self._tls)
        origin = self._aws.description if self._is_renewable else _SOURCE_KEY
        source.credentials_hint = f"Check {origin}, and this machine's clock"
        if self._is_renewable:
            source.renewal = Renewal(self._aws.fetch, self._credentials, source.tasks, source.clock)
        elif self._credentials.session_token:
            source.credentials_hint += ". Use --source-profile to renew expiring credentials"
        source.tls_hint = "Check the URL, and pass a private CA's certificate with --source-ca"
        source.outage_s_max = self._options.retry_seconds
        source.listing_timeout_s = self._options.listing_timeout
        source.pays_requests = self._options.requester_pays
        return source


def with_rucket[T](
    common: ConnectionOptions, work: Callable[[S3Connection, ExitStack], Awaitable[T]]
) -> T:
    """Runs `work` with a connection to Rucket. The stack closes further connections."""
    admin = common.connect()

    async def run() -> T:
        with ExitStack() as stack:
            stack.callback(gc.set_threshold, *gc.get_threshold())
            gc.set_threshold(_COLLECTOR_THRESHOLD)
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


def _key_from_variables(region: str) -> SigningCredentials:
    access_key, secret_key, token = (
        os.environ.get(f"RUCKET_SOURCE_{name}", "").strip()
        for name in ("ACCESS_KEY", "SECRET_KEY", "SESSION_TOKEN")
    )
    if not access_key or not secret_key:
        raise ConfigurationError(
            f"set {_SOURCE_KEY} to a key that can read the source, or pass --source-profile"
        )
    return checked_credentials(access_key, secret_key, token, region)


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
