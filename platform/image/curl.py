#!/usr/bin/env -S python3 -I -S
"""A minimal `curl` for the image, with only the options needed by container health checks.

The exit codes are those of the real curl.
"""

from __future__ import annotations

import argparse
import http.client
import socket
import ssl
import sys
import time
from contextlib import closing
from pathlib import Path
from urllib.parse import urljoin, urlsplit

_BAD_URL, _UNKNOWN_HOST, _NO_CONNECTION, _HTTP_ERROR, _TIMEOUT = 3, 6, 7, 22, 28
_WRITE_ERROR, _TLS_ERROR, _TOO_MANY_REDIRECTS, _RECEIVE_ERROR, _BAD_CERTIFICATE = 23, 35, 47, 56, 60
_TRANSIENT_STATUSES = (408, 429, 500, 502, 503, 504)
_REDIRECTS_MAX = 20
_BODY_SIZE_BYTES_MAX = 64 * 1024 * 1024
_FLAGS = """
    -f,--fail --fail-with-body -s,--silent -S,--show-error -k,--insecure -I,--head -i,--include
    -L,--location --retry-connrefused --retry-all-errors
"""
_FLAGS_WITHOUT_EFFECT = "-v --verbose -4 --ipv4 -g --globoff -q --no-progress-meter --http1.1"


class _TransferError(Exception):
    def __init__(self, code: int, message: object, status: int = 0) -> None:
        super().__init__(f"curl: ({code}) {message}")
        self.code = code
        self.status = status


def _parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="curl",
        usage="curl [OPTION...] URL (this image has a minimal curl for health checks)",
        allow_abbrev=False,
    )
    for names in _FLAGS.split():
        parser.add_argument(*names.split(","), action="store_true")
    parser.add_argument(*_FLAGS_WITHOUT_EFFECT.split(), action="store_true")
    parser.add_argument("-m", "--max-time", type=float, default=300.0)
    parser.add_argument("--connect-timeout", type=float, default=300.0)
    parser.add_argument("--retry", type=int, default=0)
    parser.add_argument("--retry-delay", type=float, default=1.0)
    parser.add_argument("--retry-max-time", type=float, default=0.0)
    parser.add_argument("-H", "--header", action="append", default=[])
    parser.add_argument("-o", "--output", default="-")
    parser.add_argument("-w", "--write-out", default="")
    parser.add_argument("-X", "--request")
    parser.add_argument("--cacert")
    parser.add_argument("--noproxy", help="ignored, because this program never uses a proxy")
    parser.add_argument("--url", dest="named_url")
    parser.add_argument("url", nargs="?")
    if "||" in arguments:  # Some Compose files put `|| exit 1` into a list that no shell reads.
        arguments = arguments[: arguments.index("||")]
    options = parser.parse_intermixed_args(arguments)
    if not (url := options.url or options.named_url):
        parser.error("no URL specified")
    options.url = url if "://" in url else f"http://{url}"
    return options


def _connection(url: str, options: argparse.Namespace) -> http.client.HTTPConnection:
    parts = urlsplit(url)
    timeout_s = min(options.connect_timeout, options.max_time) or None
    if not parts.hostname or parts.scheme not in ("http", "https"):
        raise ValueError(f"{url} is not an HTTP URL")
    if parts.scheme == "http":
        return http.client.HTTPConnection(parts.hostname, parts.port or 80, timeout_s)
    context = ssl.create_default_context(cafile=options.cacert)
    # The default flags of Python 3.13 and later reject many private CAs.
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    if options.insecure:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    port = parts.port or 443
    return http.client.HTTPSConnection(parts.hostname, port, timeout=timeout_s, context=context)


def _request(url: str, options: argparse.Namespace) -> tuple[http.client.HTTPResponse, bytes]:
    method = options.request or ("HEAD" if options.head else "GET")
    headers = {n: v.strip() for n, _, v in (each.partition(":") for each in options.header)}
    try:
        parts = urlsplit(url)
        with closing(_connection(url, options)) as connection:
            connection.connect()
            connection.sock.settimeout(options.max_time or None)
            target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
            connection.request(method, target, headers=headers)
            response = connection.getresponse()
            body = response.read(_BODY_SIZE_BYTES_MAX)
            if response.read(1):
                raise _TransferError(
                    _WRITE_ERROR, "The response is too large for this image's minimal curl"
                )
            return response, body
    except (OSError, ValueError, http.client.HTTPException) as error:
        codes = (
            (ssl.SSLCertVerificationError, _BAD_CERTIFICATE),
            (ssl.SSLError, _TLS_ERROR),
            (socket.gaierror, _UNKNOWN_HOST),
            (TimeoutError, _TIMEOUT),
            ((ValueError, http.client.InvalidURL), _BAD_URL),
            ((ConnectionResetError, http.client.HTTPException), _RECEIVE_ERROR),
        )
        code = next((code for kind, code in codes if isinstance(error, kind)), _NO_CONNECTION)
        raise _TransferError(code, f"{url}: {error}") from error


def _transfer(options: argparse.Namespace) -> int:
    """Fetches the URL, writes the output and returns the HTTP status."""
    url = options.url
    for _ in range(_REDIRECTS_MAX):
        response, body = _request(url, options)
        location = response.getheader("location")
        if not (options.location and location and response.status // 100 == 3):
            break
        url = urljoin(url, location)
    else:
        raise _TransferError(_TOO_MANY_REDIRECTS, "Too many redirects")
    status = response.status
    has_failed = status >= http.client.BAD_REQUEST and (options.fail or options.fail_with_body)
    if has_failed and options.fail:
        body = b""
    if options.head or options.include:
        lines = [f"HTTP/1.1 {status} {response.reason}"]
        lines += [f"{name}: {value}" for name, value in response.getheaders()]
        body = "\r\n".join([*lines, "", ""]).encode("latin-1") + body
    try:
        if options.output == "-":
            sys.stdout.buffer.write(body)
        else:
            Path(options.output).write_bytes(body)
    except OSError as error:
        raise _TransferError(_WRITE_ERROR, error, status) from error
    if has_failed:
        raise _TransferError(_HTTP_ERROR, f"The requested URL returned error: {status}", status)
    return status


def main(arguments: list[str]) -> int:
    """Runs the transfer with its retries, and returns the exit code."""
    options = _parse(arguments)
    deadline_s = time.monotonic() + (options.retry_max_time or float("inf"))
    code = status = 0
    for attempt in range(options.retry + 1):
        try:
            code, status = 0, _transfer(options)
        except _TransferError as error:
            code, status = error.code, error.status
            if options.show_error or not options.silent:
                sys.stderr.write(f"{error}\n")
        is_transient = (
            status in _TRANSIENT_STATUSES
            or code == _TIMEOUT
            or (code == _NO_CONNECTION and options.retry_connrefused)
            or (code != 0 and options.retry_all_errors)
        )
        if not is_transient or attempt == options.retry or time.monotonic() >= deadline_s:
            break
        time.sleep(options.retry_delay)
    text = options.write_out.replace("\\n", "\n")
    for name in ("%{http_code}", "%{response_code}"):
        text = text.replace(name, f"{status:03}")
    sys.stdout.buffer.write(text.encode())
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
