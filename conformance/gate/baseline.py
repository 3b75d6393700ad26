"""The baseline file. It says which parts of the gate run, and what each part must find."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Annotated, Any, Literal

import msgspec

from conformance.errors import ResultsError
from conformance.expectations import KnownFailures, toml_string
from conformance.selection import Selection
from loadtests.comparison.changes import TOLERANCE_PERCENT
from rucket_platform.settings_file.text_file import read_toml

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path

type _Count = Annotated[int, msgspec.Meta(ge=1)]
type _Percent = Annotated[float, msgspec.Meta(ge=0, le=10_000)]
type _Name = Annotated[str, msgspec.Meta(pattern=r"\S")]

_DEFAULT_TOLERANCE_PERCENT_MAX = 100
"""However noisy the recording was, a doubled latency never passes by default."""

_BARE_KEY = re.compile(r"[A-Za-z0-9_-]+")
_HEADING = """\
# The baseline of `rucketctl gate run`. Review it, and replace the generated reasons with your own.
# `rucketctl gate record` keeps the selection and the reasons, but no comments.
"""
_COMMENTS = {
    "checks.require": "These checks must keep passing, apart from their accepted differences.",
    "checks.accept": "The store differs from S3 in these ways. Delete a line to make it fail.",
    "conformance.skip": "These tests do not run.",
    "conformance.known": "These tests may fail. All other tests must pass.",
    "load.tolerance_percent": "How much worse a median or the throughput may get.",
    "load.allow_skips": "Whether the gate passes although a slowdown could not be ruled out.",
    "load.noise_percent": "The rest was measured. This is the default tolerance, up to 100.",
    "load.generator_ms": "The generator's time per request, which shows the speed of the machine.",
    "load.settings": "In the tables of the rounds, a round without the operation has nan.",
}


class _Table(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    pass


class Checks(_Table, frozen=True):
    """The checks of `verify`. The names have the same meaning as in a requirements file."""

    only: tuple[_Name, ...] = ()
    skip: tuple[_Name, ...] = ()
    require: tuple[_Name, ...] = ()
    accept: dict[_Name, str] = {}


class Tests(_Table, frozen=True):
    """The tests of s3-tests. The selection has the same meaning as in `conformance run`."""

    select: Selection = Selection.D0
    match: str = ""
    every: _Count = 1
    single_account: bool = True
    stock_settings: bool = True
    skip: tuple[str, ...] = ()
    known: tuple[KnownFailures, ...] = ()

    @property
    def causes(self) -> dict[str, str]:
        """The cause of each known failure."""
        return {test: group.cause for group in self.known for test in group.tests}


class Load(_Table, frozen=True):
    """A load, and the `Spread` of its recorded run.

    Attributes:
        workload: A profile, or the path of a workload file relative to the baseline.
        noise_percent: The smallest tolerance that a run as noisy as the recorded run can meet.
        generator_ms: The time per request that the generator ran or waited for a core.
    """

    workload: _Name
    rate: Annotated[float, msgspec.Meta(gt=0)] | None = None
    concurrency: _Count | None = None
    duration_s: _Count = 60
    tolerance_percent: _Percent | None = None
    allow_skips: bool = False
    noise_percent: _Percent = TOLERANCE_PERCENT
    generator_ms: Annotated[float, msgspec.Meta(gt=0, le=1e9)] | None = None
    settings: dict[str, str] = {}
    rounds: dict[str, dict[str, list[float]]] = {}

    @property
    def tolerance(self) -> float:
        """The percentage by which a median or the throughput may get worse."""
        if self.tolerance_percent is not None:
            return self.tolerance_percent
        return min(self.noise_percent, _DEFAULT_TOLERANCE_PERCENT_MAX)

    def __post_init__(self) -> None:
        values = (one for each in self.rounds.values() for row in each.values() for one in row)
        if any(one < 0 or math.isinf(one) for one in values):
            raise ValueError("a round has a negative or infinite figure")


class Baseline(_Table, frozen=True):
    """The contents of a baseline file. A part that is None does not run.

    Attributes:
        product: The store that was recorded, for the reader.
    """

    format: Literal[1]
    product: str = ""
    checks: Checks = Checks()
    conformance: Tests | None = None
    load: Load | None = None


def read_baseline(path: Path) -> Baseline:
    """Read a baseline file.

    Raises:
        UnreadableFile: The file is missing, or is not TOML.
        ResultsError: The file is not a valid baseline.
    """
    try:
        return msgspec.convert(read_toml(path), Baseline)
    except msgspec.ValidationError as error:
        raise ResultsError(
            f"{path} is not a valid baseline: {error}. Correct it, or delete it and run "
            "`rucketctl gate record`."
        ) from error


def to_toml(baseline: Baseline) -> str:
    """Serialize a baseline with one name on each line, so that a change is easy to review."""
    return _HEADING + "".join(f"{line}\n" for line in _lines(msgspec.to_builtins(baseline), ""))


def _lines(table: Mapping[str, Any], path: str) -> Iterator[str]:
    def comment(key: str) -> list[str]:
        return [f"# {text}"] if (text := _COMMENTS.get(path + key)) else []

    children: dict[str, Any] = {}
    for key, value in table.items():
        is_array = isinstance(value, list | tuple)
        if isinstance(value, dict) or (is_array and value and isinstance(value[0], dict)):
            children[key] = value
        elif value is not None:
            yield from (*comment(key), f"{_key(key)} = {_value(value)}")
    for key, value in children.items():
        name, is_table = path + _key(key), isinstance(value, dict)
        for number, child in enumerate([value] if is_table else value):
            if not child or not all(isinstance(one, dict) for one in child.values()):
                yield from ("", *comment(key) * (not number))
                yield f"[{name}]" if is_table else f"[[{name}]]"
            yield from _lines(child, f"{name}.")


def _key(key: str) -> str:
    return key if _BARE_KEY.fullmatch(key) else toml_string(key)


def _value(value: object) -> str:
    if isinstance(value, str):
        return toml_string(value)
    if not isinstance(value, list | tuple):
        return str(value).lower()
    if value and isinstance(value[0], str):
        return "[\n" + "".join(f"    {_value(one)},\n" for one in value) + "]"
    return f"[{', '.join(map(_value, value))}]"
