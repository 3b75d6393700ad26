"""Chooses the server that an admin command talks to, and the key that signs its requests.

If ``--config`` is given, both come from that settings file. Otherwise the command reads the
settings of this machine's server from the same places as ``rucket serve``, so that it needs no
options on a host or in a container. A generated key comes from the running server, together with
the endpoint to which the key belongs. The key is never taken from the command line, which other
users can read.

The settings modules are imported on demand, because they take most of a command's startup time.
"""

from __future__ import annotations

import os
import re
import ssl
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.cli.admin.client import AdminClient, is_loopback
from rucket.config.tables.endpoints import read_url
from rucket.model.errors import ConfigurationError
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    from urllib.parse import SplitResult

    from rucket.config.settings import Settings
    from rucket.datadir.local_servers import LocalServer
    from rucket.ports.clock import Clock

DEFAULT_ENDPOINT: Final = "http://127.0.0.1:9000"

_RUCKET_VARIABLES: Final = ("RUCKET_ACCESS_KEY", "RUCKET_SECRET_KEY")
_AWS_VARIABLES: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_PEM_CERTIFICATE: Final = re.compile(
    rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL
)


def open_admin_client(endpoint: str | None, config: Path | None, clock: Clock) -> AdminClient:
    """Returns a client for the server specified by the options or by this machine's settings.

    Raises:
        ConfigurationError: the endpoint is not a URL, or no access key was found for it.
    """
    url = None if endpoint is None else _parse_endpoint(endpoint)
    if config is not None:
        from rucket.config.sources import load_settings  # noqa: PLC0415

        settings = load_settings(config, {})
        if not settings.auth.has_configured_secret:
            return _client_for_file(url, settings, config, clock)
        if url is not None:
            return AdminClient(url, _root_key(settings), clock, None)
        return _client_for(settings, _root_key(settings), clock)
    if url is not None and url.scheme == "http" and (key := _key_from(_RUCKET_VARIABLES)):
        return AdminClient(url, key, clock, None)  # The settings could add only a certificate.
    try:
        settings = _local_settings()
    except (ConfigurationError, PermissionError) as error:
        # The settings are not required if an endpoint or a key was given explicitly.
        if url is None and _environment_key() is None:
            raise ConfigurationError(
                f"{error}. Alternatively, set RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY to the "
                "root user's credentials and specify the server with --endpoint"
            ) from error
        hint = f"This machine's settings were not used: {error}"
        if url is not None and (client := _client_at(url, clock)):
            return client
        url = url or _parse_endpoint(DEFAULT_ENDPOINT)
        return AdminClient(url, _environment_key() or _no_key(url, hint), clock, None, hint)
    if not settings.auth.has_configured_secret:
        return _client_without_configured_key(url, settings, clock)
    if url is not None and not _is_address_of(url, settings):
        return _client_at(url, clock) or AdminClient(
            url, _environment_key() or _no_key(url), clock, None
        )
    # The AWS variables on a server are usually meant for another store, such as a backup target.
    return _client_for(settings, _key_from(_RUCKET_VARIABLES) or _root_key(settings), clock)


def _client_for_file(
    url: SplitResult | None, settings: Settings, config: Path, clock: Clock
) -> AdminClient:
    """Returns a client for the server of a settings file that has no root key."""
    from rucket.cli import local_server  # noqa: PLC0415

    server = local_server.server_of_settings(settings)
    if server and (url is None or local_server.is_same_endpoint(url, server.endpoint)):
        return _client_for_running(server, clock)
    if url is not None and settings.cluster.is_enabled:  # The file determines the key of all nodes.
        return AdminClient(url, _root_key(settings), clock, None)
    target = url or _parse_endpoint(settings.server.endpoint)
    may_search = url is not None or not local_server.names_store(settings)
    if may_search and (client := _client_at(target, clock)):
        return client
    key = _key_from(_RUCKET_VARIABLES) or _no_key(target, f"{config} has no auth.secret_key")
    return _client_for(settings, key, clock) if url is None else AdminClient(url, key, clock, None)


def _client_without_configured_key(
    url: SplitResult | None, settings: Settings, clock: Clock
) -> AdminClient:
    """Returns a client for a running server's generated key, or for a key in the environment."""
    from rucket.cli import local_server  # noqa: PLC0415

    server, hint = None, ""
    try:
        server = local_server.server_of_settings(settings)
    except PermissionError as error:
        hint = f"The generated root key was not used: {error}"
    if server and (url is None or local_server.is_same_endpoint(url, server.endpoint)):
        return _client_for_running(server, clock)
    url = url or _endpoint_of_aws_key(settings)
    if url is not None:
        server = local_server.server_at(url)
    elif not (hint or _key_from(_RUCKET_VARIABLES)):
        server = local_server.default_server(settings)
    if server and (url is None or local_server.is_same_endpoint(url, server.endpoint)):
        return _client_for_running(server, clock)
    key = _environment_key() or _no_key(url or _parse_endpoint(settings.server.endpoint), hint)
    if url is None or _is_address_of(url, settings):
        return _client_for(settings, key, clock)
    return AdminClient(url, key, clock, None, hint)


def _endpoint_of_aws_key(settings: Settings) -> SplitResult | None:
    """Returns the local endpoint that the AWS variables belong to, unless the settings name one."""
    from rucket.cli.local_server import names_store  # noqa: PLC0415

    if "bind" in settings.server.model_fields_set or names_store(settings):
        return None
    if os.environ.get(_AWS_VARIABLES[0]) and not _key_from(_RUCKET_VARIABLES):
        with suppress(ConfigurationError):
            url = _parse_endpoint(os.environ.get("AWS_ENDPOINT_URL", ""))
            return url if is_loopback(url) else None
    return None


def _client_at(url: SplitResult, clock: Clock) -> AdminClient | None:
    from rucket.cli.local_server import server_at  # noqa: PLC0415

    server = server_at(url)
    return None if server is None else _client_for_running(server, clock)


def _client_for_running(server: LocalServer, clock: Clock) -> AdminClient:
    key = _key_from(_RUCKET_VARIABLES) or SigningCredentials(server.access_key, server.secret_key)
    tls_context = _trust_certificate(Path(server.tls_cert)) if server.tls_cert else None
    return AdminClient(_parse_endpoint(server.endpoint), key, clock, tls_context)


def _local_settings() -> Settings:
    from rucket.config.sources import find_settings_file, load_settings  # noqa: PLC0415

    file = find_settings_file()
    if file is not None and not os.access(file, os.R_OK, effective_ids=True):
        raise ConfigurationError(
            f"you do not have permission to read the root user's key in {file}. Run the command "
            "with sudo, or as the server's user"
        )
    return load_settings(file, {})


def _client_for(settings: Settings, key: SigningCredentials, clock: Clock) -> AdminClient:
    certificate = settings.server.tls_cert
    tls_context = None if certificate is None else _trust_certificate(certificate)
    return AdminClient(_parse_endpoint(settings.server.endpoint), key, clock, tls_context)


def _is_address_of(url: SplitResult, settings: Settings) -> bool:
    local = _parse_endpoint(settings.server.endpoint)
    return (url.scheme, url.hostname, url.port) == (local.scheme, local.hostname, local.port)


def _parse_endpoint(text: str) -> SplitResult:
    advice = f"{text!r} is not a valid endpoint. Use a URL such as {DEFAULT_ENDPOINT}"
    try:
        url = read_url(text, advice)
    except ValueError as error:
        raise ConfigurationError(advice) from error
    if url.path not in {"", "/"}:
        raise ConfigurationError(advice)
    return url


def _root_key(settings: Settings) -> SigningCredentials:
    return SigningCredentials(settings.auth.access_key, settings.auth.secret_key.get_secret_value())


def _environment_key() -> SigningCredentials | None:
    return _key_from(_RUCKET_VARIABLES) or _key_from(_AWS_VARIABLES)


def _key_from(variables: tuple[str, str]) -> SigningCredentials | None:
    access_key_id, secret = map(os.environ.get, variables)
    if access_key_id and secret:
        return SigningCredentials(access_key_id, secret, session_token=_token_of(access_key_id))
    if access_key_id or secret:
        missing = variables[1] if access_key_id else variables[0]
        raise ConfigurationError(
            f"{missing} is not set. Set both the access key and the secret key, or neither"
        )
    return None


def _token_of(access_key_id: str) -> str:
    """Returns ``AWS_SESSION_TOKEN``, unless it belongs to a different access key."""
    if (os.environ.get(_AWS_VARIABLES[0]) or access_key_id) != access_key_id:
        return ""
    return os.environ.get("AWS_SESSION_TOKEN", "").strip()


def _no_key(endpoint: SplitResult, hint: str = "") -> NoReturn:
    if os.path.exists("Pulumi.yaml"):  # noqa: PTH110 -- it also ignores an unreadable directory
        hint = hint or "For a stack of this project, put `rucketctl run` before the command"
    raise ConfigurationError(
        f"no access key for {endpoint.geturl()}: none of your running servers has generated a key "
        "for that address. Start the server, set RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY to the "
        "root user's credentials, or specify the server's settings file with --config"
        + (f". {hint}" if hint else "")
    )


def _trust_certificate(file: Path) -> ssl.SSLContext:
    """Returns a TLS context that trusts only the first certificate in a PEM file.

    The host name is not verified, because a command on the server's own machine usually connects to
    a loopback address.

    Raises:
        ConfigurationError: the file contains no certificate.
        OSError: the file cannot be read.
    """
    found = _PEM_CERTIFICATE.search(file.read_bytes())
    if found is None:
        raise ConfigurationError(f"server.tls_cert {file} does not contain a PEM certificate")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    # The certificate's issuer is not trusted.
    context.verify_flags |= ssl.VerifyFlags.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=found[0].decode("ascii"))
    return context
