"""The JSON Schema of a stack file, for completion and validation in editors."""

from __future__ import annotations

from importlib.resources import files
from typing import Any

from rucket_platform.settings_file.admin_fields import AdminFields
from rucket_platform.settings_file.stack_models import Stack

SCHEMA_FILE = files("rucket_platform.settings_file") / "stack.schema.json"
"""The packaged copy of `stack_schema()`."""


def stack_schema() -> dict[str, Any]:
    """Return the schema of a whole `Pulumi.STACK.yaml`. Keys of other packages are allowed."""
    stack = Stack.model_json_schema()
    definitions = {**stack.pop("$defs"), "Stack": stack}
    # Pydantic lists inherited fields first, but readers expect a bucket to begin with its name.
    bucket = definitions["Bucket"]["properties"]
    bucket.update({name: bucket.pop(name) for name in AdminFields.model_fields})
    for model in definitions.values():
        for field in model["properties"].values():
            field.pop("title", None)
            field["description"] = " ".join(field["description"].split())
    # An empty default gives a missing list the same error message as an empty one.
    stack["required"] = ["regions"]
    del stack["properties"]["regions"]["default"]
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Rucket stack file",
        "type": "object",
        "properties": {
            "config": {
                "type": "object",
                "properties": {"rucket:topology": {"$ref": "#/$defs/Stack"}},
            }
        },
        "$defs": definitions,
    }
