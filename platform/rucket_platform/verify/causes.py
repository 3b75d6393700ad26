"""Reduces the results of all checks to their distinct causes, so that each is reported once."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rucket_platform.s3model.model.rules import harm_rank
from rucket_platform.verify.results import Status

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rucket_platform.verify.results import Difference, Result

_NAMES_MAX = 4


@dataclass(frozen=True, slots=True)
class Cause:
    """One reason why checks need attention.

    Attributes:
        results: The affected checks.
        example: The difference that `text` describes, if the cause is a difference.
        members: The names of all checks or differences, if the title is too short to list them.
    """

    status: Status
    title: str
    text: str
    results: Sequence[Result]
    example: Difference | None = None
    members: Sequence[str] = ()


def causes_of(results: Sequence[Result]) -> list[Cause]:
    """Return the causes of all results that need attention, worst first."""

    def urgency(cause: Cause) -> tuple[int, int]:
        # A failed node or certificate may explain the differences, so it precedes them.
        return cause.status.rank, harm_rank(cause.example.name) if cause.example else -1

    return sorted([*_messages(results), *_differences(results), *_unfinished(results)], key=urgency)


def _is_explained_by_differences(result: Result) -> bool:
    return any(one.status is result.status for one in result.evidence.differences)


def _messages(results: Sequence[Result]) -> Iterator[Cause]:
    """Return one cause for all checks that have the same message."""
    groups: dict[tuple[Status, str], list[Result]] = {}
    for one in results:
        is_covered = one.evidence.is_unfinished or _is_explained_by_differences(one)
        if one.status.needs_attention and not is_covered:
            groups.setdefault((one.status, one.evidence.text), []).append(one)
    for (status, text), same in groups.items():
        titles = [one.title for one in same]
        if len(same) <= _NAMES_MAX:
            yield Cause(status, ", ".join(titles), text, same)
        else:
            yield Cause(status, f"{len(same)} checks", text, same, members=titles)


def _differences(results: Sequence[Result]) -> Iterator[Cause]:
    """Return one cause for each difference, or for a difference that many operations share."""
    seen: dict[str, list[tuple[Difference, Result]]] = {}
    for result in results:
        for difference in result.evidence.differences:
            seen.setdefault(difference.name, []).append((difference, result))
    families: dict[tuple[Status, str], list[str]] = {}
    for name, sightings in sorted(seen.items()):
        # One check may be accepted as a whole, while another fails with the same difference.
        status = min((one.status for one, _ in sightings), key=lambda one: one.rank)
        families.setdefault((status, _pattern(name)), []).append(name)
    for (status, pattern), names in families.items():
        if len(names) <= _NAMES_MAX:
            yield from (_difference(status, name, seen[name]) for name in names)
        else:
            title = f"{pattern} ({_some(dict.fromkeys(name.split('/')[1] for name in names))})"
            cause = _difference(status, title, [one for name in names for one in seen[name]])
            yield replace(cause, members=names)


def _pattern(name: str) -> str:
    """Replace the operation and its variant in the name of a difference with `*`."""
    rule, *rest = name.split("/")
    if not rest or not rest[0][:1].isupper():
        return name
    # The name of a refusal ends in the error code, which identifies its cause.
    return "/".join([rule, "*", *(rest[1:] if rule == "refused" else ())])


def _difference(
    status: Status, title: str, sightings: Sequence[tuple[Difference, Result]]
) -> Cause:
    example = min((one for one, _ in sightings), key=lambda one: len(one.text))
    results = list({id(result): result for _, result in sightings}.values())
    if regions := ", ".join(dict.fromkeys(one.region for one in results if one.region)):
        title += f" in {regions}"
    return Cause(status, title, example.text, results, example)


def _unfinished(results: Sequence[Result]) -> Iterator[Cause]:
    """Return one cause for all checks that ran out of time."""
    if not (unfinished := [one for one in results if one.evidence.is_unfinished]):
        return
    statuses = (one.status for one in unfinished if not _is_explained_by_differences(one))
    status = min(statuses, key=lambda one: one.rank, default=Status.WARNING)
    text = f"The time ran out for {_some(one.title for one in unfinished)}. "
    text += "Raise --timeout-s, or omit it to allow an hour."
    if status is Status.FAILED:
        text += " The requirements file requires an unfinished check to pass."
    title = f"{len(unfinished)} unfinished check{'s' * (len(unfinished) > 1)}"
    members = [one.title for one in unfinished] if len(unfinished) > _NAMES_MAX else []
    yield Cause(status, title, text, unfinished, members=members)


def _some(names: Iterable[str]) -> str:
    listed = list(names)
    if len(listed) <= _NAMES_MAX:
        return ", ".join(listed)
    return f"{', '.join(listed[: _NAMES_MAX - 1])} and {len(listed) - _NAMES_MAX + 1} more"
