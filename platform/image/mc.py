#!/usr/bin/env -S python3 -I -S
"""A minimal `mc` for the image, with only the commands needed by container health checks.

These are `mc ready ALIAS`, and `mc alias set` to define the alias. Only the URL of an alias is
stored, because the health routes need no credentials.
"""

from __future__ import annotations

import argparse
import http.client
import json
import os
import ssl
import sys
import time
from contextlib import closing
from pathlib import Path
from urllib.parse import quote, urlsplit

_ENDPOINT_FILE = Path(os.environ.get("RUCKET_ENDPOINT_FILE") or "/dev/shm/rucket-endpoint")
_DEFAULT_URL = "http://localhost:9000"
_WAIT_S_MAX = 20.0
"""How long `mc ready` waits for the server.

The real `mc ready` waits forever. This limit keeps timed-out health checks from piling up.
"""

_POLL_INTERVAL_S = 0.5
_UNSUPPORTED = (
    "this image has a minimal mc for health checks, which supports only `mc ready` and "
    "`mc alias set`. Run other commands from an image that contains the real mc"
)


def _alias_file(alias: str) -> Path:
    return _ENDPOINT_FILE.with_name(f"mc-alias-{quote(alias, safe='')}")


def _url_of(alias: str) -> str:
    if url := os.environ.get(f"MC_HOST_{alias}"):
        return f"{url.partition('://')[0]}://{url.partition('://')[2].rpartition('@')[2]}"
    for file in (_alias_file(alias), *([_ENDPOINT_FILE] if alias == "local" else [])):
        if file.exists():
            return file.read_text(encoding="utf-8")
    if alias == "local":
        return _DEFAULT_URL
    raise SystemExit(
        f"mc: the alias {alias} is unknown. Use the alias 'local', or run `mc alias set` first"
    )


def _problem(url: str, path: str) -> str:
    """Returns why the server is not ready, or an empty string."""
    parts = urlsplit(url)
    try:
        connection = http.client.HTTPConnection(parts.netloc, timeout=_WAIT_S_MAX)
        if parts.scheme == "https":
            # The request carries no credentials, so the certificate is not verified.
            context = ssl._create_unverified_context()  # noqa: SLF001
            connection = http.client.HTTPSConnection(
                parts.netloc, timeout=_WAIT_S_MAX, context=context
            )
        with closing(connection):
            connection.request("GET", path)
            status = connection.getresponse().status
    except (OSError, http.client.HTTPException) as error:
        return f"is unreachable: {error}"
    return "" if status == http.client.OK else f"is not ready (HTTP status {status})"


def _ready(alias: str, options: argparse.Namespace) -> int:
    path = "/minio/health/cluster/read" if options.cluster_read else "/minio/health/cluster"
    path += "?maintenance=true" if options.maintenance else ""
    deadline_s = time.monotonic() + _WAIT_S_MAX
    while (problem := _problem(_url_of(alias), path)) and time.monotonic() < deadline_s:
        time.sleep(_POLL_INTERVAL_S)
    text = f"The cluster '{alias}' {problem or 'is ready'}"
    if options.json:
        text = json.dumps({"status": "success", "alias": alias, "healthy": not problem})
    sys.stdout.write(f"{text}\n")
    return 1 if problem else 0


def main(arguments: list[str]) -> int:
    """Runs a command and returns the exit code."""
    parser = argparse.ArgumentParser(prog="mc", description=_UNSUPPORTED, allow_abbrev=False)
    for flag in ("--cluster-read", "--maintenance", "--json"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("-C", "--config-dir", help="has no effect")
    # Other options, such as --insecure and --quiet, have no effect here.
    options, rest = parser.parse_known_args(arguments)
    match [word for word in rest if not word.startswith("-")]:
        case ["ready", alias]:
            return _ready(alias.rstrip("/"), options)
        case ["alias", "set", alias, url, *_] | ["config", "host", "add", alias, url, *_]:
            _alias_file(alias).write_text(url, encoding="utf-8")
            sys.stdout.write(f"Added `{alias}` successfully.\n")
            return 0
        case _:
            raise SystemExit(f"mc: {_UNSUPPORTED}")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
