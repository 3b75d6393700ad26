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

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform.provider.resource_kind import ResourceKind

PACKAGE = "rucket"
EXECUTABLE = f"pulumi-resource-{PACKAGE}"
VERSION = product_version()

_ANY: dict[str, object] = {"$ref": "pulumi.json#/Any"}
_TEXT = {"type": "string"}
_TYPES: dict[str, dict[str, object]] = {
    "alertmanagers": {"type": "array", "items": _TEXT},
    "chart_secret": {"type": "object", "additionalProperties": _TEXT},
    "chart_secrets": {"type": "array", "items": _ANY},
    "command": {"type": "array", "items": _TEXT},
    "connection": {"type": "object", "additionalProperties": _ANY},
    "connections": {"type": "object", "additionalProperties": _ANY},
    "contents": {"type": "object", "additionalProperties": _ANY},
    "declared_keys": {"type": "object", "additionalProperties": _ANY},
    "endpoints": {"type": "array", "items": _TEXT},
    "grafana_port": {"type": "integer"},
    "has_contents": {"type": "boolean"},
    "host": {"type": "object", "additionalProperties": _ANY},
    "hosts": {"type": "object", "additionalProperties": _ANY},
    "in_kubernetes": {"type": "boolean"},
    "items": {"type": "object", "additionalProperties": _ANY},
    "key_ids": {"type": "object", "additionalProperties": _ANY},
    "key_version": {"type": "integer"},
    "layout": {"type": "object", "additionalProperties": _ANY},
    "layouts": {"type": "array", "items": _ANY},
    "members": {"type": "array", "items": _TEXT},
    "metrics_port": {"type": "integer"},
    "more_names": {"type": "array", "items": _TEXT},
    "names": {"type": "object", "additionalProperties": _ANY},
    "nodes": {"type": "array", "items": _ANY},
    "owner": {"type": "object", "additionalProperties": _TEXT},
    "port": {"type": "integer"},
    "proxy_protocol": {"type": "array", "items": _TEXT},
    "regions": {"type": "array", "items": _TEXT},
    "root_disk_paths": {"type": "array", "items": _TEXT},
    "scraped": {"type": "array", "items": _TEXT},
    "sections": {"type": "object", "additionalProperties": _ANY},
    "start_timeout_s": {"type": "number"},
    "values": {"type": "object", "additionalProperties": _ANY},
}


def schema(kinds: Iterable[ResourceKind]) -> str:
    """Return the schema as JSON."""
    return json.dumps(
        {
            "name": PACKAGE,
            "version": VERSION,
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
