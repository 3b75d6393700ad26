"""Evaluates the scenarios that move data between nodes."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from chaos.clients.redundancy import has_surplus, is_erasure_coded
from chaos.clients.watched_objects import LARGE_BYTES, SAMPLE_COUNT_MIN
from chaos.verdicts.history_verdicts import verdict_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.clients.watched_objects import Observations
    from chaos.verdicts.history_verdicts import Verdict


def check_redundancy(
    observations: Observations, change_problems: Sequence[str]
) -> tuple[Verdict, ...]:
    """Return a verdict for each guarantee about the watched objects.

    Args:
        observations: The data collected while monitoring the watched objects.
        change_problems: The errors that occurred while the cluster was being changed.
    """
    count = len(observations.objects)
    incomplete = [f"{key}: {state}" for key, state in observations.incomplete.items()]
    unreadable = [f"{key}: {reason}" for key, reason in observations.unreadable.items()]
    return (
        _check_change(observations, change_problems),
        _check_erasure_coding(observations),
        _check_redundancy_preserved(observations),
        verdict_of(
            "full redundancy",
            incomplete,
            f"{len(incomplete)} objects were missing replicas or fragments at the end of the run",
        ),
        verdict_of("read back", unreadable, f"{count - len(unreadable)} of {count} objects"),
    )


def _check_change(observations: Observations, change_problems: Sequence[str]) -> Verdict:
    moved_count = sum(tracked.has_moved for tracked in observations.objects.values())
    problems = [*change_problems, *([] if moved_count else ["no object moved to another node"])]
    surplus_count = sum(has_surplus(tracked.last) for tracked in observations.objects.values())
    summary = (
        f"{moved_count} objects moved, {surplus_count} still have surplus replicas or fragments"
    )
    return verdict_of("cluster change", problems, summary)


def _check_erasure_coding(observations: Observations) -> Verdict:
    large = {
        key: tracked
        for key, tracked in observations.objects.items()
        if observations.sizes_bytes[key] >= LARGE_BYTES
    }
    problems = [
        f"object {key} is replicated, but should be erasure-coded"
        for key, tracked in large.items()
        if not (is_erasure_coded(tracked.first) and is_erasure_coded(tracked.last))
    ]
    if not large:
        problems.append("erasure coding was not tested, because no object was large enough")
    layouts = Counter(tracked.last.layout for tracked in large.values())
    summary = ", ".join(f"{count} objects as {layout}" for layout, count in layouts.items())
    return verdict_of("erasure coding", problems, summary)


def _check_redundancy_preserved(observations: Observations) -> Verdict:
    problems = [
        (
            f"object {key} lost redundancy: the number of spare replicas or fragments dropped from "
            f"{observations.objects[key].target_spare_count} to {spare_count} ({location})"
        )
        for key, (spare_count, location) in sorted(
            observations.drops.items(), key=lambda drop: drop[1]
        )
    ]
    unsampled = sum(
        observations.sample_counts.get(key, 0) < SAMPLE_COUNT_MIN for key in observations.objects
    )
    if unsampled:
        problems.append(
            f"the redundancy check is unreliable, because {unsampled} objects have too few "
            f"samples (each needs at least {SAMPLE_COUNT_MIN})"
        )
    summary = (
        f"{sum(observations.sample_counts.values())} samples of {len(observations.objects)} "
        f"objects, {len(observations.drops)} lost redundancy"
    )
    return verdict_of("redundancy kept", problems, summary)
