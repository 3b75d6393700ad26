"""The schema of the `Deployment` component, whose types are derived from the stack file's."""

from __future__ import annotations

import json
from importlib.resources import files
from typing import Any

DEPLOYMENT_TYPE = "rucket:platform:Deployment"

_MODULE = "rucket:topology:"
_ANY = {"$ref": "pulumi.json#/Any"}
_TEXT = {"type": "string"}
_MAP = {"type": "object", "additionalProperties": _ANY}
_SCALARS = ("string", "integer", "number", "boolean")
_TEXTS = {"type": "array", "items": _TEXT}
_KEY = {"access_key_id": _TEXT, "secret_access_key": {**_TEXT, "secret": True}}


def _map_of(name: str) -> dict[str, Any]:
    return {"type": "object", "additionalProperties": {"$ref": f"#/types/{_MODULE}{name}"}}


# Pulumi YAML can select only the properties that the schema declares.
_OUTPUT_TYPES: dict[str, dict[str, Any]] = {
    "DeployedKey": _KEY,
    "DeployedUser": {
        "canonical_id": _TEXT,
        "access_keys": {"type": "array", "items": {"$ref": f"#/types/{_MODULE}DeployedKey"}},
    },
    "DeployedPods": dict.fromkeys(("namespace", "context"), _TEXT),
    "DeployedRegion": {
        **_KEY,
        **dict.fromkeys(("endpoints", "metrics", "consoles"), _TEXTS),
        **dict.fromkeys(("s3_region", "authority"), _TEXT),
        "users": _map_of("DeployedUser"),
        "roles": {"type": "object", "additionalProperties": _TEXT},
        "kubernetes": {"$ref": f"#/types/{_MODULE}DeployedPods"},
    },
}

COMPONENT: dict[str, Any] = {
    "isComponent": True,
    "description": "A Rucket deployment of one or more regions. Declare it once per stack.",
    "inputProperties": {
        "topology": {
            "$ref": f"#/types/{_MODULE}Stack",
            "description": "The same fields as `rucket:topology` in a stack file.",
        },
        "addresses": {
            **_map_of("HostAddress"),
            "description": "The addresses of hosts that other resources create, by host name.",
        },
        "names": {
            "type": "array",
            "items": _TEXT,
            "description": "Additional names for the TLS certificates.",
        },
    },
    "requiredInputs": ["topology"],
    "properties": {
        "regions": {
            **_map_of("DeployedRegion"),
            "description": "The endpoints and credentials of each region.",
        },
        "endpoints": {
            "type": "object",
            "additionalProperties": _TEXTS,
            "description": "The URLs of each region's nodes. Unlike `regions`, this is not secret.",
        },
        "endpoint": {**_TEXT, "description": "The URL of the load balancer, if there is one."},
        "monitoring": {
            "type": "object",
            "additionalProperties": _TEXT,
            "description": "The URLs of Prometheus and Grafana.",
        },
        "summary": {**_MAP, "description": "Export this as `rucket`, so that rucketctl works."},
    },
    "required": ["regions", "endpoints", "summary"],
}


def component_types() -> dict[str, Any]:
    """Return the object types that the component's inputs and outputs refer to."""
    # The packaged file loads much faster than the models from which it was generated.
    file = files("rucket_platform.settings_file") / "stack.schema.json"
    models = json.loads(file.read_bytes())["$defs"]
    models["HostAddress"] = {
        "description": "The addresses and the public SSH key of a host.",
        "properties": dict.fromkeys(
            ("address", "private_address", "host_key", "replication_address"), _TEXT
        ),
        "required": ["address"],
    }
    outputs = {
        _MODULE + name: {"type": "object", "properties": properties}
        for name, properties in _OUTPUT_TYPES.items()
    }
    return outputs | {
        _MODULE + name: {
            "type": "object",
            "description": model.get("description", ""),
            "properties": {
                key: {**_pulumi_type(field), "description": field.get("description", "")}
                for key, field in model["properties"].items()
            },
            "required": model.get("required", []),
        }
        for name, model in models.items()
    }


def _pulumi_type(field: dict[str, Any]) -> dict[str, Any]:
    """Convert a JSON Schema. Unions and free-form documents are left to Rucket's validation."""
    if "$ref" in field:
        return {"$ref": f"#/types/{_MODULE}{field['$ref'].rpartition('/')[2]}"}
    if "anyOf" in field:
        # Pulumi has its own notions of absent and encrypted values.
        choices = [
            choice
            for choice in field["anyOf"]
            if choice.get("type") != "null" and choice.get("required") != ["secure"]
        ]
        return _pulumi_type(choices[0]) if len(choices) == 1 else _ANY
    if field.get("type") == "array":
        return {"type": "array", "items": _pulumi_type(field.get("items", {}))}
    return {"type": field["type"]} if field.get("type") in _SCALARS else _ANY
