"""Checks the clients' recorded history and produces a verdict for each guarantee."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from chaos.scenario import Need
from chaos.workload import READS, keys_of
from rucket_platform.histories.availability import recovery_s, success_share
from rucket_platform.histories.history import Answer, Kind
from rucket_platform.histories.linearizability import (
    ConsistencyError,
    HistoryTooWideError,
    check_key,
)
from rucket_platform.histories.listing import listing_problems
from rucket_platform.histories.versions import version_problems

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from chaos.copies import SpareCopies
    from chaos.replicas import Convergence
    from chaos.scenario import Event, Scenario
    from chaos.workload import Notes
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.histories.history import Operation

_PROBLEMS_REPORTED = 5
_OWN_FAILURE = "InternalError"
_WARM_UP_S = 1.0
_LAST_READS_S = 1.0
"""Reads that start within this time before a fault is cleared are ignored.

Clearing the fault may stop the server.
"""
_EVIDENCE_LINES_MAX = 40
_TIMESTAMP_TOLERANCE_S = 0.01
"""The minimum time between writes in different regions for their order to be guaranteed."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of checking a guarantee.

    Attributes:
        seen: A short summary of the measurements.
        problems: A line for each violation.
        evidence: The operations around the first violation on each key, one per line.
    """

    promise: str
    kept: bool
    seen: str
    problems: tuple[str, ...] = ()
    evidence: tuple[str, ...] = ()


def judge(scenario: Scenario, notes: Notes, events: Sequence[Event]) -> tuple[Verdict, ...]:
    """Return all verdicts for a scenario, given the faults that actually occurred."""
    healed_s = max(event.end_s for event in events)
    histories: dict[str, list[Operation]] = {key: [] for key in keys_of(scenario.load)}
    histories |= notes.history.by_key()
    if notes.sameness is not None:
        return (
            _durability(histories, _TIMESTAMP_TOLERANCE_S),
            _atomicity(notes),
            *([_kept_everywhere(notes)] if scenario.load.keeps_versions else []),
            _same_everywhere(scenario, notes.sameness, notes.apart_count),
            *([_loss(scenario, notes, events)] if notes.lost is not None else []),
            _availability(scenario, notes, healed_s),
            _recovery(scenario, notes, events),
            _work(scenario, notes, histories, healed_s),
        )
    return (
        _durability(histories),
        _atomicity(notes),
        _linearizability(histories),
        _listings(notes, histories),
        _monotone_versions(notes),
        *([_kept_versions(notes)] if scenario.load.keeps_versions else []),
        *([_sameness(notes)] if len(notes.shown) > 1 else []),
        *([_spare_copies(notes.spare_copies)] if notes.spare_copies is not None else []),
        *([_soundness(notes)] if Need.CLUSTER in scenario.needs else []),
        _availability(scenario, notes, healed_s),
        *([_reads(scenario, notes, events)] if scenario.hypothesis.fault_read_share_min else []),
        _recovery(scenario, notes, events),
        _work(scenario, notes, histories, healed_s),
    )


def verdict_of(promise: str, problems: Sequence[str], seen: str) -> Verdict:
    """Create a verdict that passes if there are no problems, and otherwise lists the first few."""
    reported = tuple(problems[:_PROBLEMS_REPORTED])
    if len(problems) > _PROBLEMS_REPORTED:
        reported += (f"… and {len(problems) - _PROBLEMS_REPORTED} more",)
    return Verdict(promise, not problems, seen, reported)


def _durability(histories: Mapping[str, Sequence[Operation]], apart_s: float = 0.0) -> Verdict:
    """Check that the final read of each key reflects the last acknowledged change.

    A later change, or a change with an unknown outcome, is also acceptable.

    Args:
        histories: The operations on each key.
        apart_s: The minimum time between two changes for their order to be enforced.
    """
    problems = []
    acknowledged = 0
    for key, history in histories.items():
        changes = [operation for operation in history if operation.kind is not Kind.READ]
        done = [operation for operation in changes if operation.answer is Answer.DONE]
        acknowledged += len(done)
        reads = [operation for operation in history if operation.kind is Kind.READ]
        if not done or not reads:
            continue
        last = max(reads, key=lambda read: read.started_s)
        if last.started_s < max(change.ended_s for change in done):
            problems.append(f"key {key} could not be read after its last acknowledged change")
            continue
        newest_start_s = max(change.started_s for change in done) - apart_s
        admissible = {
            value
            for change in changes
            if change.answer is not Answer.REFUSED and change.ended_s >= newest_start_s
            for value in change.values
        }
        if not set(last.values) & admissible:
            problems.append(
                f"key {key} has the final value {last.values[0]}, but it should have one of "
                f"these values: {sorted(map(str, admissible))}"
            )
    return verdict_of("durability", problems, f"{acknowledged} acknowledged changes")


def _atomicity(notes: Notes) -> Verdict:
    reads = sum(operation.kind is Kind.READ for operation in notes.history.operations)
    return verdict_of("atomicity", notes.torn, f"{reads} reads, every byte compared")


def _linearizability(histories: Mapping[str, Sequence[Operation]]) -> Verdict:
    problems = []
    evidence: list[str] = []
    for key, history in histories.items():
        ordered = sorted(history, key=lambda operation: operation.started_s)
        try:
            check_key(key, ordered)
        except ConsistencyError as error:
            problems.append(f"{key}: no valid order of operations explains {error.operation}")
            evidence += _around(error.operation, ordered)
        except HistoryTooWideError as error:
            problems.append(f"the history of key {key} could not be checked: {error}")
    count = sum(len(history) for history in histories.values())
    seen = f"{count} operations on {len(histories)} keys"
    return replace(verdict_of("linearizability", problems, seen), evidence=tuple(evidence))


def _around(unexplained: Operation, ordered: Sequence[Operation]) -> Iterator[str]:
    """Yield the operations that precede or overlap a non-linearizable operation."""
    before = [known for known in ordered if known.started_s <= unexplained.ended_s]
    for known in before[-_EVIDENCE_LINES_MAX:]:
        mark = " <-- not linearizable" if known is unexplained else ""
        yield f"{known}{mark}"


def _listings(notes: Notes, histories: Mapping[str, Sequence[Operation]]) -> Verdict:
    problems = listing_problems(notes.listings, histories)
    return verdict_of("listings", problems, f"{len(notes.listings)} listings")


def _monotone_versions(notes: Notes) -> Verdict:
    """Check that a read never returns an older version than a read that finished before it."""
    problems = []
    count = 0
    for key, reads in notes.modified_s.items():
        newest_s = -math.inf
        by_end = sorted(reads, key=lambda read: read[1])
        ended = 0
        for started_s, _, modified_s in sorted(reads):
            while ended < len(by_end) and by_end[ended][1] < started_s:
                newest_s = max(newest_s, by_end[ended][2])
                ended += 1
            count += 1
            if modified_s < newest_s:
                problems.append(
                    f"stale read of {key} at {started_s:.3f} s: the returned version is "
                    f"{newest_s - modified_s:.0f} s older than a version that had already been "
                    "read"
                )
    return verdict_of("monotone versions", problems, f"{count} reads compared by Last-Modified")


def _kept_versions(notes: Notes) -> Verdict:
    """Check that every version keeps its content and that versions are listed in write order."""
    versions = notes.versions
    listed = sum(len(ids) for ids in versions.listed.values())
    seen = f"{len(versions.writes)} written, {len(versions.reads)} read, {listed} listed at the end"
    return verdict_of("kept versions", version_problems(versions), seen)


def _sameness(notes: Notes) -> Verdict:
    """Check that all nodes return the same value for each key after writes have stopped."""
    problems = []
    keys = sorted({key for seen in notes.shown.values() for key in seen})
    for key in keys:
        seen = {node: shown.get(key, "an error") for node, shown in notes.shown.items()}
        if len(set(seen.values())) > 1:
            text = ", ".join(f"{value} at {node}" for node, value in seen.items())
            problems.append(f"the nodes disagree on the value of key {key}: {text}")
    return verdict_of(
        "same on all nodes", problems, f"{len(keys)} keys on {len(notes.shown)} nodes"
    )


def _spare_copies(found: SpareCopies) -> Verdict:
    """Check that the cluster has enough replicas to lose any two nodes."""
    problems = [found.lacking] if found.lacking else []
    return verdict_of("spare copies", problems, f"within {found.after_s:.0f} s")


def _soundness(notes: Notes) -> Verdict:
    """Check that no injected fault made the server return `InternalError`."""
    problems = [
        f"{attempt.name} at {attempt.started_s:.3f} s failed with {_OWN_FAILURE}"
        for attempt in notes.attempts
        if attempt.error == _OWN_FAILURE
    ]
    return verdict_of("soundness", problems, f"{len(notes.attempts)} requests")


def _same_everywhere(scenario: Scenario, sameness: Convergence, apart_count: int) -> Verdict:
    """Check that the regions diverged during the fault and converged after writes stopped."""
    problems = list(sameness.differences)
    wanted = scenario.hypothesis.apart_count_min
    if apart_count < wanted:
        problems.append(
            "the fault had too little effect: the regions' listings differed in only "
            f"{apart_count} entries (minimum {wanted})"
        )
    seen = (
        f"{sameness.thing_count} listing entries converged within {sameness.after_s:.1f} s, "
        f"{apart_count} differed during the fault"
    )
    return verdict_of("same in all regions", problems, seen)


def _kept_everywhere(notes: Notes) -> Verdict:
    """Check that every version acknowledged by any region exists with the correct content."""
    assert notes.sameness is not None, "the lost writes were counted earlier"
    found = notes.sameness.writes
    problems = [
        f"version {write.version_id} of {write.key} contains "
        f"{found.get((write.key, write.version_id), 'nothing')} instead of {write.write_id}"
        for write in notes.versions.writes
        if found.get((write.key, write.version_id)) != write.write_id
    ]
    return verdict_of("kept versions", problems, f"{len(notes.versions.writes)} written")


def _loss(scenario: Scenario, notes: Notes, events: Sequence[Event]) -> Verdict:
    """Check the data loss (RPO) and the failover time (RTO) after a region is lost."""
    assert notes.lost is not None, "the lost writes were counted earlier"
    event = events[0]  # The first fault to be cleared. The network may be restored later.
    hypothesis = scenario.hypothesis
    loss_s = max((event.start_s - write.ended_s for write in notes.lost), default=0.0)
    meanwhile = [attempt for attempt in notes.attempts if attempt.ended_s < event.mending_s]
    takeover_s = recovery_s(meanwhile, event.start_s)
    problems = []
    if loss_s > hypothesis.loss_s_max:
        problems.append(
            f"the region failure lost up to {loss_s:.1f} s of acknowledged writes (maximum "
            f"{hypothesis.loss_s_max:.0f} s)"
        )
    if takeover_s > hypothesis.takeover_s_max:
        problems.append(
            f"requests still failed {takeover_s:.1f} s after the region was lost (maximum "
            f"{hypothesis.takeover_s_max:.0f} s)"
        )
    seen = (
        f"RPO {max(loss_s, 0):.2f} s, RTO {takeover_s:.2f} s, {len(notes.lost)} acknowledged "
        "writes not replicated"
    )
    return verdict_of("a lost region", problems, seen)


def _availability(scenario: Scenario, notes: Notes, healed_s: float) -> Verdict:
    hypothesis = scenario.hypothesis
    first_s = min(planned.start_s for planned in scenario.faults)
    settling_s = min(hypothesis.recovery_s_max, recovery_s(notes.attempts, healed_s))
    calm = [
        attempt
        for attempt in notes.attempts
        if attempt.ended_s < first_s or attempt.started_s > healed_s + settling_s
    ]
    fault_free_share = success_share(calm, -math.inf, math.inf)
    fault_share = success_share(notes.attempts, first_s, healed_s)
    problems = []
    if not fault_free_share >= hypothesis.calm_success_share_min:
        problems.append(
            f"{fault_free_share:.1%} of requests succeeded while no fault was active (minimum "
            f"{hypothesis.calm_success_share_min:.0%})"
        )
    if not fault_share >= hypothesis.fault_success_share_min and not (
        math.isnan(fault_share) and hypothesis.fault_success_share_min == 0
    ):
        problems.append(
            f"{fault_share:.1%} of requests succeeded during faults (minimum "
            f"{hypothesis.fault_success_share_min:.0%})"
        )
    # If the server hangs, clients may be blocked on earlier requests and start no new ones.
    under_fault = "no requests" if math.isnan(fault_share) else f"{fault_share:.1%}"
    return verdict_of(
        "availability",
        problems,
        f"{fault_free_share:.1%} without faults, {under_fault} during faults",
    )


def _reads(scenario: Scenario, notes: Notes, events: Sequence[Event]) -> Verdict:
    """Check that reads succeed while a fault is active, before its repair starts."""
    hypothesis = scenario.hypothesis
    reads = [
        (attempt, event)
        for attempt in notes.attempts
        if attempt.name in READS
        for event in events
        if event.start_s <= attempt.started_s < event.mending_s - _LAST_READS_S
    ]
    succeeded = sum(
        not attempt.error and attempt.ended_s < event.mending_s for attempt, event in reads
    )
    problems = []
    if succeeded < hypothesis.fault_read_count_min:
        problems.append(
            f"only {succeeded} reads succeeded during faults (minimum "
            f"{hypothesis.fault_read_count_min})"
        )
    if succeeded < hypothesis.fault_read_share_min * len(reads):
        problems.append(
            f"{succeeded} of {len(reads)} reads succeeded during faults (minimum "
            f"{hypothesis.fault_read_share_min:.0%})"
        )
    return verdict_of("reads under fault", problems, f"{succeeded} of {len(reads)}")


def _recovery(scenario: Scenario, notes: Notes, events: Sequence[Event]) -> Verdict:
    """Check the recovery time, measured from the start of the repair to include server startup."""
    ordered = sorted(events, key=lambda event: event.mending_s)
    nexts_s = [
        min((later.start_s for later in ordered[number + 1 :]), default=math.inf)
        for number in range(len(ordered))
    ]
    slowest_s = max(
        _recovery_until(notes.attempts, event.mending_s, next_s)
        for event, next_s in zip(ordered, nexts_s, strict=True)
    )
    limit_s = scenario.hypothesis.recovery_s_max
    problems = [f"{event.name}: {event.problem}" for event in events if event.problem]
    if slowest_s == math.inf:
        problems.append("requests were still failing at the end of the run")
    elif slowest_s > limit_s:
        problems.append(
            f"requests still failed {slowest_s:.1f} s after the fault (maximum {limit_s:.0f} s)"
        )
    return verdict_of(
        "recovery", problems, "never" if slowest_s == math.inf else f"{slowest_s:.1f} s"
    )


def _recovery_until(attempts: Sequence[Attempt], mending_s: float, next_s: float) -> float:
    """Like `recovery_s`, but considers only the period before the next fault."""
    before = [attempt for attempt in attempts if attempt.ended_s < next_s]
    return min(recovery_s(before, mending_s), max(next_s - mending_s, 0))


def _work(
    scenario: Scenario,
    notes: Notes,
    histories: Mapping[str, Sequence[Operation]],
    healed_s: float,
) -> Verdict:
    """Check that the run had enough operations, contention and failures to be meaningful."""
    hypothesis = scenario.hypothesis
    succeeded = sum(
        not attempt.error for attempt in notes.attempts if attempt.started_s >= _WARM_UP_S
    )
    overlap = _mean_overlap(histories)
    first_s = min(planned.start_s for planned in scenario.faults)
    failed = sum(
        bool(attempt.error) for attempt in notes.attempts if first_s <= attempt.ended_s <= healed_s
    )
    problems = []
    if failed < hypothesis.fault_failure_count_min:
        problems.append(
            f"only {failed} requests were affected by a fault (minimum "
            f"{hypothesis.fault_failure_count_min})"
        )
    if succeeded < hypothesis.operation_count_min:
        problems.append(
            f"only {succeeded} operations succeeded (minimum {hypothesis.operation_count_min})"
        )
    if overlap < hypothesis.overlap_min:
        problems.append(
            "the workload had too little concurrency: each operation overlapped with an average "
            f"of {overlap:.2f} operations on the same key (minimum {hypothesis.overlap_min:.2f})"
        )
    seen = f"{succeeded} succeeded, each overlapping with {overlap:.2f} operations on the same key"
    return verdict_of("enough work", problems, seen)


def _mean_overlap(histories: Mapping[str, Sequence[Operation]]) -> float:
    """Return the average number of other operations that overlap an operation on the same key.

    Only completed operations are counted.
    """
    met = count = 0
    for history in histories.values():
        spans = sorted(
            (operation.started_s, operation.ended_s)
            for operation in history
            if operation.answer is not Answer.UNKNOWN
        )
        count += len(spans)
        under_way: list[float] = []
        for started_s, ended_s in spans:
            under_way = [end_s for end_s in under_way if end_s > started_s]
            met += 2 * len(under_way)
            under_way.append(ended_s)
    return met / count if count else 0.0
