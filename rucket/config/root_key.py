"""Finds the root user's secret key if the operator has not set one.

A single server stores a random secret. The nodes of a cluster or a machine derive the secret from
the secret that they already share, so they cannot end up with different keys.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.datadir.root_secret import ROOT_SECRET_SIZE_BYTES, read_root_secret
from rucket.net.cluster.member_identity import derive_key

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.datadir.machine_records import Store


def with_generated_secret(settings: Settings, secret: str) -> Settings:
    """Returns the settings with a generated root secret, unless the operator has set a secret."""
    auth = settings.auth.with_generated_secret(secret)
    return settings if auth is settings.auth else settings.model_copy(update={"auth": auth})


def with_existing_secret(settings: Settings) -> Settings:
    """Adds the generated root secret of a single server or a cluster, if there is one yet.

    The settings of a machine are returned unchanged, because reading one of its disks may hang.

    Raises:
        OperatingError: the stored secret is damaged or cannot be read.
    """
    if settings.auth.has_configured_secret or settings.is_one_machine:
        return settings
    if settings.cluster.is_enabled and settings.cluster.secret is not None:
        return with_generated_secret(settings, _derive(settings.cluster.secret.get_secret_value()))
    return with_generated_secret(settings, read_root_secret(settings.storage.data_dir))


def machine_secret(store: Store) -> str:
    """Returns the generated root secret of a machine with parity. Any one disk determines it."""
    return store.root_secret or _derive(store.secret)


def _derive(shared_secret: str) -> str:
    return derive_key(shared_secret, "root key")[:ROOT_SECRET_SIZE_BYTES].hex()
