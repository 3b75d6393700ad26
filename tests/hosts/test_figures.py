"""The report of `make hosts-proof`, without hosts."""

import json

from chaos.execution import RunResult
from chaos.scenario import Event, Scenario
from chaos.verdicts.history_verdicts import Verdict
from rucket_platform.histories.availability import Attempt
from tests.hosts.figures import steps_report, summary_lines, with_steps

_STARTED = "2030-01-01T00:00:00Z"
_SEEN = RunResult(
    Scenario("hosts-proof", "", ()),
    seed=1,
    verdicts=(Verdict("availability", passed=True, observed="all"),),
    events=(Event("grow", 10, 40, 42.5), Event("cut", 50, 60, 70)),
    attempts=(
        Attempt("GetObject", 5, 5.1, ""),
        Attempt("PutObject", 11, 14.25, "", retry_count=2),
        Attempt("GetObject", 69, 69.1, "SlowDown", retry_count=4),
    ),
)


def test_each_step_has_its_figures_in_the_table_the_page_and_the_file() -> None:
    """A request counts for the step that it began in."""
    judged = with_steps(_SEEN, {})
    files = steps_report(judged, _STARTED)

    assert json.loads(files["steps.json"])[0] == {
        "step": "grow",
        "duration_s": 32.5,
        "requests": 1,
        "retries": 2,
        "failures": 0,
        "longest_wait_s": 3.2,
        "recovery_s": 2.5,
    }
    lines = summary_lines(judged)
    assert "| cut | 20 | 1 | 4 | 1 | 0.1 | 10 |" in lines
    assert "| between steps |  | 1 | 0 | 0 | 0.1 |  |" in lines
    assert "longest wait (s)" in str(files["index.html"])


def test_a_step_that_failed_fails_the_run_though_clients_noticed_nothing() -> None:
    """In the page and for pipelines as well."""
    judged = with_steps(_SEEN, {"grow": "host-eu-4 has no room"})
    files = steps_report(judged, _STARTED)

    assert not judged.passed
    assert "BROKEN steps: 2 steps" in summary_lines(judged)
    for name in ("index.html", "junit.xml"):
        assert "host-eu-4 has no room" in str(files[name])
    assert "0 of 1 scenarios passed" in str(files["index.html"])
