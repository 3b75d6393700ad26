"""Finds all mistakes in a `rucket:topology` object, although validation stops at the first one.

Each invalid field is removed from a copy, or replaced with a valid value if it is required, and the
copy is validated again. Errors that these repairs may have caused are not reported.
"""

from __future__ import annotations

import itertools
import json
import re
from dataclasses import dataclass
from typing import Any, Final

from pydantic import ValidationError

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.settings_file.stack_errors import intended_key, topology_errors
from rucket_platform.settings_file.stack_fields import sections
from rucket_platform.settings_file.stack_models import Stack

INCOMPLETE: Final = "There may be further mistakes in fields that depend on these."

_MISTAKES_MAX: Final = 100
_SECTIONS: Final = dict(sections())
_CONTENTS: Final = ("buckets", "users", "policies", "groups", "roles", "oidc_providers")
# Without one of these fields, much else in the stack means something different.
_FUNDAMENTAL: Final = frozenset(
    {"substrate", "replicate", "hosts", "host", "regions", "nodes", "kubernetes", "bind", "tls"}
)
# Other entries depend on these fields of a bucket or identity.
_SHARED: Final = frozenset({"regions", "copies", "iam", "versioning"})
_REFERENCE: Final = re.compile("not declared|declare it|choose from|unnamed-", re.IGNORECASE)
_DENIAL: Final = {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}
_TRUST: Final = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "root"}}

type Steps = tuple[str | int, ...]


@dataclass(frozen=True, slots=True)
class Mistakes:
    """The mistakes in a topology.

    Attributes:
        is_complete: False if these mistakes prevented a check of other fields.
    """

    errors: tuple[TopologyError, ...]
    is_complete: bool = True


@dataclass(frozen=True, slots=True)
class _Repair:
    """A field that was removed or replaced.

    Attributes:
        name: The previous value, if other fields can refer to it.
    """

    field: Steps
    name: str | None = None


def find_mistakes(config: object) -> Mistakes:
    """Return the independent mistakes in a topology, which consists of JSON values."""
    document = json.loads(json.dumps(config))
    found: list[TopologyError] = []
    repairs: list[_Repair] = []
    is_complete, ports = True, itertools.count(64000, -2)
    while errors := _errors_in(document):
        located = [(error, split_path(error.path, document)) for error in errors]
        reported = [
            error
            for error, steps in located
            if not any(_may_cause(repair, error, steps) for repair in repairs)
        ]
        found += reported
        is_complete &= len(reported) == len(errors)
        before = json.dumps(document)
        for _, steps in located:
            if repair := _repair(document, steps, next(ports)):
                repairs.append(repair)
        if json.dumps(document) == before or len(repairs) >= _MISTAKES_MAX:
            return Mistakes(tuple(found), is_complete=False)
    return Mistakes(tuple(found), is_complete)


def split_path(path: str, document: Any) -> Steps:
    """Split the path of an error into keys and indexes. A key of `document` can contain periods."""
    steps: list[str | int] = []
    while path := path.removeprefix("."):
        if index := re.match(r"\[(\d+)\]", path):
            step: str | int = int(index[1])
            path = path[index.end() :]
        else:
            known = document if isinstance(document, dict) else ()
            keys = [key for key in known if key and re.match(rf"{re.escape(key)}($|[.\[])", path)]
            step = max(keys, key=len, default=path[0] + re.split(r"[.\[]", path[1:])[0])
            path = path[len(step) :]
        steps.append(step)
        document = _child(document, step)
    return tuple(steps)


def _child(value: Any, step: str | int) -> Any:
    if isinstance(value, dict):
        return value.get(step)
    is_item = isinstance(value, list) and isinstance(step, int) and step < len(value)
    return value[step] if is_item else None


def _errors_in(document: Any) -> list[TopologyError]:
    try:
        read_topology(Stack.model_validate(document))
    except ValidationError as error:
        return topology_errors(error)
    except TopologyError as error:
        return [error]
    return []


def _section_name(steps: Steps) -> str:
    return "".join("[]" if isinstance(step, int) else f".{step}" for step in steps).lstrip(".")


def _repair(document: Any, steps: Steps, free_port: int) -> _Repair | None:
    """Remove or replace the field of a section that contains the invalid value."""
    values = list(itertools.accumulate(steps, _child, initial=document))
    depths = [
        depth
        for depth, step in enumerate(steps)
        if isinstance(step, str)
        and isinstance(values[depth], dict)
        and _section_name(steps[:depth]) in _SECTIONS
    ]
    if not depths:
        return None
    depth = depths[-1]
    section, key, fields = steps[:depth], str(steps[depth]), values[depth]
    if key == "settings" and len(steps) > depth + 2 and isinstance(values[depth + 2], dict):
        values[depth + 2].pop(steps[depth + 2], None)
        return _Repair(steps[: depth + 3])
    if _section_name((*section, key, 0)) in _SECTIONS and len(steps) > depth + 1:
        return None  # An entry is invalid as a whole, and removing it would renumber the others.
    previous = fields.pop(key, None)
    if key not in _SECTIONS[_section_name(section)].model_fields:
        if (intended := intended_key((*section, key))) and intended not in fields:
            fields[intended] = previous
            return _Repair((*section, intended))
    elif substitute := _substitute(document, section, key, free_port):
        fields[key] = substitute
    return _Repair((*section, key), str(previous) if key in ("name", "url") else None)


def _substitute(document: Any, section: Steps, key: str, free_port: int) -> Any:
    """Return a valid value for a field that cannot be omitted, or None for other fields."""
    if key == "regions" and section and section[0] in _CONTENTS:
        first = _child(_child(document.get("regions"), 0), "name")
        return None if document.get("replicate") else [first]
    return {
        "name": "-".join(["unnamed", *(str(step) for step in section if isinstance(step, int))]),
        "port": free_port,
        "metrics_port": free_port,
        "document": {"Version": "2012-10-17", "Statement": [_DENIAL]},
        "trust_policy": {"Version": "2012-10-17", "Statement": [_TRUST]},
    }.get(key)


def _may_cause(repair: _Repair, error: TopologyError, steps: Steps) -> bool:
    """Return whether a repair may have caused the error at `steps`, which the file then lacks."""
    if steps[: len(repair.field)] == repair.field[: len(steps)]:
        return True
    key = str(repair.field[-1])
    if repair.name is not None or key in _CONTENTS:
        # It is unknown which of the broken references were meant for the lost names.
        return bool(_REFERENCE.search(error.reason)) or f"{repair.name!r}" in error.reason
    # An error in a field of the same name is the same mistake in another place.
    is_mentioned = key not in steps and key.lower() in re.findall(r"\w+", error.reason.lower())
    entry, repaired_entry = _entry_of(steps), _entry_of(repair.field)
    if repaired_entry is None:
        return is_mentioned or (key in _FUNDAMENTAL and (entry is None or "regions" in steps[1:]))
    if key in _SHARED:
        return is_mentioned or (entry == repaired_entry and key != "versioning")
    return is_mentioned and entry == repaired_entry


def _entry_of(steps: Steps) -> Steps | None:
    """Return the path of the bucket or identity that contains a field, if there is one."""
    start = 2 if steps[:1] == ("regions",) else 0
    is_inside = len(steps) > start + 1 and steps[start] in _CONTENTS
    return steps[: start + 2] if is_inside else None
