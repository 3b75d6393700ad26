"""One check for each of the ten guarantees. All checks share one examination."""

from __future__ import annotations

import asyncio
import threading
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket_platform.verify.guarantees.examination import Examination
from rucket_platform.verify.guarantees.scripts import script
from rucket_platform.verify.guarantees.sites import RealSites
from rucket_platform.verify.guarantees.trials import TRIALS, Permit
from rucket_platform.verify.results import Area, Check, Difference, Evidence, Grade, Status
from rucket_platform.verify.runner import explain, in_background

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from concurrent.futures import Future

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.verify.guarantees.examination import Outcome
    from rucket_platform.verify.guarantees.trials import Trial
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Subject

PATIENCE_S: Final = 10
_NUMBERS: Final = range(1, 11)
_BEYOND_HEALTHY_LINKS: Final = {
    6: "it needs a partition",
    8: "it needs a new or restored site",
    9: "it needs a move of a stack's endpoint",
}


@dataclass(frozen=True, slots=True)
class Grading:
    """The settings for grading.

    Attributes:
        timeout_s: How long a change may take to reach every site.
        patience_s: How long a wrong state must persist afterwards.
    """

    permits: frozenset[Permit]
    timeout_s: float
    patience_s: float = PATIENCE_S


class GuaranteeChecks:
    """The checks for a store with several sites."""

    def __init__(self, subject: Subject, scratch: Scratch, grading: Grading) -> None:
        self._subject = subject
        self._scratch = scratch
        self._grading = grading
        self._lock = threading.Lock()
        self._examination: Future[Examination] | None = None
        self.checks = [
            Check(Area.GUARANTEES, "", f"Guarantee {n}", partial(self._grade, n), Status.WARNING)
            for n in (_NUMBERS if len(subject.sites) > 1 else ())
        ]

    def _is_permitted(self, kind: type[Trial]) -> bool:
        return kind.permit is None or kind.permit in self._grading.permits

    def _examine(self) -> Examination:
        scratch, grading, sites = self._scratch, self._grading, self._subject.sites
        kinds = [
            kind
            for kind in TRIALS
            if self._is_permitted(kind)
            and scratch.requirements.selects(self.checks[kind.guarantee - 1])
        ]
        with closing(RealSites(sites, scratch)) as real:
            examination = Examination(
                real,
                kinds,
                is_stack=self._subject.is_stack,
                timeout_s=grading.timeout_s,
                patience_s=grading.patience_s,
            )
            if kinds:
                asyncio.run(examination.run(scratch.bucket(sites[0])))
        return examination

    def _grade(self, number: int) -> Evidence:
        kinds = [kind for kind in TRIALS if kind.guarantee == number]
        if not kinds:
            return _not_checked([_BEYOND_HEALTHY_LINKS[number]], Status.NOT_APPLICABLE)
        with self._lock:
            self._examination = self._examination or in_background(self._examine)
        # The other checks judge whether a stack works. Here, a busy machine must not fail a run.
        is_incidental = self._subject.is_stack and not self._scratch.requirements.only
        inconclusive = Status.WARNING if is_incidental else Status.UNCHECKED
        try:
            examination = self._examination.result()
        except Exception as error:  # noqa: BLE001 -- it says nothing about a guarantee
            return Evidence(f"Not checked. {explain(error).text}", inconclusive)
        if broken := self._broken(number, examination):
            return broken
        outcomes = [it for it in examination.outcomes if it.kind in kinds or _saw(it, number)]
        reasons = [_BEYOND_HEALTHY_LINKS[number]] if number in _BEYOND_HEALTHY_LINKS else []
        if missing := dict.fromkeys(it.permit for it in kinds if not self._is_permitted(it)):
            reasons.append(f"it needs {' '.join(f'--allow {permit}' for permit in missing)}")
        problems = {it.kind: it.problem for it in outcomes if it.problem}
        # A breach of another guarantee also leaves this one unproven.
        problems |= {it.kind: "another guarantee was broken" for it in outcomes if it.is_broken}
        for problem in dict.fromkeys(problems.values()):
            affected = [kind for kind in problems if problems[kind] == problem]
            is_general = affected == list(filter(self._is_permitted, kinds))
            reasons.append(problem if is_general else f"{problem} for {_subjects(affected)}")
        passed = [it for it in kinds if self._is_permitted(it) and it not in problems]
        if reasons:
            is_open = any(it.is_open for it in outcomes)
            return _not_checked(reasons, inconclusive if is_open else Status.NOT_APPLICABLE, passed)
        text = f"Kept for {_subjects(passed)}."
        if any(kind.needs_clocks for kind in kinds):
            error_ms = 1000 * examination.sites.clock_error_s
            text += f" Each pair was {error_ms:.0f} ms apart, to exceed the clock error."
        return Evidence(text, grade=Grade.KEPT)

    def _broken(self, number: int, examination: Examination) -> Evidence | None:
        examples: dict[str, tuple[Trial, Breach]] = {}
        for outcome in examination.outcomes:
            for trial, breach in _confirmed(outcome):
                if breach.rule.guarantee == number:
                    rule = breach.rule.name.lower().replace("_", "-")
                    name = f"guarantee-{number}/{rule}/{type(trial).__name__}"
                    examples.setdefault(name, (trial, breach))
        if not examples:
            return None
        is_promised = self._subject.is_stack and not examination.suspension
        status, differences, files = Status.FAILED if is_promised else Status.WARNING, [], {}
        for name, (trial, breach) in examples.items():
            file_name = f"repro-{name.replace('/', '-')}.py"
            files[file_name] = script(trial, breach, file_name).encode()
            text = f"With {trial.subject}, {breach.rule.text}."
            differences.append(Difference(name, text, file_name, status))
        text = f"Broken for {_subjects(type(trial) for trial, _ in examples.values())}."
        if examination.suspension:
            text += f" The guarantees are not in force, because {examination.suspension}."
        return Evidence(
            text, status, files=files, differences=tuple(differences), grade=Grade.BROKEN
        )


def _saw(outcome: Outcome, number: int) -> bool:
    """Return whether a trial has shown a breach of a guarantee, even if only once."""
    return any(it.rule.guarantee == number for _, found in outcome.sightings for it in found)


def _confirmed(outcome: Outcome) -> list[tuple[Trial, Breach]]:
    sightings = outcome.sightings if outcome.is_broken else []
    return [(trial, breach) for trial, breaches in sightings for breach in breaches]


def _subjects(kinds: Iterable[type[Trial]]) -> str:
    *others, last = dict.fromkeys(kind.subject for kind in kinds)
    return f"{', for '.join(others)}, and for {last}" if others else last


def _not_checked(
    reasons: Sequence[str], status: Status, passed: Sequence[type[Trial]] = ()
) -> Evidence:
    text = f"Not checked, because {', and because '.join(reasons)}."
    if passed:
        text += f" There was no breach for {_subjects(passed)}."
    return Evidence(text, status)
