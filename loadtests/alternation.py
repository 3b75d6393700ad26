"""Measures two stores in alternating rounds, so that other work disturbs both alike."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import TYPE_CHECKING

from loadtests.recording import Recording, WorkerLoad
from loadtests.shapes import Steady

if TYPE_CHECKING:
    from collections.abc import Sequence

    from loadtests.execution import PreparedRun
    from loadtests.outcome import Outcome
    from rucket_platform.tools.progress import Progress


_TURNS_PER_ROUND = 4
"""Other work comes in bursts of about a second. Shorter turns let both stores share each burst."""


def alternate(runs: Sequence[PreparedRun], round_count: int, progress: Progress) -> list[Outcome]:
    """Return one outcome for each store. Its first round is a warm-up, and does not count."""
    test = runs[0].test
    shape = _Turn(test.concurrency, test.duration_s / _TURNS_PER_ROUND)
    turns: list[list[Outcome]] = [[] for _ in runs]
    with progress.step(f"{test.name}, in alternating rounds", typical_duration="minutes") as show:
        for number in range((round_count + 1) * _TURNS_PER_ROUND):
            show(f"round {number // _TURNS_PER_ROUND} of {round_count}")
            # A fixed order could fall in step with a periodic job, and favor one store.
            for index in random.sample(range(len(runs)), len(runs)):
                turns[index].append(runs[index].measure(shape, test.rate, lambda _: None))
            if any(run.swarm.problem for run in runs):
                break
    return [
        run.finish(_joined(own, test.duration_s), progress)
        for run, own in zip(runs, turns, strict=True)
    ]


class _Turn(Steady):
    @property
    def warm_up_s(self) -> float:
        return 0.0


def _joined(turns: Sequence[Outcome], round_s: int) -> Outcome:
    """Return the turns as one run, in which each round's requests count for its first second."""
    recording = Recording()
    for number, turn in enumerate(turns):
        start_s = number // _TURNS_PER_ROUND * round_s
        for second, operations in turn.recording.by_second.items():
            recording.add(Recording({second if second < 0 else start_s: operations}))
        recording.add(replace(turn.recording, by_second={}))
    # One busy turn says little about the generator.
    loads = zip(*(turn.recording.workers for turn in turns), strict=False)
    recording.workers = [WorkerLoad(*map(sum, zip(*own, strict=True))) for own in loads]
    return replace(
        turns[0],
        recording=recording,
        duration_s=len(turns) // _TURNS_PER_ROUND * round_s,
        warm_up_s=round_s,
        round_s=round_s,
    )
