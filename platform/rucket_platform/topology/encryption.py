"""Validates the `encryption` section against the other sources of master keys."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.setting_checks import settings_in

if TYPE_CHECKING:
    from rucket_platform.topology.model import Region, Topology

ENCRYPTION = "storage.encryption"
"""The section of `rucket.toml` with the master keys."""

_INLINE_KEY_SETTINGS = ("master_key", "previous_keys")
_KEY_SETTINGS = (*_INLINE_KEY_SETTINGS, "key_file")


def check_encryption(topology: Topology) -> None:
    """Check that the master keys have one source, and that encrypted buckets have a key."""
    encryption = topology.encryption
    if encryption is not None and encryption.key_version < 1:
        raise TopologyError("encryption.key_version", "the value must be 1 or more")
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        own = _own_key_field(region, path)
        if encryption is not None and own is not None:
            raise TopologyError(
                own,
                "this field conflicts with `encryption`, which generates the master keys. To keep "
                "reading your objects, copy your keys into a file with one key per line, remove "
                "this field, and run `up` once with RUCKET_IMPORT_KEYS=FILE in the environment.",
            )
        if encryption or own or any(name.startswith(ENCRYPTION) for name in region.settings):
            continue
        for index, bucket in enumerate(region.buckets):
            if "encryption" in bucket.settings:
                raise TopologyError(
                    f"{path}.buckets[{index}].encryption",
                    "bucket encryption needs an encryption key. Add `encryption: {}` to the "
                    "stack, or set settings.storage.encryption.master_key.",
                )


def declared_key_digests(topology: Topology) -> dict[str, list[str]]:
    """Return the digests of the master keys in each region's `settings`.

    A region is omitted if its keys are generated, or are in a file or a Secret of the operator.
    """
    digests = {}
    for region in topology.regions if topology.encryption is None else ():
        keys = [
            key
            for _, section, name, value in settings_in(region, "")
            if section == ENCRYPTION and name in _INLINE_KEY_SETTINGS
            for key in (value if isinstance(value, list | tuple) else [value])
        ]
        if keys or _own_key_field(region, "") is None:
            digests[region.name] = sorted({key_digest(str(key)) for key in keys})
    return digests


def key_digest(key: str) -> str:
    """Return a name for a master key that may appear in the unencrypted state."""
    return hashlib.sha256(f"rucket stack key {key.lower()}".encode()).hexdigest()[:16]


def _own_key_field(region: Region, path: str) -> str | None:
    """Return the path of a field that supplies the operator's own master keys, if there is one."""
    for field_path, section, key, _ in settings_in(region, path):
        if section == ENCRYPTION and key in _KEY_SETTINGS:
            return field_path
    match region.kubernetes and region.kubernetes.values:
        case {"encryption": {"existingSecret": name}} if name:
            return f"{path}.kubernetes.values.encryption.existingSecret"
        case {"extraEnv": variables} if "ENCRYPTION__MASTER_KEY" in str(variables):
            return f"{path}.kubernetes.values.extraEnv"
        case _:
            return None
