"""The aliases and the S3 client of the image's `mc`. The image has no SDK.

Source: S3 API Reference, "Authenticating Requests (AWS Signature Version 4)".
"""

from __future__ import annotations

import hashlib
import hmac
import html
import http.client
import json
import os
import re
import ssl
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

_DEFAULT_URL = "http://localhost:9000"
_TIMEOUT_S = 60.0
_BLOCK_BYTES = 256 * 1024


class McError(Exception):
    """A command has failed. `code` is the S3 error code, if the server sent one."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class Alias(NamedTuple):
    """A server and the credentials for it."""

    url: str
    access_key: str = ""
    secret_key: str = ""
    session_token: str = ""


def _endpoint_file() -> Path:
    return Path(os.environ.get("RUCKET_ENDPOINT_FILE") or "/dev/shm/rucket-endpoint")


def _alias_file(name: str) -> Path:
    return _endpoint_file().with_name(f"mc-alias-{os.geteuid()}-{quote(name, safe='')}")


def save_alias(name: str, alias: Alias) -> None:
    """Stores an alias in the container's shared memory, where only this user can read it."""
    temporary = _alias_file(f"{name}/{os.getpid()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        json.dump(alias, file)
    temporary.replace(_alias_file(name))


def find_alias(name: str) -> Alias | None:
    """Returns an alias from ``MC_HOST_name`` or `mc alias set`. ``local`` always exists."""
    if url := os.environ.get(f"MC_HOST_{name}"):
        scheme, _, rest = url.partition("://")
        credentials, _, host = rest.rpartition("@")
        if scheme not in ("http", "https"):
            raise McError(f"MC_HOST_{name} must have the form http://ACCESS_KEY:SECRET@HOST:PORT")
        return Alias(f"{scheme}://{host}", *credentials.split(":", 2))
    if _alias_file(name).exists():
        return Alias(*json.loads(_alias_file(name).read_bytes()))
    if name != "local":
        return None
    file = _endpoint_file()
    return Alias(file.read_text(encoding="utf-8") if file.exists() else _DEFAULT_URL)


def require_alias(name: str) -> Alias:
    """Like `find_alias`, but raises `McError` for an unknown alias."""
    alias = find_alias(name)
    if alias is None:
        raise McError(f"the alias {name} is unknown. Run `mc alias set` first")
    return alias


def connect(url: str, timeout_s: float, *, is_insecure: bool) -> http.client.HTTPConnection:
    """Returns a connection that opens with its first request."""
    parts = urlsplit(url)
    if parts.scheme != "https":
        return http.client.HTTPConnection(parts.netloc, timeout=timeout_s, blocksize=_BLOCK_BYTES)
    context = ssl._create_unverified_context() if is_insecure else None  # noqa: SLF001
    return http.client.HTTPSConnection(
        parts.netloc, timeout=timeout_s, context=context, blocksize=_BLOCK_BYTES
    )


def texts_of(name: str, document: bytes) -> list[str]:
    """Returns the text of each element with this name in an S3 response."""
    found = re.findall(f"<{name}>([^<]*)</{name}>", document.decode(errors="replace"))
    return [html.unescape(text) for text in found]


class Client:
    """Sends signed requests to one server. Every failure raises `McError`."""

    def __init__(self, alias: Alias, *, is_insecure: bool) -> None:
        self._alias = alias
        self._is_insecure = is_insecure
        self._region = "us-east-1"

    def probe(self) -> None:
        """Checks the connection and the credentials, and finds out the server's region."""
        try:
            self.send("GET", "", {"max-buckets": "1"})
        except McError as error:
            if error.code not in ("AccessDenied", "NotS3"):
                raise

    def send(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes | IO[bytes] = b"",
    ) -> bytes:
        """Sends a request for ``bucket/key``, and returns the body of the response."""
        region = self._region
        try:
            with self.open(method, path, query, headers, body) as response:
                return response.read()
        except McError:
            if self._region == region or not isinstance(body, bytes):
                raise
        with self.open(method, path, query, headers, body) as response:
            return response.read()

    @contextmanager
    def open(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes | IO[bytes] = b"",
    ) -> Iterator[http.client.HTTPResponse]:
        """Sends a request, and yields its successful response."""
        url, raw_path = self._alias.url, quote(f"/{path}")
        raw_query = urlencode(sorted((query or {}).items()), quote_via=quote)
        digest = hashlib.sha256(body).hexdigest() if isinstance(body, bytes) else "UNSIGNED-PAYLOAD"
        signed = self._sign(f"{method}\n{raw_path}\n{raw_query}", headers or {}, digest)
        with closing(connect(url, _TIMEOUT_S, is_insecure=self._is_insecure)) as connection:
            try:
                # A server that refuses an upload may close the connection after its response.
                with suppress(BrokenPipeError, ConnectionResetError):
                    connection.request(method, f"{raw_path}?{raw_query}".rstrip("?"), body, signed)
                response = connection.getresponse()
            except ssl.SSLCertVerificationError as error:
                advice = "Set SSL_CERT_FILE to the CA's certificate, or pass --insecure"
                raise McError(f"{url}: {error.verify_message}. {advice}", "Untrusted") from error
            except (OSError, http.client.HTTPException) as error:
                raise McError(f"{url} is unreachable: {error}") from error
            with response:
                if response.status >= http.client.MULTIPLE_CHOICES:
                    raise self._failure(path, response)
                yield response

    def _failure(self, path: str, response: http.client.HTTPResponse) -> McError:
        document = response.read(_BLOCK_BYTES)
        code, message, region = (
            "".join(texts_of(n, document)) for n in ("Code", "Message", "Region")
        )
        self._region = region or self._region
        if code == "AccessDenied" and not self._alias.access_key:
            message = "The alias has no credentials. Run `mc alias set` first."
        text = f"{self._alias.url}/{path}: {message or response.reason} ({code or response.status})"
        return McError(text, code or "NotS3")

    def _sign(self, request: str, given: Mapping[str, str], digest: str) -> dict[str, bytes]:
        alias, now = self._alias, time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {**given, "host": urlsplit(alias.url).netloc}
        if alias.access_key:
            headers |= {"x-amz-date": now, "x-amz-content-sha256": digest}
            if alias.session_token:
                headers["x-amz-security-token"] = alias.session_token
            names = ";".join(sorted(headers))
            lines = "".join(
                f"{n}:{' '.join(text.split())}\n" for n, text in sorted(headers.items())
            )
            hashed = hashlib.sha256(f"{request}\n{lines}\n{names}\n{digest}".encode()).hexdigest()
            scope = f"{now[:8]}/{self._region}/s3/aws4_request"
            key = f"AWS4{alias.secret_key}".encode()
            for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashed}"):
                key = hmac.digest(key, text.encode(), "sha256")
            headers["authorization"] = (
                f"AWS4-HMAC-SHA256 Credential={alias.access_key}/{scope}, SignedHeaders={names}, "
                f"Signature={key.hex()}"
            )
        return {name: text.encode() for name, text in headers.items()}


class Remote(NamedTuple):
    """A parsed ``ALIAS/BUCKET/KEY``. The key may be empty."""

    client: Client
    bucket: str
    key: str


def open_remote(path: str, *, is_insecure: bool) -> Remote:
    """Parses a path and contacts its server."""
    name, _, rest = path.partition("/")
    bucket, _, key = rest.partition("/")
    if not name or not bucket:
        raise McError(f"{path} does not name a bucket. Use the form ALIAS/BUCKET")
    client = Client(require_alias(name), is_insecure=is_insecure)
    client.probe()
    return Remote(client, bucket, key)
