#!/usr/bin/env -S python3 -I -S
"""A minimal `mc` for the image, with the commands of health checks and init containers."""

from __future__ import annotations

import argparse
import http.client
import json
import os
import re
import sys
import time
from contextlib import closing
from pathlib import Path

# The other modules are beside this file in a checkout, and have their own directory in the image.
sys.path += [str(Path(__file__).parent), "/opt/rucket/app"]

from mc_buckets import create_bucket, set_anonymous
from mc_client import Alias, Client, McError, connect, open_remote, require_alias, save_alias
from mc_copy import copy

_WAIT_S_MAX = 20.0
"""How long `mc ready` waits for the server.

The real `mc ready` waits forever. This limit keeps timed-out health checks from piling up.
"""

_POLL_INTERVAL_S = 0.5
_UNSUPPORTED = (
    "this image has a minimal mc, which supports only `ready ALIAS`, `alias set ALIAS URL KEY "
    "SECRET`, `mb ALIAS/BUCKET`, `anonymous set LEVEL ALIAS/BUCKET` and `cp SOURCE TARGET`. Run "
    "other commands from an image that contains the real mc"
)


def _problem(url: str, path: str) -> str:
    """Returns why the server is not ready, or an empty string."""
    try:
        # The request carries no credentials, so the certificate is not verified.
        connection = connect(url, _WAIT_S_MAX, is_insecure=True)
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
    while (problem := _problem(require_alias(alias).url, path)) and time.monotonic() < deadline_s:
        time.sleep(_POLL_INTERVAL_S)
    text = f"The cluster '{alias}' {problem or 'is ready'}"
    if options.json:
        text = json.dumps({"status": "success", "alias": alias, "healthy": not problem})
    sys.stdout.write(f"{text}\n")
    return 1 if problem else 0


def _set_alias(name: str, alias: Alias, options: argparse.Namespace) -> None:
    """Fails while the server is down, because scripts repeat this command to wait for it."""
    if not re.fullmatch(r"https?://[^/@\s]+", alias.url):
        raise McError("the URL must have the form http://HOST:PORT or https://HOST:PORT")
    try:
        if alias.access_key and not options.api:
            Client(alias, is_insecure=options.insecure).probe()
    except McError as error:
        if error.code != "Untrusted":  # `mc ready` needs no trusted certificate.
            raise
    save_alias(name, alias)
    _report(options, f"Added `{name}` successfully.", alias=name)


def _create_buckets(targets: list[str], options: argparse.Namespace) -> int:
    """Tries every target, so that an existing bucket does not prevent the others."""
    code = 0
    for target in targets:
        try:
            create_bucket(open_remote(target, is_insecure=options.insecure), options)
            _report(options, f"Bucket created successfully `{target}`.", bucket=target)
        except McError as error:
            sys.stderr.write(f"mc: {error}\n")
            code = 1
    return code


def _report(options: argparse.Namespace, text: str, **fields: str) -> None:
    sys.stdout.write(f"{json.dumps({'status': 'success', **fields}) if options.json else text}\n")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="mc", description=_UNSUPPORTED, allow_abbrev=False)
    for names in (
        *("--cluster-read", "--maintenance", "--json", "--insecure", "--recursive -r"),
        *("--ignore-existing -p", "--with-lock -l", "--with-versioning"),
    ):
        parser.add_argument(*names.split(), action="store_true")
    for names in ("--api", "--region", "--attr", "--tags", "--storage-class --sc"):
        parser.add_argument(*names.split())
    for names in ("--quiet -q", "--no-color", "--debug", "--disable-pager", "--disable-multipart"):
        parser.add_argument(*names.split(), action="store_true", help="has no effect")
    for names in ("--config-dir -C", "--path"):
        parser.add_argument(*names.split(), help="has no effect")
    parser.set_defaults(insecure=os.environ.get("MC_INSECURE", "").lower() in ("1", "true"))
    return parser


def _run(arguments: list[str]) -> int:
    end = arguments.index("--") if "--" in arguments else len(arguments)
    options, rest = _parser().parse_known_args(arguments[:end])
    unknown = [word.partition("=")[0] for word in rest if word.startswith("-")]
    match [word for word in rest if not word.startswith("-")] + arguments[end + 1 :]:
        case ["ready", name]:
            return _ready(name.rstrip("/"), options)
        case ["alias", "set", name, url, *keys] | ["config", "host", "add", name, url, *keys]:
            _set_alias(name.rstrip("/"), Alias(url.rstrip("/"), *keys[:2]), options)
        case ["mb" | "anonymous" | "policy" | "cp", *_] if unknown:
            raise McError(f"this image's mc does not support {unknown[0]}. Use the real mc")
        case ["mb", *targets] if targets:
            return _create_buckets(targets, options)
        case ["anonymous" | "policy", "set", level, target]:
            set_anonymous(open_remote(target, is_insecure=options.insecure), level)
            text = f"Access permission for `{target}` is set to `{level}`"
            _report(options, text, bucket=target, permission=level)
        case ["cp", *sources, target] if sources:
            for path in copy(sources, target, options):
                _report(options, f"Copied to `{path}`.", target=path)
        case _:
            raise McError(_UNSUPPORTED)
    return 0


def main(arguments: list[str]) -> int:
    """Runs a command and returns the exit code."""
    try:
        return _run(arguments)
    except (McError, OSError, ValueError, http.client.HTTPException) as error:
        raise SystemExit(f"mc: {error}") from None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
