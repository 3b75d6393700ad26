"""``rucket server``, which accepts the arguments and environment variables of ``minio server``."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Annotated, Final

import typer

from rucket.cli.serve import start_or_check
from rucket.config.from_minio.minio import MinioCommand, translate
from rucket.daemon.children.process_control import use_one_arena
from rucket.observe.log import configure_logging, get_logger

app = typer.Typer(add_completion=False, rich_markup_mode=None)

_ENDPOINT_FILE: Final = "RUCKET_ENDPOINT_FILE"
"""The environment variable that specifies which file the server's URL is written to.

The container image's health check reads that file.
"""

_HELP: Final = """Start a server with the arguments and variables of `minio server`.

Set the root user's credentials in MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. Like MinIO, the server
listens on all addresses, allows CORS requests from all origins, and accepts signatures for any
region. The log lists the MINIO_ variables that are ignored.

A new store on 3 to 64 separate disks gets parity, so it survives the loss of any disk.

URLs in place of directories start a cluster. Give all nodes the same URLs and root credentials.

The settings file and the RUCKET__ variables of `rucket serve` also apply.
"""

_EPILOG: Final = """Examples:

\b
  rucket server /data
  rucket server /data --address :9000 --console-address :9001
  rucket server http://minio{1...4}/data{1...2}
"""

_log = get_logger(__name__)


@app.command(help=_HELP, epilog=_EPILOG)
def server(
    directories: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[DIR]...",
            help="Data directories, such as /data or /data{1...4}, or the URLs of all drives of a "
            "cluster.",
        ),
    ] = None,
    address: Annotated[
        str | None,
        typer.Option("--address", metavar="[HOST]:PORT", help="Address of the S3 API."),
    ] = None,
    console_address: Annotated[
        str | None,
        typer.Option(
            "--console-address", metavar="[HOST]:PORT", help="Serve the console on this address."
        ),
    ] = None,
    certs_dir: Annotated[
        Path | None,
        typer.Option(
            "-S", "--certs-dir", metavar="DIR", help="Directory with public.crt and private.key."
        ),
    ] = None,
    config_dir: Annotated[
        Path | None,
        typer.Option(
            "-C",
            "--config-dir",
            metavar="DIR",
            help="MinIO configuration directory. Certificates are read from its certs "
            "subdirectory.",
        ),
    ] = None,
    *,
    is_json: Annotated[bool, typer.Option("--json", help="Log in JSON format.")] = False,
    has_unused_flags: Annotated[
        bool,
        typer.Option(
            "--quiet",
            "--anonymous",
            "--compat",
            "--no-compat",
            help="Accepted for compatibility with MinIO, but ignored.",
        ),
    ] = False,
    check: Annotated[
        bool,
        typer.Option(
            "--check", help="Check whether the server could start, without changing anything."
        ),
    ] = False,
) -> None:
    """Start a server with MinIO's arguments and environment variables."""
    certs_dir = certs_dir or (None if config_dir is None else config_dir / "certs")
    command = MinioCommand(directories or (), address, console_address, certs_dir, is_json)
    use_one_arena()  # The translation inspects several directories in threads.
    translation = translate(command, os.environ)
    settings = translation.settings
    configure_logging("warning", pretty=settings.logging.format == "pretty", process="supervisor")
    for warning in translation.warnings:
        _log.warning(warning)
    if has_unused_flags:
        _log.warning("The options --quiet, --anonymous, --compat and --no-compat are ignored.")
    if not check and (file := os.environ.get(_ENDPOINT_FILE)):
        with contextlib.suppress(OSError):  # The health check then uses the settings file.
            Path(file).write_text(settings.server.endpoint, encoding="utf-8")
    start_or_check(settings, check=check)
