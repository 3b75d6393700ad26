"""The user's requirements for a store: which checks run, must pass, or may fail.

    require = ["Multipart uploads", "Versioning"]
    skip = ["Tags"]

    [accept]
    "If-Match" = "Our programs use only If-None-Match."

`accept` may also be a list. Each name is that of a check or an area. `accept` also takes the names
of single differences. In any name, `*` stands for any text.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rucket_platform.errors import TargetError, UnreadableFile
from rucket_platform.s3model.model.rules import harm_rank, rule_of
from rucket_platform.settings_file.text_file import read_toml
from rucket_platform.verify.results import Area, Evidence, Status

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

    from rucket_platform.verify.results import Check, Result

_KEYS = ("require", "accept", "skip")
# These checks find the URLs that all other checks use.
_PREREQUISITES = frozenset({Area.NODES, Area.ACCESS})


@dataclass(frozen=True, slots=True)
class Requirements:
    """Names of checks, areas and differences. Case and punctuation do not matter.

    Attributes:
        accepted: The reason for each accepted name, which may be empty.
        only: The checks to run. If it is empty, all checks run.
        is_recording: Whether the run only records the differences, and thus accepts them all.
    """

    required: tuple[str, ...] = ()
    accepted: Mapping[str, str] = field(default_factory=dict)
    skipped: tuple[str, ...] = ()
    only: tuple[str, ...] = ()
    is_recording: bool = False

    def validate(self, checks: Sequence[Check]) -> None:
        """Refuse names that would silently weaken the gate.

        Raises:
            TargetError: A name matches no check, or the requirements contradict each other.
        """
        known = list(dict.fromkeys(name for check in checks for name in (check.area, check.name)))
        for name in (*self.required, *self.skipped, *self.only):
            if not _find([name], *known):
                raise TargetError(
                    f"this run has no check or area named {name!r}.{_suggestion(name, known)} "
                    f"Choose from: {', '.join(known)}"
                )
        for check in checks:
            if check.area in _PREREQUISITES and _find(self.skipped, check.area, check.name):
                raise TargetError(f"the check {check.name!r} cannot be skipped. Accept it instead.")
            if _find(self.required, check.name) and not self.selects(check):
                raise TargetError(f"the check {check.name!r} is required, so it must run.")
        for name in self.required:
            if _find(self.accepted, name) or _find(self.skipped, name):
                raise TargetError(f"{name!r} is required, so it cannot be accepted or skipped.")

    def selects(self, check: Check) -> bool:
        """Return whether a check runs."""
        names = check.area, check.name
        is_chosen = not self.only or bool(_find(self.only, *names))
        return check.area in _PREREQUISITES or (is_chosen and not _find(self.skipped, *names))

    def skips(self, area: Area) -> bool:
        """Return whether the user has excluded a whole area by name."""
        return bool(_find(self.skipped, area))

    def accepts(self, name: str) -> bool:
        """Return whether the user accepts a difference."""
        return bool(_find(self.accepted, name))

    def status_of(self, name: str) -> Status:
        """Return the outcome of a difference. A rule without evidence can only warn."""
        if self.is_recording or self.accepts(name):
            return Status.ACCEPTED
        rule = rule_of(name)
        return Status.WARNING if rule and rule.evidence == "none" else Status.FAILED

    def urgency(self, name: str) -> tuple[int, int, str]:
        """Return a key that sorts the worst difference first."""
        return self.status_of(name).rank, harm_rank(name), name

    def apply(self, check: Check, evidence: Evidence) -> Evidence:
        """Return the outcome of a check. A check's own name takes precedence over its area."""
        is_required = _find(self.required, check.name) or (
            _find(self.required, check.area) and not self.accepts(check.name)
        )
        if check.area is Area.GUARANTEES and evidence.differences:
            if not is_required and evidence.status is Status.WARNING:
                return evidence  # The store has not promised the guarantee.
            evidence = replace(evidence, status=Status.FAILED)
        differences = (
            replace(one, status=self.status_of(one.name)) for one in evidence.differences
        )
        evidence = replace(evidence, differences=tuple(differences))
        if evidence.status is Status.WARNING and evidence.is_unfinished and self._is_focus(check):
            return replace(evidence, status=Status.UNCHECKED)
        if evidence.status is not Status.FAILED:
            if not is_required or evidence.status in {Status.PASSED, Status.UNCHECKED}:
                return evidence
            text = f"{evidence.text} The requirements file requires this check to pass."
            return replace(evidence, text=text, status=Status.FAILED, brief="")
        names = list(dict.fromkeys(difference.name for difference in evidence.differences))
        remaining = [name for name in names if not self.accepts(name)]
        entries = [] if is_required else _find(self.accepted, check.name, check.area)
        if not entries and not remaining:
            entries = _find(self.accepted, *names)
        if entries:
            reasons = " ".join(dict.fromkeys(filter(None, map(self.accepted.get, entries))))
            text = f"{evidence.text} Accepted because: {reasons}" if reasons else evidence.text
            accepted = tuple(replace(one, status=Status.ACCEPTED) for one in evidence.differences)
            return replace(evidence, text=text, status=Status.ACCEPTED, differences=accepted)
        if remaining:
            text = f"{evidence.text} Differences: {', '.join(remaining)}."
            status = min((one.status for one in evidence.differences), key=lambda one: one.rank)
            return replace(evidence, text=text, status=status)
        return evidence

    def _is_focus(self, check: Check) -> bool:
        """Return whether the user has selected a check that must then not pass untested."""
        return check.area in {Area.PROTECTION, Area.GUARANTEES} and bool(self.only)

    def review(self, results: Sequence[Result], unselected: Sequence[Check]) -> Evidence | None:
        """Warn about accepted names that no longer hide anything, or that are misspelled."""
        names = [name for check in unselected for name in (check.area, check.name)]
        for one in results:
            if one.status not in {Status.PASSED, Status.NOT_APPLICABLE}:
                names += [one.area, one.name, *(each.name for each in one.evidence.differences)]
        # A single difference, whose name has a slash, may belong to a check that did not run.
        reviewed = [name for name in self.accepted if not (unselected and "/" in name)]
        unused = [repr(name) for name in reviewed if not _find([name], *names)]
        if self.is_recording or not unused:
            return None
        text = (
            f"The file accepts {', '.join(unused)}, but this run found no such difference. "
            "Correct the name, or remove it if the store has been fixed."
        )
        return Evidence(text, Status.WARNING)


def read_requirements(path: Path) -> Requirements:
    """Read a requirements file.

    Raises:
        UnreadableFile: The file is missing or invalid.
    """
    content = read_toml(path)
    if unknown := [key for key in content if key not in _KEYS]:
        raise UnreadableFile(
            f"{path} has the unknown key {unknown[0]!r}.{_suggestion(unknown[0], _KEYS)} The keys "
            f"are {', '.join(_KEYS)}."
        )
    if not content:
        raise UnreadableFile(f"{path} is empty. Add one of the keys {', '.join(_KEYS)}.")

    def names(key: str) -> tuple[str, ...]:
        value = content.get(key, [])
        items = value if isinstance(value, list) else [value]
        if not all(isinstance(item, str) and item.strip() for item in items):
            raise UnreadableFile(f'{path}: {key} must be a list of names, such as ["Versioning"].')
        return tuple(items)

    accepted = content.get("accept")
    if not isinstance(accepted, dict):
        accepted = dict.fromkeys(names("accept"), "")
    for name, reason in accepted.items():
        if name in _KEYS:
            raise UnreadableFile(f"{path}: {name} is part of [accept]. Move it above that line.")
        if not isinstance(reason, str):
            raise UnreadableFile(f"{path}: the value of {name!r} must be a reason in quotes.")
    return Requirements(names("require"), accepted, names("skip"))


def _normalized(name: str) -> str:
    return re.sub(r"(?:[^\w*]|_)+", " ", name.casefold()).strip().replace("behaviour", "behavior")


def _find(entries: Iterable[str], *names: str) -> list[str]:
    """Return the entries, which may be patterns, that match one of the names."""
    wanted = set(map(_normalized, names))
    return [one for one in entries if any(fnmatchcase(name, _normalized(one)) for name in wanted)]


def _suggestion(name: str, known: Iterable[str]) -> str:
    spellings = {_normalized(each): str(each) for each in known}
    similar = get_close_matches(_normalized(name), spellings, 1)
    return f" Did you mean {spellings[similar[0]]!r}?" if similar else ""
