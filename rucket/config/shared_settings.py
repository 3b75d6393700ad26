"""Selects the settings that all nodes must share (`rucket.state.keys.shared_settings`).

The result is stored and reaches backups. A secret that a person may have chosen therefore appears
only as an HMAC under a key that is derived from the cluster secret. KMS keys and sealing keys have
256 random bits, so their fingerprints need no such key.
"""

from __future__ import annotations

import hmac
import json
from typing import TYPE_CHECKING, Final

from rucket.model.rotating_key import accepted_keys, sealing_key_id
from rucket.service.encryption.key_ring import KEY_ID_SIZE_BYTES, derive
from rucket.state.keys.shared_settings import (
    ROOT_KEY,
    SEALING_KEY,
    issuer_setting,
    kms_setting,
    user_setting,
)

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.state.keys.shared_settings import Value

_PURPOSE: Final = "shared settings"
_KMS_KEY_ID_INFO: Final = b"rucket named key id v1"
_FINGERPRINT_SIZE_BYTES: Final = 12

SHARED_CLUSTER_SETTINGS: Final = (
    "copies",
    "fragments",
    "fragments_from_bytes",
    "fragments_per",
    "level",
    "levels",
    "out_after_s",
    "placement",
    "repair_fill_max",
)
_ISSUER_FIELDS: Final = {"audiences", "groups_claim", "group_map", "policies_claim", "account"}


def shared_values(settings: Settings, sealing_key: bytes) -> dict[str, Value]:
    """Returns the values that a node declares, by the name of their setting.

    A single server and a machine have only one file, which decides everything but the KMS keys.
    """
    values: dict[str, Value] = {
        kms_setting(name): (derive(key, _KMS_KEY_ID_INFO, KEY_ID_SIZE_BYTES),)
        for name, key in settings.storage.encryption.named_keys().items()
    }
    if not settings.cluster.is_enabled or settings.is_one_machine:
        return values
    keys = settings.cluster.derive_keys(_PURPOSE)

    def fingerprint(*parts: object) -> Value:
        text = _text(parts)
        return tuple(hmac.digest(key, text, "sha256")[:_FINGERPRINT_SIZE_BYTES] for key in keys)

    values[SEALING_KEY] = tuple(
        bytes.fromhex(sealing_key_id(key)) for key in accepted_keys(sealing_key)
    )
    for user in settings.auth.configured_users():
        secret = fingerprint(user.access_key_id, user.secret_access_key)
        if user.is_root:
            values[ROOT_KEY] = secret
            continue
        values[user_setting(user.name, "access_key")] = (user.access_key_id.encode(),)
        values[user_setting(user.name, "secret_key")] = secret
        values[user_setting(user.name, "canonical_id")] = (user.canonical_id.encode(),)
        if user.email:
            values[user_setting(user.name, "email")] = (user.email.encode(),)
    for issuer in settings.auth.issuers:
        values[issuer_setting(issuer.url)] = fingerprint(issuer.model_dump(include=_ISSUER_FIELDS))
    if settings.geo.secret is not None:
        values["geo.secret"] = fingerprint(settings.geo.secret.get_secret_value())
    plain = {
        **{f"cluster.{name}": getattr(settings.cluster, name) for name in SHARED_CLUSTER_SETTINGS},
        "audit": sorted(settings.audit.sink_names),
        "server.admin_networks": sorted(settings.server.admin_networks),
        "storage.encryption.enabled": settings.storage.encryption.enabled,
    }
    return values | {name: (_text(value),) for name, value in plain.items()}


def _text(value: object) -> bytes:
    return json.dumps(value, sort_keys=True).encode()
