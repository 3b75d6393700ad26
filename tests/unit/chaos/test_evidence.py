"""A chaos run passes only on evidence, and its figures mean what they say."""

import gzip
import json
import math
from dataclasses import replace

import pytest

from chaos.clients.convergence import Convergence
from chaos.clients.history_file import history_file
from chaos.clients.workload import ClientRecords
from chaos.drills import DRILLS
from chaos.errors import ChaosError
from chaos.execution import RunResult
from chaos.presentation import overall_verdict
from chaos.scenario import Event
from chaos.scenarios import SCENARIOS
from chaos.stages.server_stage import external_stage
from chaos.verdicts.history_verdicts import evaluate, verdict_of
from chaos.verdicts.objectives import rto_s
from rucket_platform.histories.availability import Attempt
from rucket_platform.histories.history import Kind, OperationOutcome
from rucket_platform.histories.versions import VersionWrite
from rucket_platform.targets.target import Account, Target
from tests.support.stub_server import StubHandler, StubServer

KILL_ALL = next(scenario for scenario in SCENARIOS if scenario.name == "kill-all")
KILLS = (Event("kill", 5, 6, 7), Event("kill", 11, 12, 13))
OUTAGE = Event("lost", 5, 15, 16, active_s=5.5)


def verdicts(records, scenario=KILL_ALL, events=KILLS):
    return {verdict.guarantee: verdict for verdict in evaluate(scenario, records, events)}


def test_the_time_between_faults_does_not_count_as_a_fault():
    attempts = [Attempt("GetObject", s, s + 0.1, "Down" * (s in {5, 6, 11, 12})) for s in range(20)]
    observed = verdicts(ClientRecords(attempts=attempts))["availability"].observed
    assert observed == "100.0% without faults, 0.0% during faults"


@pytest.mark.parametrize(("slow_start_s", "is_valid"), [(0, True), (4, False)])
def test_only_concurrent_writes_may_commit_out_of_timestamp_order(slow_start_s, is_valid):
    records = ClientRecords(modified_s={"k/00": [(2, 3, 101), (6, 7, 100)]})
    for value, started_s, ended_s in (("fast", 1, 2), ("slow", slow_start_s, 6)):
        write = records.history.start(value, "k/00", Kind.WRITE, value, started_s)
        write.ended_s, write.outcome = ended_s, OperationOutcome.DONE
        records.history.read("reader", "k/00", (value,), ended_s, ended_s + 1)
    assert verdicts(records)["monotone versions"].passed is is_valid


def test_a_server_that_stays_read_only_has_not_recovered():
    attempts = [Attempt("PutObject", second, second + 1, "ReadOnly") for second in range(12, 20)]
    attempts.append(Attempt("GetObject", 21, 22))
    assert not verdicts(ClientRecords(attempts=attempts))["recovery"].passed


def test_checks_without_observations_fail():
    records = ClientRecords()
    assert not verdicts(records)["listings"].passed
    assert not verdicts(records)["durability"].passed
    write = records.history.start("writer", "k/00", Kind.WRITE, "w/1", 1)
    write.ended_s, write.outcome = 2, OperationOutcome.DONE
    assert not verdicts(records)["durability"].passed
    records.history.read("reader", "k/00", ("w/1",), 3, 4)
    assert verdicts(records)["durability"].passed
    records.final_values = {"node": {}}
    assert "after the faults" in verdicts(records)["durability"].problems[0]


@pytest.mark.parametrize(
    ("attempts", "expected_s"),
    [
        ([("PutObject", 5, 6, "Reset"), ("PutObject", 6, 7)], 2),
        ([("PutObject", 4.9, 5.1), ("PutObject", 5.2, 9), ("PutObject", 6, 7)], 4),
        ([("PutObject", 4.9, 5.1), ("PutObject", 5.6, 17)], math.inf),
        ([("GetObject", 6, 7)], math.inf),
        ([("PutObject", 6, 7), ("PutObject", 10, 16, "Timeout")], math.inf),
    ],
    ids=["errors", "stall", "hang", "no writes", "late timeout"],
)
def test_the_rto_lasts_until_writes_succeed_again(attempts, expected_s):
    assert rto_s([Attempt(*fields) for fields in attempts], OUTAGE) == expected_s


@pytest.mark.parametrize(("oldest_s", "has_held"), [(6, True), (14, False)])
def test_a_partition_must_hold_back_writes(oldest_s, has_held):
    writes = [VersionWrite("k", "v", "w", at_s, at_s) for at_s in (oldest_s, 15)]
    records = ClientRecords(convergence=Convergence(0, 1), lost_writes=writes)
    verdict = verdicts(records, DRILLS["regions-cut"], [OUTAGE])["a partition"]
    assert (verdict.passed, verdict.figures["rpo_s"]) == (has_held, 15 - oldest_s)


@pytest.mark.parametrize(
    ("words", "strict", "lenient"),
    [
        ("pass", 0, 0),
        ("pass skip", 2, 0),
        ("skip", 2, 2),
        ("pass error", 2, 2),
        ("fail skip", 1, 1),
    ],
)
def test_scenarios_that_did_not_run_prevent_a_pass(words, strict, lenient):
    skipped = RunResult(KILL_ALL, 1, skipped="reason")
    kinds = {
        "pass": RunResult(KILL_ALL, 1, (verdict_of("check", [], ""),)),
        "fail": RunResult(KILL_ALL, 1, (verdict_of("check", ["problem"], ""),)),
        "skip": skipped,
        "error": replace(skipped, is_error=True),
    }
    results = [kinds[word] for word in words.split()]
    assert overall_verdict(results).exit_code == strict
    assert overall_verdict(results, allow_skips=True).exit_code == lenient


def test_a_command_that_does_not_control_the_server_is_refused(tmp_path):
    class Running(StubHandler):
        def do_GET(self):
            self.respond(200, b"<ListAllMyBucketsResult/>")

    with StubServer(Running) as server:
        target = Target("store", (server.url,), "eu", (Account("main", "key", "secret"),))
        with (
            pytest.raises(ChaosError, match="responds although --command is not running"),
            external_stage(target, "sleep 60", tmp_path),
        ):
            pass


def test_the_history_includes_writes_with_an_unknown_outcome():
    records = ClientRecords(attempts=[Attempt("PutObject", 1, 7, "Timeout")])
    records.history.start("writer", "k/00", Kind.WRITE, "w/1", 1)
    lines = list(map(json.loads, gzip.decompress(history_file(records, [OUTAGE])).splitlines()))
    assert [line["type"] for line in lines] == ["fault", "request", "operation", "final"]
    assert (lines[2]["outcome"], lines[2]["ended_s"]) == ("unknown", None)


@pytest.mark.parametrize("name", ["regions-one-way", "regions-cut", "kill-all"])
def test_an_object_must_not_survive_its_deletion_in_any_region(name):
    scenario = next(scenario for scenario in SCENARIOS if scenario.name == name)
    records = ClientRecords(convergence=None if scenario is KILL_ALL else Convergence(0, 1))
    for second, step in enumerate(["write@us", "delete@eu", "read@us"]):
        kind, endpoint = step.split("@")
        value = {"write": f"w/{second}", "read": "w/0", "delete": None}[kind]
        operation = records.history.start("client", "k/00", Kind(kind), value, second)
        operation.ended_s, operation.outcome = second + 0.5, OperationOutcome.DONE
        operation.endpoint = endpoint
    assert not verdicts(records, scenario)["durability"].passed
