"""Translates the ``MINIO_NOTIFY_*`` variables to notification targets.

As in MinIO, an invalid target does not stop the server. The events of a missing target wait for it.

Source: MinIO, ``internal/config/notify/parse.go``.
"""

from __future__ import annotations

import os
import re
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from pydantic import ValidationError

from rucket.config.from_minio.variables import is_off
from rucket.config.tables.notifications import NotificationSettings

if TYPE_CHECKING:
    from rucket.config.from_minio.variables import Variables
    from rucket.config.sources import Values

_CLIENT: Final = {"client_cert": "CLIENT_CERT", "client_key": "CLIENT_KEY"}
_SETTINGS: Final = {
    "webhook": {"url": "ENDPOINT", "auth_token": "AUTH_TOKEN", **_CLIENT},
    "nats": {
        "address": "ADDRESS",
        "subject": "SUBJECT",
        "username": "USERNAME",
        "password": "PASSWORD",
        "token": "TOKEN",
        "tls": "TLS",
        "jetstream": "JETSTREAM",
        "ca_file": "CERT_AUTHORITY",
        **_CLIENT,
    },
    "redis": {
        "address": "ADDRESS",
        "key": "KEY",
        "username": "USER",
        "password": "PASSWORD",
        "structure": "FORMAT",
    },
    "mqtt": {"broker": "BROKER", "topic": "TOPIC", "username": "USERNAME", "password": "PASSWORD"},
}
"""The last word of the variable for each setting, by target type."""

_ENABLE: Final = re.compile(rf"MINIO_NOTIFY_({'|'.join(_SETTINGS).upper()})_ENABLE(_.+)?")
_UNSUPPORTED: Final = {"nats": ("STREAMING", "USER_CREDENTIALS")}
_STRUCTURES: Final = {"namespace": "hash", "access": "list"}
_SCHEMES: Final = {"tcp": "mqtt", "ssl": "mqtts", "tls": "mqtts", "tcps": "mqtts"}
_NATS_PORT: Final = 4222


def notification_targets(variables: Variables, warnings: list[str]) -> Values:
    """Returns the enabled targets. As in MinIO, an unnamed target is called ``_``."""
    targets: dict[str, list[object]] = {}
    for variable in sorted(variables.values):
        found = _ENABLE.fullmatch(variable)
        if found is None or is_off(variables.values[variable]):
            continue
        variables.used.add(variable)
        kind = found[1].lower()
        try:
            target = _target(kind, found[2] or "", variables)
        except ValueError as error:
            warnings.append(f"The notification target of {variable} is left out: {error}.")
        else:
            targets.setdefault(kind, []).append(target)
    return {"notifications": dict(targets)} if targets else {}


def _target(kind: str, suffix: str, variables: Variables) -> dict[str, object]:
    """Returns the settings of a target, or raises ValueError with the reason why it cannot work."""
    prefix = f"MINIO_NOTIFY_{kind.upper()}_"
    names = {key: f"{prefix}{word}{suffix}" for key, word in _SETTINGS[kind].items()}
    given = {key: text for key, name in names.items() if (text := variables.get(name))}
    for word in _UNSUPPORTED.get(kind, ()):
        if (text := variables.get(f"{prefix}{word}{suffix}")) and not is_off(text):
            raise ValueError(f"Rucket does not support {prefix}{word}{suffix}")
    for key in ("ca_file", *_CLIENT):
        if key in given and not os.access(given[key], os.R_OK):
            raise ValueError(f"the file in {names[key]} cannot be read")
    if kind == "webhook" and "url" not in given:
        raise ValueError(f"{names['url']} is not set")
    values = {"name": suffix[1:] or "_", "format": "minio", **given, **_converted(kind, given)}
    try:
        (target,) = NotificationSettings.model_validate({kind: [values]}).targets
    except ValidationError as error:
        details = error.errors()[0]
        name = next((names[str(each)] for each in details["loc"] if each in names), None)
        reason = details["msg"].removeprefix("Value error, ")
        raise ValueError(reason if name is None else f"{name}: {reason}") from None
    if target.LIBRARY and find_spec(target.LIBRARY) is None:
        raise ValueError(target.missing_library)
    return values


def _converted(kind: str, given: dict[str, str]) -> dict[str, object]:
    """Returns the values that MinIO and Rucket write differently."""
    if kind == "redis":
        text = given.get("structure", "namespace").lower()
        return {"structure": _STRUCTURES.get(text, text)}
    if kind == "mqtt" and "broker" in given:
        scheme, separator, rest = given["broker"].partition("://")
        return {"broker": _SCHEMES.get(scheme, scheme) + separator + rest}
    if kind == "nats" and "address" in given:
        address = given["address"]
        has_files = "ca_file" in given or "client_cert" in given  # They imply TLS in MinIO.
        return {
            "address": address if re.search(r":\d+$", address) else f"{address}:{_NATS_PORT}",
            "tls": has_files or not is_off(given.get("tls", "off")),
            "jetstream": not is_off(given.get("jetstream", "off")),
        }
    return {}
