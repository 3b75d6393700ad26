"""The minimal provider schema that the engine needs: resource types, inputs and outputs."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from rucket_platform.provider.schema.component_schema import (
    COMPONENT,
    DEPLOYMENT_TYPE,
    component_types,
)
from rucket_platform.resources import product_version
from rucket_platform.topology import BUCKET_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform.provider.resource_kind import ResourceKind

PACKAGE = "rucket"
VERSION = product_version()

_ANY: dict[str, object] = {"$ref": "pulumi.json#/Any"}
_TEXT = {"type": "string"}
_TYPES: dict[str, dict[str, object]] = {
    **dict.fromkeys((*BUCKET_SETTINGS, "logging", "replication"), _ANY),
    "alertmanagers": {"type": "array", "items": _TEXT},
    "chart_secret": {"type": "object", "additionalProperties": _TEXT},
    "chart_secrets": {"type": "array", "items": _ANY},
    "client_ids": {"type": "array", "items": _TEXT},
    "command": {"type": "array", "items": _TEXT},
    "connection": {"type": "object", "additionalProperties": _ANY},
    "connections": {"type": "object", "additionalProperties": _ANY},
    "contents": {"type": "object", "additionalProperties": _ANY},
    "document": _ANY,
    "declared_keys": {"type": "object", "additionalProperties": _ANY},
    "endpoints": {"type": "array", "items": _TEXT},
    "force_destroy": {"type": "boolean"},
    "grafana_port": {"type": "integer"},
    "has_contents": {"type": "boolean"},
    "host": {"type": "object", "additionalProperties": _ANY},
    "hosts": {"type": "object", "additionalProperties": _ANY},
    "in_kubernetes": {"type": "boolean"},
    "inherited": {"type": "array", "items": _ANY},
    "is_record": {"type": "boolean"},
    "key_count": {"type": "integer"},
    "key_ids": {"type": "object", "additionalProperties": _ANY},
    "key_version": {"type": "integer"},
    "layout": {"type": "object", "additionalProperties": _ANY},
    "layouts": {"type": "array", "items": _ANY},
    "max_session_s": {"type": "integer"},
    "members": {"type": "array", "items": _TEXT},
    "metrics_port": {"type": "integer"},
    "more_names": {"type": "array", "items": _TEXT},
    "names": {"type": "object", "additionalProperties": _ANY},
    "nodes": {"type": "array", "items": _ANY},
    "number": {"type": "integer"},
    "owner": {"type": "object", "additionalProperties": _TEXT},
    "peers": {"type": "array", "items": _ANY},
    "policies": {"type": "array", "items": _TEXT},
    "port": {"type": "integer"},
    "proxy_protocol": {"type": "array", "items": _TEXT},
    "regions": {"type": "array", "items": _TEXT},
    "root_disk_paths": {"type": "array", "items": _TEXT},
    "scraped": {"type": "array", "items": _TEXT},
    "sections": {"type": "object", "additionalProperties": _ANY},
    "shared": {"type": "array", "items": _ANY},
    "start_timeout_s": {"type": "number"},
    "thumbprints": {"type": "array", "items": _TEXT},
    "trust_policy": _ANY,
    "users": {"type": "object", "additionalProperties": _ANY},
    "values": {"type": "object", "additionalProperties": _ANY},
}


def schema(kinds: Iterable[ResourceKind]) -> str:
    """Return the schema as JSON."""
    texts = ("endpoint", "other_endpoints", "s3_region", "access_key_id", "authority")
    connection = dict.fromkeys((*texts, "declared_elsewhere"), _TEXT)
    connection["secret_access_key"] = {"type": "string", "secret": True}  # type: ignore[dict-item]
    return json.dumps(
        {
            "name": PACKAGE,
            "version": VERSION,
            "provider": {"inputProperties": connection},
            "resources": {
                DEPLOYMENT_TYPE: COMPONENT,
                **{kind.token: _resource(kind) for kind in kinds},
            },
            "types": component_types(),
        }
    )


def _resource(kind: ResourceKind) -> dict[str, object]:
    properties = {
        key: {**_TYPES.get(key, _TEXT), **({"secret": True} if key in kind.secrets else {})}
        for key in kind.inputs
    }
    return {
        "inputProperties": properties,
        "requiredInputs": [key for key, required in kind.inputs.items() if required],
        "properties": properties,
    }
