"""What notes prove: each promise is broken in turn by planted notes, and told."""

import math
from collections.abc import Callable
from dataclasses import replace

import pytest

from chaos.clients.bodies import body_of, write_id_of
from chaos.clients.convergence import Convergence
from chaos.clients.spare_replicas import SpareReplicaResult
from chaos.clients.workload import ClientRecords
from chaos.faults.server_faults import Unreachable
from chaos.scenario import Event, Hypothesis, Load, PlannedFault, Requirement, Scenario
from chaos.verdicts.history_verdicts import Verdict, evaluate
from rucket_platform.histories.availability import Attempt
from rucket_platform.histories.history import Kind, OperationOutcome
from rucket_platform.histories.listing import Listing
from rucket_platform.histories.versions import VersionWrite

KEY = "k/00"
EVENTS = (Event("down", 5, 10, 10),)
SCENARIO = Scenario(
    "planted",
    "",
    (PlannedFault(Unreachable(), 5, 5),),
    hypothesis=Hypothesis(operation_count_min=20, overlap_min=0.1, recovery_s_max=2),
)


def write(notes: ClientRecords, value: str, start_s: float, end_s: float = math.inf) -> None:
    operation = notes.history.start("w", KEY, Kind.WRITE, value, start_s)
    if end_s < math.inf:
        operation.ended_s, operation.outcome = end_s, OperationOutcome.DONE


def read(notes: ClientRecords, value: str | None, start_s: float, modified_s: float = 0) -> None:
    notes.history.read("r", KEY, (value,), start_s, start_s + 0.2)
    notes.modified_s.setdefault(KEY, []).append((start_s, start_s + 0.2, modified_s))


def good_notes() -> ClientRecords:
    """A run in which all is well: writes and reads that meet, a fault from 5 to 10 s."""
    notes = ClientRecords()
    for second in range(20):
        write(notes, f"w/{second}", second, second + 0.5)
        read(notes, f"w/{second}", second + 0.4, second)
        error = "EndpointConnectionError" if 5 <= second < 10 else ""
        notes.attempts += [Attempt("PutObject", second, second + 0.5, error)] * 2
    notes.listings.append(Listing("l", frozenset({KEY}), 15, 15.5))
    read(notes, "w/19", 21, 20)
    return notes


def broken(notes: ClientRecords) -> list[str]:
    return [v.guarantee for v in evaluate(SCENARIO, notes, EVENTS) if not v.passed]


def test_a_run_in_which_all_is_well_breaks_nothing() -> None:
    """And each verdict says what was seen."""
    verdicts = evaluate(SCENARIO, good_notes(), EVENTS)
    assert [verdict.problems for verdict in verdicts if not verdict.passed] == []
    assert all(verdict.observed for verdict in verdicts)


def lost_write(notes: ClientRecords) -> None:
    write(notes, "w/last", 22, 23)
    read(notes, "w/19", 24, 24)


def never_read_again(notes: ClientRecords) -> None:
    write(notes, "w/last", 22, 23)


def torn_body(notes: ClientRecords) -> None:
    notes.torn_reads.append("half of it")


def stale_read(notes: ClientRecords) -> None:
    read(notes, "w/3", 12.7, 30)
    read(notes, "w/19", 25, 30)


def lost_update(notes: ClientRecords) -> None:
    for client in ("one", "two"):
        operation = notes.history.start(client, "k/01", Kind.CREATE, client, 1)
        operation.ended_s, operation.outcome = 2, OperationOutcome.DONE


def missing_entry(notes: ClientRecords) -> None:
    notes.listings.append(Listing("l", frozenset(), 16, 16.5))


def back_in_time(notes: ClientRecords) -> None:
    read(notes, "w/19", 26, 3)


def refusals_in_calm(notes: ClientRecords) -> None:
    notes.attempts += [Attempt("GetObject", 2, 2.1, "InternalError")] * 5


def late_failure(notes: ClientRecords) -> None:
    notes.attempts.append(Attempt("GetObject", 18, 18.5, "InternalError"))


def other_bytes_elsewhere(notes: ClientRecords) -> None:
    notes.final_values = {"one": {KEY: "w/19"}, "two": {KEY: "w/18"}}


def unreadable_elsewhere(notes: ClientRecords) -> None:
    notes.final_values = {"one": {KEY: None}, "two": {}}


def lacking_copy(notes: ClientRecords) -> None:
    notes.spare_replicas = SpareReplicaResult(90, "k/00 can't be read without two")


def idle(notes: ClientRecords) -> None:
    del notes.attempts[3:]
    notes.attempts.append(Attempt("GetObject", 19, 19.5))


@pytest.mark.parametrize(
    ("plant", "promise"),
    [
        (lost_write, "durability"),
        (never_read_again, "durability"),
        (torn_body, "atomicity"),
        (stale_read, "linearizability"),
        (lost_update, "linearizability"),
        (missing_entry, "listings"),
        (back_in_time, "monotone versions"),
        (refusals_in_calm, "availability"),
        (late_failure, "recovery"),
        (other_bytes_elsewhere, "same on all nodes"),
        (unreadable_elsewhere, "same on all nodes"),
        (lacking_copy, "spare copies"),
        (idle, "enough work"),
    ],
)
def test_what_breaks_a_promise_is_told_under_its_name(
    plant: Callable[[ClientRecords], None], promise: str
) -> None:
    """A checker that finds nothing would be worth nothing."""
    notes = good_notes()
    plant(notes)
    assert promise in broken(notes)


def test_a_region_that_fails_itself_is_told() -> None:
    """Whatever is wrong around it; who else is judged may have its own reasons."""
    notes = good_notes()
    notes.attempts.append(Attempt("GetObject", 7, 7.1, "InternalError"))
    scenario = replace(SCENARIO, needs=frozenset({Requirement.CLUSTER}))
    assert [v.guarantee for v in evaluate(scenario, notes, EVENTS) if not v.passed] == ["soundness"]
    assert not broken(notes)


def test_without_contention_nothing_is_proved_and_that_is_told() -> None:
    """An operation at a time can't be out of order."""
    notes = good_notes()
    for operation in notes.history.operations:
        operation.ended_s = min(operation.ended_s, operation.started_s + 0.01)
    assert "enough work" in broken(notes)


def test_a_fault_that_hardly_anybody_met_proves_nothing() -> None:
    """Ten requests of the good run fail under it: enough where ten are asked for."""
    for wanted, broken_promises in ((10, 0), (11, 1)):
        hypothesis = replace(SCENARIO.hypothesis, fault_failure_count_min=wanted)
        verdicts = evaluate(replace(SCENARIO, hypothesis=hypothesis), good_notes(), EVENTS)
        problems = [problem for verdict in verdicts for problem in verdict.problems]
        assert len(problems) == broken_promises
        assert all("only 10 requests were affected" in problem for problem in problems)


def reads_under_fault(*reads: Attempt) -> list[str]:
    """Problems of a scenario that asks for nine of ten reads, and for three at least."""
    hypothesis = replace(SCENARIO.hypothesis, fault_read_share_min=0.9, fault_read_count_min=3)
    notes = good_notes()
    notes.attempts += reads
    verdicts = evaluate(replace(SCENARIO, hypothesis=hypothesis), notes, EVENTS)
    (verdict,) = (v for v in verdicts if v.guarantee == "reads under fault")
    return list(verdict.problems)


def test_reads_have_to_be_answered_while_something_is_wrong() -> None:
    """Not before, not once it is put right, and not by a few of many; what breaks by putting it
    right doesn't count.
    """
    served = [Attempt("GetObject", 6, 6.1), Attempt("ListObjectsV2", 7, 7.1)] * 2
    cut_at_the_end = Attempt("GetObject", 9.5, 10, "ConnectionClosedError")
    assert not reads_under_fault(*served, cut_at_the_end)

    before_and_after = [Attempt("GetObject", 4, 4.1), Attempt("GetObject", 11, 11.1)] * 2
    assert "only 0 reads" in reads_under_fault(*before_and_after)[0]
    for wrong in (Attempt("GetObject", 6, 6.1, "InternalError"), Attempt("GetObject", 6, 10.1)):
        assert "4 of 5 reads" in reads_under_fault(*served, wrong)[0]


def test_versions_are_judged_where_they_are_kept() -> None:
    """One that was acknowledged, and isn't listed at the end, is lost."""
    kept = replace(SCENARIO, load=Load(is_versioned=True))
    notes = good_notes()
    notes.versions.writes.append(VersionWrite(KEY, "v1", "w/1", 1, 1.5))
    (verdict,) = (v for v in evaluate(kept, notes, EVENTS) if v.guarantee == "kept versions")
    assert "acknowledged, but isn't listed" in verdict.problems[0]
    notes.versions.listed[KEY] = ["v1"]
    assert all(verdict.passed for verdict in evaluate(kept, notes, EVENTS))


@pytest.mark.parametrize("size_bytes", [0, 20, 100, 9_000, 100_000])
def test_a_body_tells_its_write_and_any_other_byte_is_seen(size_bytes: int) -> None:
    """Cut, mixed or changed in a single bit it is of no write."""
    body = body_of("client-1/7", size_bytes)
    assert write_id_of(body) == "client-1/7"
    other = body_of("client-2/7", size_bytes)
    for wrong in (
        body[:-1],
        body + b"\0",
        body[: len(body) // 2] + other[len(body) // 2 :],
        body[:-1] + bytes([body[-1] ^ 1]),
        b"",
    ):
        assert write_id_of(wrong) != "client-1/7"


@pytest.mark.parametrize(
    ("events", "seen"),
    [
        # Killed at 5 s, started again from 6 s on, which takes until 8 s.
        ((Event("kill", 5, 6, 8),), "2.5 s"),
        # The server itself brings back what was killed.
        ((Event("kill", 5, 5, 5),), "3.5 s"),
        # The first one took longest; the second one begins before all is well.
        ((Event("kill", 5, 5, 5), Event("kill", 7, 7, 7)), "2.0 s"),
    ],
    ids=["started-again", "by-itself", "two"],
)
def test_recovery_is_as_long_as_clients_notice(events: tuple[Event, ...], seen: str) -> None:
    """The time that a server takes to start belongs to it."""
    notes = good_notes()
    notes.attempts = [
        Attempt("PutObject", second, second + 0.5, "Refused" if 5 <= second <= 8 else "")
        for second in range(20)
    ]

    (verdict,) = (v for v in evaluate(SCENARIO, notes, events) if v.guarantee == "recovery")

    assert verdict.observed == seen


KEPT = replace(SCENARIO, load=Load(is_versioned=True))


def deployment_notes() -> ClientRecords:
    """Two regions that end up the same; the first was lost at 5 s and came back at 10 s."""
    notes = good_notes()
    writes = [VersionWrite(KEY, f"v{n}", f"w/{n}", n, n + 0.5) for n in range(20)]
    notes.versions.writes += writes
    named = {(write.key, write.version_id): write.write_id for write in writes}
    notes.convergence = Convergence(1.0, 20, (), named)
    notes.lost_writes = []
    notes.attempts = [replace(attempt, error="") for attempt in notes.attempts]
    return notes


def seen_in_deployment(notes: ClientRecords, promise: str) -> Verdict:
    (verdict,) = (v for v in evaluate(KEPT, notes, EVENTS) if v.guarantee == promise)
    return verdict


def test_regions_that_agree_in_the_end_break_nothing() -> None:
    """Whatever they showed meanwhile: each answers by itself."""
    notes = deployment_notes()
    stale_read(notes)

    assert [v.problems for v in evaluate(KEPT, notes, EVENTS) if not v.passed] == []


def test_regions_that_differ_in_the_end_are_told() -> None:
    """With what differs."""
    notes = deployment_notes()
    notes.convergence = replace(
        notes.convergence, differences=("k/00 is one thing here, another there",)
    )

    assert "k/00" in seen_in_deployment(notes, "same in all regions").problems[0]


def test_regions_that_never_differed_prove_nothing() -> None:
    """Where the scenario is about how they agree."""
    notes = deployment_notes()
    notes.divergence_count = 3
    wanted = replace(KEPT, hypothesis=replace(KEPT.hypothesis, divergence_count_min=4))

    (verdict,) = (v for v in evaluate(wanted, notes, EVENTS) if not v.passed)

    assert "they diverged by only 3" in verdict.problems[0]


def test_a_version_that_all_regions_lack_is_lost() -> None:
    """They would look the same."""
    notes = deployment_notes()
    notes.versions.writes.append(VersionWrite(KEY, "v20", "w/20", 20, 20.5))

    assert "v20" in seen_in_deployment(notes, "kept versions").problems[0]


def test_what_only_a_lost_region_had_is_counted_and_so_is_the_wait() -> None:
    """From the oldest acknowledged write that was nowhere else, and to the last failed request."""
    notes = deployment_notes()
    notes.lost_writes = notes.versions.writes[2:4]
    notes.attempts.append(Attempt("GetObject", 5.1, 5.7, "ConnectionClosedError"))

    verdict = seen_in_deployment(notes, "a lost region")

    assert verdict.passed
    assert verdict.observed == "RPO 2.50 s, RTO 0.70 s, 2 acknowledged writes not replicated"
    strict = replace(KEPT.hypothesis, loss_s_max=2, failover_max_s=0.5)
    verdicts = evaluate(replace(KEPT, hypothesis=strict), notes, EVENTS)
    (broken_one,) = (v for v in verdicts if not v.passed)
    assert len(broken_one.problems) == 2
