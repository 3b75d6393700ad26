"""Gives a starting server its root key."""

from __future__ import annotations

import os
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, Final

from rucket.config.root_key import with_existing_secret, with_generated_secret
from rucket.config.tables.section import INITIAL_SECRET
from rucket.datadir.local_servers import LocalServer, publish_server
from rucket.datadir.root_secret import discard_root_secret, ensure_root_secret, root_secret_path
from rucket.model.errors import ConfigurationError, DeviceError
from rucket.runtime.system import SystemRandom

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from rucket.config.settings import Settings

_ADVICE: Final = "Set auth.secret_key (RUCKET__AUTH__SECRET_KEY) to the same value"


def check_root_key(settings: Settings) -> None:
    """Checks that the server can use a generated root key, unless a key is configured.

    Raises:
        OperatingError: the operator must configure a key, or the stored key is unusable.
    """
    if settings.auth.has_configured_secret:
        return
    if settings.geo.is_enabled:
        raise ConfigurationError(
            "auth.secret_key is not set, and each region would generate a different root key. "
            f"{_ADVICE} in all regions. Use the result of `openssl rand -hex 20`, or keep a "
            "generated key that `rucket credentials` prints"
        )
    with suppress(DeviceError, OSError):  # The checks of the data directory have better advice.
        with_existing_secret(settings)
    is_derived = settings.cluster.is_enabled or settings.is_one_machine
    if is_derived and settings.cluster.active_secrets != (INITIAL_SECRET,):
        raise ConfigurationError(
            "auth.secret_key is not set, so the root key would still be derived from the secret "
            f"that cluster.active_secrets replaces. {_ADVICE} on all nodes, such as the result "
            "of `openssl rand -hex 20`"
        )
    path = root_secret_path(settings.storage.data_dir)
    if settings.cluster.is_enabled and os.path.lexists(path):
        raise ConfigurationError(
            "this node generated its root key as a single server, and the other nodes do not have "
            f"that key. {_ADVICE} on all nodes, such as the content of {path}. Alternatively, "
            "delete that file to use a new key that is derived from cluster.secret"
        )


def prepare_root_key(settings: Settings) -> Settings:
    """Returns settings that have a root secret. The data directory must be locked.

    Raises:
        OperatingError: the secret cannot be read or stored.
    """
    data_dir = settings.storage.data_dir
    if settings.auth.has_configured_secret:
        # The generated key may have leaked, so a start without the setting must not revive it.
        discard_root_secret(data_dir)
        return settings
    if settings.cluster.is_enabled:
        return with_existing_secret(settings)
    return with_generated_secret(settings, ensure_root_secret(data_dir, SystemRandom()))


def local_server_of(settings: Settings) -> LocalServer:
    """Returns the endpoint and the root key of a server."""
    server, auth = settings.server, settings.auth
    certificate = "" if server.tls_cert is None else str(server.tls_cert.absolute())
    secret = auth.secret_key.get_secret_value()
    return LocalServer(server.endpoint, server.region, auth.access_key, secret, certificate)


def publish_generated_key(settings: Settings) -> AbstractContextManager[None]:
    """Offers a generated key to local commands. A configured key is never written to a disk."""
    if settings.auth.has_configured_secret:
        return nullcontext()
    return publish_server(settings.storage.data_dir, local_server_of(settings))
