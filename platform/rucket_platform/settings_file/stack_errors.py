"""Converts pydantic's validation errors to messages that refer to the stack file's fields."""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_fields import sections
from rucket_platform.topology import SECRET_SETTINGS

if TYPE_CHECKING:
    from pydantic import ValidationError
    from pydantic_core import ErrorDetails

_SECRET_KEYS = {*SECRET_SETTINGS, "credentials", "key", "tls"}
_EXPECTED = {
    "string_type": "a text string",
    "int_type": "a whole number",
    "float_type": "a number",
    "bool_type": "true or false",
    "setting_type": "a text string, a number, true, false or a list of strings",
    **dict.fromkeys(("model_type", "dict_type", "mapping_type"), "a mapping"),
    **dict.fromkeys(("is_instance_of", "sequence_str", "list_type"), "a list"),
}


def topology_errors(error: ValidationError) -> list[TopologyError]:
    """Convert the validation problems, starting with the unknown keys.

    A missing key is not reported if an unknown key is its misspelling.
    """
    problems = sorted(error.errors(), key=lambda one: one["type"] != "extra_forbidden")
    unknown = [one["loc"] for one in problems if one["type"] == "extra_forbidden"]
    intended = {(*location[:-1], intended_key(location)) for location in unknown}
    return [
        TopologyError(_path(one["loc"]), _reason(one))
        for one in problems
        if one["type"] != "missing" or one["loc"] not in intended
    ]


def intended_key(location: tuple[int | str, ...]) -> str | None:
    """Return the valid key that an unknown key resembles, if there is one."""
    word = re.sub(r"\W", "_", str(location[-1]))
    return next(iter(difflib.get_close_matches(word, _valid_keys(location), n=1)), None)


def _path(location: tuple[int | str, ...]) -> str:
    path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
    return path.removeprefix(".") or "rucket:topology"


def _reason(problem: ErrorDetails) -> str:
    kind, value = problem["type"], problem["input"]
    if kind == "missing":
        return "this field is missing"
    if kind == "extra_forbidden":
        return _unknown_key(problem["loc"])
    if kind == "literal_error":
        expected = str(problem["ctx"]["expected"]).replace("'", "")
        expected = f"one of {expected}" if "," in expected else expected
    elif kind in _EXPECTED:
        expected = _EXPECTED[kind]
    else:
        return problem["msg"]
    reason = f"the value must be {expected}, not {_describe_value(value, problem['loc'])}"
    if kind == "string_type" and isinstance(value, int | float):
        return f"{reason}. Put the value in quotes"
    if kind == "setting_type" and isinstance(value, Mapping):
        section = ".".join(map(str, problem["loc"][-2:]))
        return f'{reason}. Write a nested section as a single key of `settings`: "{section}"'
    return reason


def _unknown_key(location: tuple[int | str, ...]) -> str:
    hint = f" (did you mean {key}?)" if (key := intended_key(location)) else ""
    return f"this is not a valid key{hint}. The valid keys are {', '.join(_valid_keys(location))}"


def _valid_keys(location: tuple[int | str, ...]) -> list[str]:
    parent = "".join("[]" if isinstance(part, int) else f".{part}" for part in location[:-1])
    return sorted(dict(sections())[parent.removeprefix(".")].model_fields)


def _describe_value(value: object, location: tuple[int | str, ...]) -> str:
    """Format a value for an error message. If it could contain a secret, show only its type."""
    if isinstance(value, Mapping):
        return "a mapping"
    if isinstance(value, list | tuple):
        return "a list" if location[-3:-2] != ("settings",) else "a list with other values"
    if value is None:
        return "null"
    if not _SECRET_KEYS.isdisjoint(location) and not isinstance(value, bool):
        return "a string" if isinstance(value, str) else "a number"
    return repr(value)
