"""Checks the clients' recorded history and produces a verdict for each guarantee."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from chaos.clients.workload import READS, keys_of
from chaos.scenario import Requirement
from chaos.verdicts.objectives import rpo_s, rto_s
from rucket_platform.histories.availability import recovery_s, success_rate
from rucket_platform.histories.history import Kind, OperationOutcome
from rucket_platform.histories.linearizability import (
    ConsistencyError,
    HistoryTooComplexError,
    check_key,
)
from rucket_platform.histories.listing import listing_problems
from rucket_platform.histories.versions import version_problems

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from chaos.clients.convergence import Convergence
    from chaos.clients.spare_replicas import SpareReplicaResult
    from chaos.clients.workload import ClientRecords
    from chaos.scenario import Event, Scenario
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.histories.history import Operation

_PROBLEMS_REPORTED = 5
_INTERNAL_ERROR = "InternalError"
_WARM_UP_S = 1.0
_READ_CUTOFF_S = 1.0
"""A safety margin before a fault is cleared.

Reads that start within this margin are ignored, because clearing the fault may stop the server.
"""
_EVIDENCE_LINES_MAX = 40
_INSTANT_FAULT_S = 1.0
"""A fault without a duration, such as a killed process, counts as active for this long."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of checking a guarantee.

    Attributes:
        observed: A short summary of the measurements.
        problems: A line for each violation.
        evidence: The operations around the first violation on each key, one per line.
        figures: Measurements for `results.json`. None stands for "never".
    """

    guarantee: str
    passed: bool
    observed: str
    problems: tuple[str, ...] = ()
    evidence: tuple[str, ...] = ()
    figures: Mapping[str, float | None] = field(default_factory=dict)


def evaluate(
    scenario: Scenario, records: ClientRecords, events: Sequence[Event]
) -> tuple[Verdict, ...]:
    """Return all verdicts for a scenario, given the faults that actually occurred."""
    healed_s = max(event.end_s for event in events)
    histories: dict[str, list[Operation]] = {key: [] for key in keys_of(scenario.load)}
    histories |= records.history.by_key()
    if records.convergence is not None:
        is_partition = (
            Requirement.STACK in scenario.needs and Requirement.FRONT not in scenario.needs
        )
        return (
            _check_durability(records, histories, scenario.hypothesis.clock_skew_s),
            _check_atomicity(records),
            *([_check_replicated_versions(records)] if scenario.load.is_versioned else []),
            _check_convergence(scenario, records.convergence, records.divergence_count),
            *(
                [
                    _check_partition(records, events[0])
                    if is_partition
                    else _check_region_loss(scenario, records, events)
                ]
                if records.lost_writes is not None
                else []
            ),
            _check_availability(scenario, records, events),
            _check_recovery(scenario, records, events),
            _check_workload(scenario, records, histories, healed_s),
        )
    return (
        _check_durability(records, histories),
        _check_atomicity(records),
        _check_linearizability(histories),
        _check_listings(records, histories),
        _check_monotonic_reads(records),
        *([_check_versions(records)] if scenario.load.is_versioned else []),
        *([_check_node_agreement(records)] if len(records.final_values) > 1 else []),
        *(
            [_check_spare_replicas(records.spare_replicas)]
            if records.spare_replicas is not None
            else []
        ),
        *([_check_no_internal_errors(records)] if Requirement.CLUSTER in scenario.needs else []),
        _check_availability(scenario, records, events),
        *(
            [_check_reads(scenario, records, events)]
            if scenario.hypothesis.fault_read_share_min
            else []
        ),
        _check_recovery(scenario, records, events),
        _check_workload(scenario, records, histories, healed_s),
    )


def verdict_of(guarantee: str, problems: Sequence[str], observed: str) -> Verdict:
    """Create a verdict that passes if there are no problems, and otherwise lists the first few."""
    reported = tuple(problems[:_PROBLEMS_REPORTED])
    if len(problems) > _PROBLEMS_REPORTED:
        reported += (f"… and {len(problems) - _PROBLEMS_REPORTED} more",)
    return Verdict(guarantee, not problems, observed, reported)


def _check_durability(
    records: ClientRecords,
    histories: Mapping[str, Sequence[Operation]],
    tolerance_s: float = 0.0,
) -> Verdict:
    """Check that the final read of each key reflects the last acknowledged change.

    A later change, or a change with an unknown outcome, is also acceptable.

    Args:
        histories: The operations on each key.
        tolerance_s: Two changes must be at least this far apart for their order to be checked.
    """
    problems = [
        f"key {key} could not be read through {endpoint} after the faults"
        for endpoint, values in records.final_values.items()
        for key in histories
        if key not in values
    ]
    acknowledged = 0
    for key, history in histories.items():
        changes = [operation for operation in history if operation.kind is not Kind.READ]
        done = [operation for operation in changes if operation.outcome is OperationOutcome.DONE]
        acknowledged += len(done)
        reads = [operation for operation in history if operation.kind is Kind.READ]
        if not done:
            continue
        last = max(reads, key=lambda read: read.started_s, default=None)
        if last is None or last.started_s < max(change.ended_s for change in done):
            problems.append(f"key {key} could not be read after its last acknowledged change")
            continue
        newest_start_s = max(change.started_s for change in done) - tolerance_s
        admissible = {
            value
            for change in changes
            if change.outcome is not OperationOutcome.REFUSED and change.ended_s >= newest_start_s
            for value in change.values
        }
        if not set(last.values) & admissible:
            problems.append(
                f"key {key} has the final value {last.values[0]}, but it should have one of "
                f"these values: {sorted(map(str, admissible))}"
            )
    if not acknowledged:
        problems.append("no change was acknowledged, so durability was not tested")
    return verdict_of("durability", problems, f"{acknowledged} acknowledged changes")


def _check_atomicity(records: ClientRecords) -> Verdict:
    reads = sum(operation.kind is Kind.READ for operation in records.history.operations)
    return verdict_of("atomicity", records.torn_reads, f"{reads} reads, every byte compared")


def _check_linearizability(histories: Mapping[str, Sequence[Operation]]) -> Verdict:
    problems = []
    evidence: list[str] = []
    for key, history in histories.items():
        ordered = sorted(history, key=lambda operation: operation.started_s)
        try:
            check_key(key, ordered)
        except ConsistencyError as error:
            problems.append(
                f"the history of key {key} is not linearizable: no valid order of operations "
                f"explains the result of {error.operation}"
            )
            evidence += _surrounding_operations(error.operation, ordered)
        except HistoryTooComplexError as error:
            problems.append(f"the history of key {key} could not be checked: {error}")
    count = sum(len(history) for history in histories.values())
    observed = f"{count} operations on {len(histories)} keys"
    return replace(verdict_of("linearizability", problems, observed), evidence=tuple(evidence))


def _surrounding_operations(unexplained: Operation, ordered: Sequence[Operation]) -> Iterator[str]:
    """Yield the operations that precede or overlap a non-linearizable operation."""
    before = [operation for operation in ordered if operation.started_s <= unexplained.ended_s]
    for operation in before[-_EVIDENCE_LINES_MAX:]:
        mark = " <-- not linearizable" if operation is unexplained else ""
        yield f"{operation}{mark}"


def _check_listings(
    records: ClientRecords, histories: Mapping[str, Sequence[Operation]]
) -> Verdict:
    problems = listing_problems(records.listings, histories)
    if not records.listings:
        problems.append("no listing succeeded, so listings were not tested")
    return verdict_of("listings", problems, f"{len(records.listings)} listings")


def _check_monotonic_reads(records: ClientRecords) -> Verdict:
    """Check that once a read has returned a version, no later read returns an older version.

    A store may timestamp a write when it starts, so concurrent writes can commit in any order.
    """
    operations = records.history.operations
    writes = {one.values: one for one in operations if one.kind is not Kind.READ}
    write_seen_by = {
        (one.key, one.started_s): writes.get(one.values)
        for one in operations
        if one.kind is Kind.READ
    }
    problems = []
    count = 0
    for key, reads in records.modified_s.items():
        newest = (0.0, 0.0, -math.inf)
        by_end = sorted(reads, key=lambda read: read[1])
        ended = 0
        for started_s, _, modified_s in sorted(reads):
            while ended < len(by_end) and by_end[ended][1] < started_s:
                newest = max(newest, by_end[ended], key=lambda read: read[2])
                ended += 1
            count += 1
            newest_started_s, newest_ended_s, newest_s = newest
            first, second = (write_seen_by.get((key, s)) for s in (newest_started_s, started_s))
            if modified_s < newest_s and not _are_concurrent(first, second, newest_ended_s):
                problems.append(
                    f"stale read of {key} at {started_s:.3f} s: the returned version is "
                    f"{newest_s - modified_s:.0f} s older than a version that had already been "
                    "read"
                )
    return verdict_of(
        "monotone versions",
        problems,
        f"{count} reads were checked for Last-Modified times that go backwards",
    )


def _are_concurrent(first: Operation | None, second: Operation | None, first_seen_s: float) -> bool:
    if first is None or second is None or first is second:
        return False
    return first.started_s < second.ended_s and second.started_s < min(first.ended_s, first_seen_s)


def _check_versions(records: ClientRecords) -> Verdict:
    """Check that every version keeps its content and that versions are listed in write order."""
    versions = records.versions
    listed = sum(len(ids) for ids in versions.listed.values())
    observed = (
        f"{len(versions.writes)} written, {len(versions.reads)} read, {listed} listed at the end"
    )
    return verdict_of("kept versions", version_problems(versions), observed)


def _check_node_agreement(records: ClientRecords) -> Verdict:
    """Check that all nodes return the same value for each key after writes have stopped."""
    problems = []
    keys = sorted({key for observed in records.final_values.values() for key in observed})
    for key in keys:
        observed = {
            node: values.get(key, "an error") for node, values in records.final_values.items()
        }
        if len(set(observed.values())) > 1:
            text = ", ".join(f"{value} at {node}" for node, value in observed.items())
            problems.append(f"the nodes disagree on the value of key {key}: {text}")
    return verdict_of(
        "same on all nodes",
        problems,
        f"{len(keys)} keys were compared across {len(records.final_values)} nodes",
    )


def _check_spare_replicas(found: SpareReplicaResult) -> Verdict:
    """Check that the cluster has enough replicas to survive losing any two nodes."""
    problems = [found.unreadable] if found.unreadable else []
    return verdict_of("spare copies", problems, f"within {found.after_s:.0f} s")


def _check_no_internal_errors(records: ClientRecords) -> Verdict:
    """Check that no injected fault made the server return `InternalError`."""
    problems = [
        f"{attempt.name} at {attempt.started_s:.3f} s failed with {_INTERNAL_ERROR}"
        for attempt in records.attempts
        if attempt.error == _INTERNAL_ERROR
    ]
    return verdict_of("soundness", problems, f"{len(records.attempts)} requests")


def _check_convergence(
    scenario: Scenario, convergence: Convergence, divergence_count: int
) -> Verdict:
    """Check that the regions diverged during the fault and converged after writes stopped."""
    problems = list(convergence.differences)
    minimum = scenario.hypothesis.divergence_count_min
    if divergence_count < minimum:
        problems.append(
            "the fault had too little effect to test convergence. The regions must diverge by "
            f"at least {minimum} listing entries during the fault, but they diverged by only "
            f"{divergence_count}"
        )
    observed = (
        f"{convergence.entry_count} listing entries converged within {convergence.after_s:.1f} s, "
        f"{divergence_count} differed during the fault"
    )
    return verdict_of("same in all regions", problems, observed)


def _check_replicated_versions(records: ClientRecords) -> Verdict:
    """Check that every version acknowledged by any region exists with the correct content."""
    assert records.convergence is not None, "the lost writes were counted earlier"
    found = records.convergence.writes
    problems = [
        f"version {write.version_id} of {write.key} contains "
        f"{found.get((write.key, write.version_id), 'nothing')} instead of {write.write_id}"
        for write in records.versions.writes
        if found.get((write.key, write.version_id)) != write.write_id
    ]
    return verdict_of("kept versions", problems, f"{len(records.versions.writes)} written")


def _check_region_loss(
    scenario: Scenario, records: ClientRecords, events: Sequence[Event]
) -> Verdict:
    """Check the data loss (RPO) and the failover time (RTO) after a region is lost."""
    assert records.lost_writes is not None, "the lost writes were counted earlier"
    event = events[0]  # The first fault to be cleared. The network may be restored later.
    hypothesis = scenario.hypothesis
    loss_s = rpo_s(records.lost_writes, event.start_s)
    failover_s = rto_s(records.attempts, event)
    problems = []
    if loss_s > hypothesis.loss_s_max:
        problems.append(
            f"when the region failed, it lost up to {loss_s:.2f} s of recently acknowledged "
            f"writes. This exceeds the limit of {hypothesis.loss_s_max:g} s"
        )
    if failover_s == math.inf:
        problems.append("clients did not fail over while the region was down")
    elif failover_s > hypothesis.failover_max_s:
        problems.append(
            f"clients were served again {failover_s:.2f} s after the region was lost, but the "
            f"limit is {hypothesis.failover_max_s:g} s"
        )
    return _objectives_verdict(
        "a lost region", problems, loss_s, failover_s, len(records.lost_writes)
    )


def _check_partition(records: ClientRecords, event: Event) -> Verdict:
    """Check that a partition held. The RPO is the loss if the region had then failed."""
    unreplicated = records.lost_writes or []
    loss_s = rpo_s(unreplicated, event.start_s)
    problems = []
    if loss_s < (event.repair_start_s - max(event.start_s, event.active_s)) / 2:
        problems.append("the region's writes did not pile up, so the partition was not in effect")
    has_errors = any(
        attempt.error and event.start_s <= attempt.started_s < event.repair_start_s
        for attempt in records.attempts
    )
    downtime_s = rto_s(records.attempts, event) if has_errors else 0.0
    return _objectives_verdict("a partition", problems, loss_s, downtime_s, len(unreplicated))


def _objectives_verdict(
    guarantee: str, problems: Sequence[str], loss_s: float, downtime_s: float, write_count: int
) -> Verdict:
    has_resumed = downtime_s < math.inf
    rto = f"{downtime_s:.2f} s" if has_resumed else "longer than the fault"
    observed = f"RPO {loss_s:.2f} s, RTO {rto}, {write_count} acknowledged writes not replicated"
    figures = {
        "rpo_s": loss_s,
        "rto_s": downtime_s if has_resumed else None,
        "unreplicated_writes": write_count,
    }
    return replace(verdict_of(guarantee, problems, observed), figures=figures)


def _check_availability(
    scenario: Scenario, records: ClientRecords, events: Sequence[Event]
) -> Verdict:
    healed_s = max(event.end_s for event in events)
    hypothesis = scenario.hypothesis
    first_s = min(planned.start_s for planned in scenario.faults)
    settling_s = min(hypothesis.recovery_s_max, recovery_s(records.attempts, healed_s))
    fault_free = [
        attempt
        for attempt in records.attempts
        if attempt.ended_s < first_s or attempt.started_s > healed_s + settling_s
    ]
    fault_free_share = success_rate(fault_free, -math.inf, math.inf)
    least_s = 0.0 if any(planned.duration_s for planned in scenario.faults) else _INSTANT_FAULT_S
    periods = [(event.start_s, max(event.end_s, event.start_s + least_s)) for event in events]
    during = [
        attempt
        for attempt in records.attempts
        if any(start_s <= attempt.started_s < end_s for start_s, end_s in periods)
    ]
    fault_share = success_rate(during, -math.inf, math.inf)
    overall_share = success_rate(records.attempts, first_s, healed_s)
    problems = []
    if overall_share < hypothesis.fault_success_share_min <= fault_share:
        problems.append(
            f"only {overall_share:.1%} of requests succeeded from the first fault to the last "
            f"(required: {hypothesis.fault_success_share_min:.0%})"
        )
    if not fault_free_share >= hypothesis.baseline_success_share_min:
        problems.append(
            f"only {fault_free_share:.1%} of requests succeeded while no fault was active "
            f"(required: {hypothesis.baseline_success_share_min:.0%})"
        )
    if not fault_share >= hypothesis.fault_success_share_min and not (
        math.isnan(fault_share) and hypothesis.fault_success_share_min == 0
    ):
        problems.append(
            f"only {fault_share:.1%} of requests succeeded during faults (required: "
            f"{hypothesis.fault_success_share_min:.0%})"
        )
    # If the server hangs, clients may be blocked on earlier requests and start no new ones.
    under_fault = "no requests" if math.isnan(fault_share) else f"{fault_share:.1%}"
    return verdict_of(
        "availability",
        problems,
        f"{fault_free_share:.1%} without faults, {under_fault} during faults",
    )


def _check_reads(scenario: Scenario, records: ClientRecords, events: Sequence[Event]) -> Verdict:
    """Check that reads succeed while a fault is active, before its repair starts."""
    hypothesis = scenario.hypothesis
    reads = [
        (attempt, event)
        for attempt in records.attempts
        if attempt.name in READS
        for event in events
        if event.start_s <= attempt.started_s < event.repair_start_s - _READ_CUTOFF_S
    ]
    succeeded = sum(
        not attempt.error and attempt.ended_s < event.repair_start_s for attempt, event in reads
    )
    problems = []
    if succeeded < hypothesis.fault_read_count_min:
        problems.append(
            f"only {succeeded} reads succeeded during faults (required: "
            f"{hypothesis.fault_read_count_min})"
        )
    if succeeded < hypothesis.fault_read_share_min * len(reads):
        problems.append(
            f"{succeeded} of {len(reads)} reads succeeded during faults (required: "
            f"{hypothesis.fault_read_share_min:.0%})"
        )
    return verdict_of("reads under fault", problems, f"{succeeded} of {len(reads)} reads succeeded")


def _check_recovery(scenario: Scenario, records: ClientRecords, events: Sequence[Event]) -> Verdict:
    """Check the recovery time. Timing begins when the repair starts, so server startup counts."""
    ordered = sorted(events, key=lambda event: event.repair_start_s)
    next_starts_s = [
        min((later.start_s for later in ordered[number + 1 :]), default=math.inf)
        for number in range(len(ordered))
    ]
    slowest_s = max(
        _recovery_until(records.attempts, event.repair_start_s, next_s)
        for event, next_s in zip(ordered, next_starts_s, strict=True)
    )
    limit_s = scenario.hypothesis.recovery_s_max
    problems = [f"{event.name}: {event.problem}" for event in events if event.problem]
    if slowest_s == math.inf:
        problems.append("requests were still failing at the end of the run")
    elif slowest_s > limit_s:
        problems.append(
            f"requests were still failing {slowest_s:.1f} s after the fault, but the limit is "
            f"{limit_s:.0f} s"
        )
    elif not any(
        attempt.name == "PutObject" and not attempt.error
        for attempt in records.attempts
        if attempt.ended_s >= ordered[-1].repair_start_s
    ):
        problems.append("no write succeeded after the last fault")
    return verdict_of(
        "recovery", problems, "never" if slowest_s == math.inf else f"{slowest_s:.1f} s"
    )


def _recovery_until(attempts: Sequence[Attempt], repair_start_s: float, next_s: float) -> float:
    """Like `recovery_s`, but considers only the period before the next fault."""
    before = [attempt for attempt in attempts if attempt.ended_s < next_s]
    return min(recovery_s(before, repair_start_s), max(next_s - repair_start_s, 0))


def _check_workload(
    scenario: Scenario,
    records: ClientRecords,
    histories: Mapping[str, Sequence[Operation]],
    healed_s: float,
) -> Verdict:
    """Check that the run had enough operations, contention and failures to be meaningful."""
    hypothesis = scenario.hypothesis
    succeeded = sum(
        not attempt.error for attempt in records.attempts if attempt.started_s >= _WARM_UP_S
    )
    overlap = _mean_overlap(histories)
    first_s = min(planned.start_s for planned in scenario.faults)
    failed = sum(
        bool(attempt.error)
        for attempt in records.attempts
        if first_s <= attempt.ended_s <= healed_s
    )
    problems = []
    if failed < hypothesis.fault_failure_count_min:
        problems.append(
            f"the faults had too little effect: only {failed} requests were affected, but the "
            f"test needs at least {hypothesis.fault_failure_count_min}"
        )
    if succeeded < hypothesis.operation_count_min:
        problems.append(
            f"only {succeeded} operations succeeded (required: {hypothesis.operation_count_min})"
        )
    if overlap < hypothesis.overlap_min:
        problems.append(
            "the workload had too little concurrency: on average, each operation overlapped with "
            f"{overlap:.2f} other operations on the same key, but the test needs at least "
            f"{hypothesis.overlap_min:.2f}"
        )
    observed = (
        f"{succeeded} succeeded, each overlapping with {overlap:.2f} operations on the same key"
    )
    return verdict_of("enough work", problems, observed)


def _mean_overlap(histories: Mapping[str, Sequence[Operation]]) -> float:
    """Return how many other operations on the same key each operation overlaps, on average.

    Only completed operations are counted.
    """
    overlaps = count = 0
    for history in histories.values():
        spans = sorted(
            (operation.started_s, operation.ended_s)
            for operation in history
            if operation.outcome is not OperationOutcome.UNKNOWN
        )
        count += len(spans)
        in_flight: list[float] = []
        for started_s, ended_s in spans:
            in_flight = [end_s for end_s in in_flight if end_s > started_s]
            overlaps += 2 * len(in_flight)
            in_flight.append(ended_s)
    return overlaps / count if count else 0.0
