"""The base class and shared field types of the configuration tables."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BaseModel, ConfigDict, SecretStr, model_validator

from rucket.model.encoding.bind_address import parse_bind_address
from rucket.net.cluster.member_identity import NO_PEER_KEY
from rucket.validation.units import parse_quantity

SHARED_SECRET_LENGTH_MIN: Final = 32
_PEER_KEY_COUNT_MAX: Final = 4


class Section(BaseModel):
    """An immutable configuration table that rejects unknown keys. Sizes and durations may have
    units.
    """

    model_config = ConfigDict(
        extra="forbid", frozen=True, validate_default=True, hide_input_in_errors=True
    )

    @model_validator(mode="before")
    @classmethod
    def _parse_units(cls, values: Any) -> Any:
        if not isinstance(values, Mapping):
            return values
        return {name: parse_quantity(str(name), value) for name, value in values.items()}


def _check_length(secret: SecretStr) -> SecretStr:
    if len(secret) < SHARED_SECRET_LENGTH_MIN:
        raise ValueError(
            f"the secret has {len(secret)} characters, but needs at least "
            f"{SHARED_SECRET_LENGTH_MIN}. Generate a secret with `openssl rand -hex 32`"
        )
    return secret


SharedSecret = Annotated[SecretStr, AfterValidator(_check_length)]
"""A secret that servers use to authenticate each other."""


def _check_peer_keys(keys: tuple[SecretStr, ...]) -> tuple[SecretStr, ...]:
    if not 1 <= len(keys) <= _PEER_KEY_COUNT_MAX:
        raise ValueError(
            f"{len(keys)} peer keys are configured. Specify 1 to {_PEER_KEY_COUNT_MAX} keys, or "
            "remove the setting"
        )
    for number, key in enumerate(keys, 1):
        if len(key) < SHARED_SECRET_LENGTH_MIN and key.get_secret_value() != NO_PEER_KEY:
            raise ValueError(
                f"key {number} has {len(key)} characters, which is too short. Use at least "
                f'{SHARED_SECRET_LENGTH_MIN} characters, or the special value "{NO_PEER_KEY}". '
                "Generate a key with `openssl rand -hex 32`"
            )
    return keys


PeerKeys = Annotated[tuple[SecretStr, ...], AfterValidator(_check_peer_keys)]
"""Peer authentication keys, which can be rotated without downtime."""

INITIAL_SECRET: Final = SecretStr("initial")
"""The entry of `cluster.active_secrets` that stands for `cluster.secret`."""


def _check_active_secrets(secrets: tuple[SecretStr, ...]) -> tuple[SecretStr, ...]:
    if not 1 <= len(secrets) <= _PEER_KEY_COUNT_MAX:
        raise ValueError(
            f"{len(secrets)} secrets are configured. Specify 1 to {_PEER_KEY_COUNT_MAX} secrets"
        )
    return tuple(each if each == INITIAL_SECRET else _check_length(each) for each in secrets)


ActiveSecrets = Annotated[tuple[SecretStr, ...], AfterValidator(_check_active_secrets)]
"""The cluster secrets that a node accepts, starting with the secret that it uses."""

NO_PEER_KEYS: Final = (SecretStr(NO_PEER_KEY),)


def _parse_address(text: str) -> str:
    return str(parse_bind_address(text)) if text else ""


OptionalAddress = Annotated[str, AfterValidator(_parse_address)]
"""A host and port, or an empty string if unset."""
