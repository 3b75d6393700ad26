"""Validates the `encryption` section against the other sources of master keys."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.setting_checks import settings_in

if TYPE_CHECKING:
    from rucket_platform.topology.model import Region, Topology

ENCRYPTION = "storage.encryption"
"""The section of `rucket.toml` with the master keys."""

_KEY_SETTINGS = ("master_key", "previous_keys", "key_file")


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


def regions_without_keys(topology: Topology) -> list[str]:
    """Return the names of the regions whose nodes get no master key."""
    if topology.encryption is not None:
        return []
    return [region.name for region in topology.regions if _own_key_field(region, "") is None]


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
