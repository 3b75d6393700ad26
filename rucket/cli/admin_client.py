"""How commands talk to the admin API of a running server: JSON over HTTP, signed.

The root user's key is looked for in this order: the server's settings file, if one was named, the
environment (RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY, else AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY), and for a server on this machine the documented default. It is never taken
from the command line, which other users of the machine can read.
"""

from __future__ import annotations

import hashlib
import ipaddress
import json
import os
import re
import ssl
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import TYPE_CHECKING, Any, Final
from urllib.error import HTTPError, URLError
from urllib.parse import SplitResult, quote, urlencode
from urllib.request import (
    HTTPHandler,
    HTTPRedirectHandler,
    HTTPSHandler,
    ProxyHandler,
    Request,
    build_opener,
)

from typing_extensions import override

from rucket.config.endpoints import read_url
from rucket.config.settings import DEFAULT_ACCESS_KEY_ID, DEFAULT_SECRET_ACCESS_KEY
from rucket.config.sources import load_settings
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers

if TYPE_CHECKING:
    from http.client import HTTPResponse
    from pathlib import Path

    from rucket.ports.clock import Clock

DEFAULT_ENDPOINT: Final = "http://127.0.0.1:9000"
SURVEY_TIMEOUT_S: Final = 6 * 60 * 60.0
"""For requests that examine every blob of a cluster."""

TIMEOUT_S: Final = 60.0
"""Longer than a server waits for other nodes, so that it says itself what is wrong."""

CONNECT_S: Final = 10.0
"""For each address of the server: a machine that is down says nothing."""

CLUSTER_PREFIX: Final = "/_cluster"
_PREFIX: Final = "/_admin/v1"
_PEM_CERTIFICATE: Final = re.compile(
    rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL
)
_ENVIRONMENT: Final = (
    ("RUCKET_ACCESS_KEY", "RUCKET_SECRET_KEY"),
    ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
)


def open_admin_client(endpoint: str | None, config: Path | None, clock: Clock) -> AdminClient:
    """A client for the server at `endpoint`, or the one that the settings file `config` is for.

    Raises:
        ConfigurationError: the endpoint is no URL, or there is no access key for it.
    """
    file_credentials = certificate = None
    if config is not None:
        settings = load_settings(config, {})
        if endpoint is None:
            endpoint, certificate = settings.server.endpoint, settings.server.tls_cert
        file_credentials = SigningCredentials(
            settings.auth.access_key, settings.auth.secret_key.get_secret_value()
        )
    url = _parse_endpoint(DEFAULT_ENDPOINT if endpoint is None else endpoint)
    credentials = file_credentials or _environment_credentials() or _default_credentials(url)
    trust = None if certificate is None else _trust_certificate(certificate)
    return AdminClient(url, credentials, clock, trust)


class AdminClient:
    """The admin API of one server.

    Args:
        clock: signatures carry the moment.
        trust: which servers are believed, over TLS; None: those that an authority vouches for, one
            of SSL_CERT_FILE or SSL_CERT_DIR, else a public one.
    """

    def __init__(
        self,
        endpoint: SplitResult,
        credentials: SigningCredentials,
        clock: Clock,
        trust: ssl.SSLContext | None,
    ) -> None:
        self._endpoint = endpoint
        self._credentials = credentials
        self._clock = clock
        self._trust = trust

    def request(
        self,
        method: str,
        *path: str,
        body: dict[str, Any] | None = None,
        prefix: str = _PREFIX,
        query: dict[str, str] | None = None,
        timeout_s: float | None = None,
    ) -> Any:
        """Sends a request.

        Args:
            path: the segments below the prefix, as they are called.
            body: sent as JSON.
            prefix: what all paths of the part of the API begin with.
            timeout_s: how long to wait for the response. The default is `TIMEOUT_S`.

        Returns:
            The answer's JSON; None where there is none.

        Raises:
            ConfigurationError: a segment or a value of the query isn't UTF-8.
            OperatingError: the server doesn't answer, or refuses.
        """
        try:
            raw_path = "/".join((prefix, *(quote(segment, safe="") for segment in path))).encode()
            raw_query = urlencode(query or {}).encode()
        except UnicodeEncodeError as error:  # bytes of the command line that are no text
            raise ConfigurationError(f"{error.object!r} isn't written in UTF-8") from error
        content = b"" if body is None else json.dumps(body).encode()
        host = self._endpoint.netloc.rpartition("@")[2]
        headers = {"host": host}
        if content:
            headers["content-type"] = "application/json"
        headers |= sign_headers(
            SignedRequest(method, raw_path, raw_query, headers),
            self._credentials,
            self._clock.wall_ms(),
            hashlib.sha256(content).hexdigest(),
        )
        url = f"{self._endpoint.scheme}://{host}/"
        target = (raw_path + b"?" + raw_query if raw_query else raw_path).decode()
        request = Request(  # noqa: S310 -- `_parse_endpoint` takes HTTP alone
            url + target.removeprefix("/"), content or None, headers, method=method
        )
        # On this machine a proxy of the environment would only be in the way.
        proxies = ProxyHandler({} if _is_local(self._endpoint) else None)
        opener = build_opener(proxies, _HttpHandler, _HttpsHandler(self._trust), _NoRedirects)
        timeout_s = timeout_s or TIMEOUT_S
        try:
            with opener.open(request, timeout=timeout_s) as answer:
                return _json(answer.read())
        except HTTPError as refusal:
            raise _refused(refusal) from None
        except TimeoutError as error:
            raise OperatingError(
                f"{url} took the request, but didn't answer within {timeout_s:g} s: it may have "
                "been carried out. See the server's log"
            ) from error
        except (OSError, HTTPException) as error:
            reason = error.reason if isinstance(error, URLError) else error
            if isinstance(reason, ssl.SSLCertVerificationError):
                raise OperatingError(
                    f"the certificate at {url} isn't trusted: {reason}. "
                    "Name a host that it is for (-e), set SSL_CERT_FILE to your own authority's, "
                    "or, on the server's machine, give only its settings file (-c)"
                ) from error
            raise OperatingError(
                f"no answer from {url}: {reason}. "
                "Is a server running there (rucket serve)? Choose another one with -e"
            ) from error


class _Connection(HTTPConnection):
    """Waits less long for a connection than for an answer."""

    @override
    def connect(self) -> None:
        answer_s, self.timeout = self.timeout, CONNECT_S
        super().connect()
        self.sock.settimeout(answer_s)


class _TlsConnection(_Connection, HTTPSConnection):
    pass


class _HttpHandler(HTTPHandler):
    @override
    def http_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_Connection, req)


class _HttpsHandler(HTTPSHandler):
    def __init__(self, trust: ssl.SSLContext | None) -> None:
        super().__init__()
        self._trust = trust

    @override
    def https_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_TlsConnection, req, context=self._trust)


class _NoRedirects(HTTPRedirectHandler):
    """Refuses redirects: a request that is signed for one server is sent to no other."""

    @override
    def redirect_request(self, *_: object) -> None:
        return None


def _json(data: bytes) -> Any:
    """The document in an answer; None for one that isn't JSON."""
    try:
        return json.loads(data)
    except ValueError:
        return None


def _refused(refusal: HTTPError) -> OperatingError:
    with refusal:
        content = _json(refusal.read())
    match content:
        case {"error": {"code": str(code), "message": str(message)}}:
            pass
        case _:
            code, message = f"HTTP {refusal.code}", refusal.reason
    hint = ""
    if refusal.code == HTTPStatus.FORBIDDEN:
        hint = ". This takes the root user's key: set RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY"
    return OperatingError(f"refused: {message} ({code}){hint}")


def _parse_endpoint(text: str) -> SplitResult:
    advice = f"{text!r} is no endpoint; write one such as {DEFAULT_ENDPOINT}"
    try:
        url = read_url(text, advice)
    except ValueError as error:
        raise ConfigurationError(advice) from error
    if url.path not in {"", "/"}:
        raise ConfigurationError(advice)
    return url


def _environment_credentials() -> SigningCredentials | None:
    for access_key_variable, secret_variable in _ENVIRONMENT:
        access_key_id = os.environ.get(access_key_variable)
        secret = os.environ.get(secret_variable)
        if access_key_id and secret:
            return SigningCredentials(access_key_id, secret)
        if access_key_id or secret:
            missing = secret_variable if access_key_id else access_key_variable
            raise ConfigurationError(f"{missing} is not set, but its counterpart is")
    return None


def _default_credentials(endpoint: SplitResult) -> SigningCredentials:
    if not _is_local(endpoint):
        raise ConfigurationError(
            "no access key: set RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY to those of the root user, "
            "or name the server's settings file with --config"
        )
    return SigningCredentials(DEFAULT_ACCESS_KEY_ID, DEFAULT_SECRET_ACCESS_KEY)


def _is_local(endpoint: SplitResult) -> bool:
    host = endpoint.hostname or ""
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _trust_certificate(file: Path) -> ssl.SSLContext:
    """The server that has the first certificate of a PEM file, and no other.

    It needn't name the address that the server is asked at: on its own machine that is mostly a
    loopback one, which no authority vouches for.

    Raises:
        ConfigurationError: the file has none.
        OSError: it can't be read.
    """
    found = _PEM_CERTIFICATE.search(file.read_bytes())
    if found is None:
        raise ConfigurationError(f"server.tls_cert {file} has no certificate in PEM")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    # The certificate's issuer isn't among the trusted.
    context.verify_flags |= ssl.VerifyFlags.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=found[0].decode("ascii"))
    return context
