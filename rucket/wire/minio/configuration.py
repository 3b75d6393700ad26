"""Refuses ``mc admin config set``, ``get`` and ``reset``, and names the equivalent settings."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.wire.minio.call import Route
from rucket.wire.minio.errors import MinioError

if TYPE_CHECKING:
    from rucket.wire.minio.call import AdminCall

EQUIVALENTS: Final = {
    "api": "[server]",
    "api cors_allow_origin": "server.cors_origins",
    "api requests_max": "server.requests_in_flight_max",
    "api stale_uploads_cleanup_interval": "storage.lifecycle.interval_s",
    "api stale_uploads_expiry": "storage.lifecycle.idle_upload_s",
    "audit_kafka": "[audit]",
    "audit_webhook": "[audit]",
    "browser": "[console]",
    "heal": "[storage.scrub]",
    "identity_openid": "[[auth.issuers]] and [console.oidc]",
    "logger_webhook": "[logging]",
    "region": "server.region",
    "scanner": "[storage.scrub] and [storage.lifecycle]",
    "site": "server.region",
    "storage_class": "[cluster]",
}
"""Rucket's settings, by MinIO's subsystem or by subsystem and key."""

_TARGET_KEYS: Final = {
    "notify_amqp": "url, exchange, routing_key",
    "notify_kafka": "brokers, topic",
    "notify_mqtt": "broker, topic",
    "notify_nats": "address, subject",
    "notify_redis": "address, key, structure",
    "notify_webhook": "url",
}
_SUBSYSTEM: Final = re.compile(r"\s*([a-z_]*)(?::([A-Za-z0-9_-]{1,64}))?")


def advice_for(command: str) -> str:
    """Explains what replaces ``SUBSYSTEM[:NAME] KEY=VALUE …``. Values are never repeated."""
    found = _SUBSYSTEM.match(command)
    assert found is not None, "the pattern matches the empty string"
    subsystem, name = found.groups()
    if subsystem in _TARGET_KEYS:
        advice = (
            f"Add [[notifications.{subsystem.removeprefix('notify_')}]] to the settings, with "
            f'name = "{name or "_"}", {_TARGET_KEYS[subsystem]} and format = "minio"'
        )
        if subsystem == "notify_webhook":
            suffix = f"_{name}" if name else ""
            advice += (
                f". With `rucket server`, set MINIO_NOTIFY_WEBHOOK_ENABLE{suffix}=on and "
                f"MINIO_NOTIFY_WEBHOOK_ENDPOINT{suffix} instead"
            )
        return f"{advice}. Then restart the server"
    if subsystem.startswith("notify_"):
        return (
            "Define a webhook, Kafka, AMQP, NATS, Redis or MQTT target under [notifications] in "
            "the settings"
        )
    if subsystem not in EQUIVALENTS:
        return "This subsystem has no equivalent in Rucket's settings"
    keys = (f"{subsystem} {word.partition('=')[0]}" for word in command.split()[1:])
    settings = sorted({EQUIVALENTS[key] for key in keys if key in EQUIVALENTS})
    named = " and ".join(settings) or EQUIVALENTS[subsystem]
    return f"Use {named} in the settings, and restart the server"


async def _refuse(call: AdminCall) -> None:
    command = call.body.decode(errors="replace") or call.request.query.get("key", "")
    message = f"Rucket does not support `mc admin config`. {advice_for(command)}"
    raise MinioError("NotImplemented", message, HTTPStatus.NOT_IMPLEMENTED)


REFUSED_ROUTES: Final = {
    "PUT set-config-kv": Route(_refuse, decrypts=True),
    "DELETE del-config-kv": Route(_refuse, decrypts=True),
    "GET get-config-kv": Route(_refuse),
}
