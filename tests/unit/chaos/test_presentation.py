"""The report of a run."""

import json

from chaos.clients.workload import ClientRecords
from chaos.execution import RunResult
from chaos.faults.server_faults import Unreachable
from chaos.presentation import report_files
from chaos.scenario import Event, PlannedFault, Scenario
from chaos.scenarios import SCENARIOS
from chaos.verdicts.history_verdicts import evaluate
from rucket_platform.histories.history import Kind, OperationOutcome


def test_a_broken_promise_is_shown_with_what_clients_did_and_saw() -> None:
    """In the page and in both files, so that its cause can be looked for; what wasn't run says
    why.
    """
    notes = ClientRecords()
    written = notes.history.start("writer", "k/00", Kind.WRITE, "w/1", 1)
    written.ended_s, written.outcome = 2, OperationOutcome.DONE
    notes.history.read("reader", "k/00", (None,), 3, 4)
    notes.history.start("writer", "k/00", Kind.WRITE, "w/later", 9)
    scenario = Scenario("one", "", (PlannedFault(Unreachable(), 5, 5),))
    judged = RunResult(scenario, 1, evaluate(scenario, notes, [Event("down", 5, 10, 10)]))
    files = report_files("it", "now", 1, [judged, RunResult(scenario, 1, skipped="needs a moon")])
    content = json.loads(files["results.json"])
    (broken,) = (
        verdict
        for verdict in content["scenarios"][0]["verdicts"]
        if verdict["promise"] == "linearizability"
    )
    assert broken["evidence"] == [
        "1.000000..2.000000 writer write k/00 w/1: done",
        "3.000000..4.000000 reader read k/00 None: done <-- not linearizable",
    ]
    for name in ("index.html", "junit.xml"):
        text = str(files[name])
        assert "not linearizable" in text
        assert "needs a moon" in text


def test_a_drawn_plan_is_shown_with_what_came_of_it() -> None:
    """What was found to meet whom, and what was left out; in both files by the same names."""
    (random,) = (scenario for scenario in SCENARIOS if scenario.generate_faults is not None)
    assert random.generate_faults is not None
    drawn = random.generate_faults(random, 1, 3, lambda _: True)
    first, second, *_ = drawn.faults
    events = [
        Event(first.fault.name, 4.5, 7.25, 9, planned=first),
        Event(second.fault.name, 5, 8, 9, "the fault could not be cleared: no", second),
    ]
    judged = RunResult(
        drawn, 1, evaluate(drawn, ClientRecords(), events), tuple(events), logs={"node-1": b"!"}
    )
    files = report_files("it", "now", 1, [judged])
    page, content = str(files["index.html"]), json.loads(files["results.json"])
    assert [name for name, _, _ in content["scenarios"][0]["plan"]] == [
        planned.fault.name for planned in drawn.faults
    ]
    assert all(planned.fault.name in page for planned in drawn.faults)
    assert "the fault could not be cleared: no" in page
    assert "skipped: no suitable node" in page
    assert files["region-random-node-1.log"] == b"!"
