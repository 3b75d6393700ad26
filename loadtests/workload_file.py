"""Builds a workload from a profile or a TOML file, and from the flags that override its fields."""

from __future__ import annotations

import re
import tomllib
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from loadtests.errors import LoadTestError
from loadtests.workload import BOTO3, GIB, LOCKED, MIB, MINIMAL, PROFILES, REQUEST_NAMES, Workload
from rucket_platform.settings_file.text_file import read_text, read_toml

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping


_SIZE = re.compile(r"(\d{1,15}(?:\.\d{1,9})?) ?(?:([kmg])(i?)b|b)?", re.ASCII)
_OBJECTS_MAX = 100_000_000
_PARTS_MAX = 10_000


class _FieldError(Exception):
    """A value is invalid. `path` contains the field and, for a table, the entry."""

    def __init__(self, reason: str, *path: str) -> None:
        super().__init__(reason)
        self.path = path


def load_workload(source: str, flags: Mapping[str, object]) -> Workload:
    """Return the profile or file named `source`, overridden by the flags that are not None.

    Raises:
        LoadTestError: A value is invalid. The message names the flag, or the line and the field.
        UnreadableFile: The file cannot be read or is not valid TOML.
    """
    path = Path(source)
    if source not in PROFILES and not path.exists():
        raise LoadTestError(
            f"{source} is neither a workload file nor a profile. The profiles are "
            f"{', '.join(PROFILES)}."
        )
    content = {} if source in PROFILES else read_toml(path)
    if source not in PROFILES and not content:
        raise LoadTestError(f"{path} is empty. Set at least one of {', '.join(_PARSERS)}.")
    given = {name: flags[name] for name in _PARSERS if flags.get(name) is not None}
    try:
        workload = _with_fields(PROFILES.get(source, Workload()), content | given)
        _check_consistency(workload)
    except _FieldError as error:
        field, *entry = error.path
        if field in given or field not in content:
            flag = "--size" if field == "sizes" else f"--{field.replace('_', '-')}"
            place = " ".join((flag, *entry))
        else:
            place = f"{path}, line {_line_of(read_text(path), error.path)}: {'.'.join(error.path)}"
        raise LoadTestError(f"{place}: {error}") from None
    return workload


def _with_fields(workload: Workload, fields: Mapping[str, object]) -> Workload:
    for name, value in fields.items():
        if name not in _PARSERS:
            raise _FieldError(f"unknown field. Choose from {', '.join(_PARSERS)}.", name)
        if workload.feature and name not in ("bucket", "prefix", "storage_class", "client"):
            raise _FieldError(f"the requests of the profile {workload.feature} are fixed.", name)
        try:
            workload = replace(workload, **{name: _PARSERS[name](value)})
        except _FieldError as error:
            raise _FieldError(str(error), name, *error.path) from None
    return workload


def _check_consistency(workload: Workload) -> None:
    mix = dict(workload.mix)
    if mix.get("delete", 0) > mix.get("put", 0):
        raise _FieldError(
            "the run would delete all of its objects. Give put at least the same weight.",
            *("mix", "delete"),
        )
    if not workload.objects and mix.keys() - {"create"}:
        raise _FieldError("every operation except create needs preloaded objects.", "objects")
    if "range" in mix and any(low == 0 for (low, _), _ in workload.sizes):
        raise _FieldError("an empty object has no range to read. Remove range from mix.", "sizes")
    if workload.largest_bytes > _PARTS_MAX * workload.part_size:
        raise _FieldError(f"an upload can have at most {_PARTS_MAX:,} parts.", "sizes")
    if workload.feature == LOCKED and workload.bucket:
        raise _FieldError(
            "the profile locked needs its own bucket, because it could leave locked versions.",
            "bucket",
        )


def _line_of(text: str, path: tuple[str, ...]) -> int:
    """Return the line that defines `path`, because tomllib reports no positions for values."""
    lines = text.split("\n")
    for number, line in enumerate(lines, 1):
        if path[-1] not in line or line.lstrip().startswith("#"):
            continue
        try:
            found = tomllib.loads("\n".join(lines[:number])).get(path[0])
        except ValueError:
            return number  # The value continues on the next line.
        if found is not None and (len(path) == 1 or path[1] in str(found)):
            return number
    return 1


def _weights[T](value: object, parse: Callable[[str], T]) -> tuple[tuple[T, float], ...]:
    """Parse a table of weights, or a string such as `get=9,put=1`."""
    entries: list[tuple[str, Any]]
    if isinstance(value, dict):
        entries = list(value.items())
    elif type(value) in (str, int):
        items = (item.partition("=") for item in str(value).split(","))
        entries = [(name.strip(), weight if equals else 1) for name, equals, weight in items]
    else:
        raise _FieldError("expected a table of weights.")
    weights: dict[T, float] = {}
    for name, weight in entries:
        if name in _PARSERS:
            raise _FieldError("move this field above the first table.", name)
        if isinstance(weight, dict):
            raise _FieldError("put a name that contains a dot in quotes.", name)
        try:
            key, number = parse(name), _number(weight, "a weight", 1_000_000_000)
        except _FieldError as error:
            raise _FieldError(str(error), name) from None
        if key in weights:
            raise _FieldError("this entry appears twice.", name)
        weights[key] = number
    if not any(weights.values()):
        raise _FieldError("at least one weight must be greater than 0.")
    return tuple((key, weight) for key, weight in weights.items() if weight)


def _number(value: object, description: str, maximum: int) -> float:
    with suppress(ValueError):
        if 0 <= (number := float(str(value))) <= maximum:
            return number
    raise _FieldError(f"expected {description} from 0 to {maximum:,}, but found {value!r}.")


def _size(value: object) -> int:
    match = _SIZE.fullmatch(str(value).strip().lower())
    if match is None:
        raise _FieldError(f"expected a size such as 512, 4KiB or 1.5MB, but found {value!r}.")
    number, unit, binary = match.groups()
    factor: int = (1024 if binary else 1000) ** " kmg".index(unit or " ")
    return round(float(number) * factor)


def _size_range(text: str) -> tuple[int, int]:
    first, dots, last = text.partition("..")
    low, high = _size(first), _size(last if dots else first)
    if low > high:
        raise _FieldError("write the smaller size first.")
    return low, high


def _operation(name: str) -> str:
    if name not in REQUEST_NAMES:
        raise _FieldError(f"unknown operation. Choose from {', '.join(REQUEST_NAMES)}.")
    return name


def _objects(value: object) -> int:
    count = _number(value, "a count", _OBJECTS_MAX)
    if not count.is_integer():
        raise _FieldError(f"expected a whole number, but found {value!r}.")
    return int(count)


def _popularity(value: object) -> float:
    if value == "uniform":
        return 0.0
    name, colon, exponent = str(value).partition(":")
    if name != "zipf":
        raise _FieldError(f"expected uniform, zipf or zipf:EXPONENT, but found {value!r}.")
    return _number(exponent, "an exponent", 3) if colon else 1.0


def _part_size(value: object) -> int:
    if not 5 * MIB <= (size_bytes := _size(value)) <= 5 * GIB:
        raise _FieldError("S3 accepts parts from 5MiB to 5GiB.")
    return size_bytes


def _bucket(value: object) -> str:
    if not isinstance(value, str) or not re.fullmatch(r"\w[\w.-]{2,254}", value, re.ASCII):
        raise _FieldError(f"expected a bucket name without s3:// or a path, but found {value!r}.")
    return value


def _prefix(value: object) -> str:
    if not isinstance(value, str) or not value.isprintable() or len(value.encode()) > 900:
        raise _FieldError("expected a printable string of at most 900 bytes.")
    segments = value.removesuffix("/").split("/") if value else []
    if {"", ".", ".."} & set(segments):
        raise _FieldError("remove the leading slash and any empty, `.` or `..` segment.")
    return "".join(f"{segment}/" for segment in segments)


def _storage_class(value: object) -> str:
    if not isinstance(value, str) or not re.fullmatch(r"[\w.-]{1,64}", value, re.ASCII):
        raise _FieldError(f"expected a storage class such as STANDARD_IA, but found {value!r}.")
    return value


def _client(value: object) -> object:
    if value not in (MINIMAL, BOTO3):
        raise _FieldError(f"expected {MINIMAL} or {BOTO3}, but found {value!r}.")
    return value


_PARSERS: dict[str, Callable[[object], Any]] = {
    "sizes": lambda value: _weights(value, _size_range),
    "mix": lambda value: _weights(value, _operation),
    "objects": _objects,
    "popularity": _popularity,
    "part_size": _part_size,
    "bucket": _bucket,
    "prefix": _prefix,
    "storage_class": _storage_class,
    "client": _client,
}
