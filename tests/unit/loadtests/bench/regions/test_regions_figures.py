"""Figures of two regions."""

import json

import pytest

from loadtests.bench.regions.__main__ import main
from loadtests.bench.regions.clients import Acknowledgement
from loadtests.bench.regions.figures import (
    CatchUp,
    Lag,
    RegionFailover,
    acknowledgement_timeline,
    backlog_empty_since,
    failover_times,
    lag_points,
    lost_writes,
    rate,
)
from loadtests.bench.regions.pair import Backlog, read_backlog
from loadtests.bench.regions.report import regions_result
from tests.unit.loadtests.bench.reports import render

ANSWERS = {
    0: Acknowledgement(1.0, 0, client=0),
    1: Acknowledgement(2.0, 0, client=1),
    2: Acknowledgement(3.0, 0, client=0),
    3: Acknowledgement(3.5, 1, client=0),
    4: Acknowledgement(3.25, 1, client=1),
    5: Acknowledgement(4.0, 1, client=1),
}


def lag(*taken_s: float, missing_count: int = 0) -> Lag:
    """Of objects that took so long."""
    points = tuple((float(second), each) for second, each in enumerate(taken_s))
    return Lag("Rucket", 100, 99.6, points, missing_count, (0.1, 0.3, 0.2))


def test_what_never_arrives_counts_as_later_than_all_that_did() -> None:
    """A figure that falls among the missing isn't known, and no aim is met."""
    assert lag(0.1, 0.2).percentile_s(0.99) == 0.2
    assert lag(0.1, 0.2).meets_goal
    assert lag(0.1, 0.2, missing_count=1).percentile_s(0.5) == 0.2
    assert lag(0.1, 0.2, missing_count=1).percentile_s(0.99) is None
    assert not lag(0.1, 0.2, missing_count=1).meets_goal
    assert not lag(0.1, 5.0).meets_goal


def test_lag_counts_from_the_answer() -> None:
    """An object that was seen before its writer had read the answer took no time."""
    assert lag_points(ANSWERS, {1: 2.5, 0: 0.9}, started_s=0.5) == ((0.5, 0.0), (1.5, 0.5))
    assert rate(ANSWERS, started_s=1.0) == 2.0


def test_lost_is_what_the_dead_region_alone_had_answered() -> None:
    """In objects, and in the time in which it answered them."""
    assert lost_writes(0, ANSWERS, {0, 3, 4, 5}) == (2, 1.0)
    assert lost_writes(0, ANSWERS, {0, 1, 2}) == (0, 0.0)


def test_each_client_waits_for_its_own_first_answer() -> None:
    """Later ones don't count."""
    assert failover_times(1, ANSWERS, since_s=3.0) == [0.25, 0.5]


def test_answers_are_counted_by_tenths_around_the_death() -> None:
    """Those without any are there, too."""
    found = acknowledgement_timeline(ANSWERS, since_s=3.3)

    assert found[0] == (-2.3, 1, 0)
    assert (-0.1, 0, 1) in found
    assert (0.0, 0, 0) in found
    assert len(found) == 31


def test_nothing_lacks_since_the_region_has_said_so_for_good() -> None:
    """What it said before it noticed the writes doesn't count."""
    said = [(float(at_s), Backlog(count, 0.0)) for at_s, count in enumerate((0, 7, 0, 0))]

    assert backlog_empty_since(said) == 2.0
    assert backlog_empty_since(said[:2]) is None
    assert backlog_empty_since([]) is None


def test_a_regions_own_word_is_read_from_its_metrics() -> None:
    """Of the region that is meant, and only where there is one."""
    metrics = "\n".join(
        f'rucket_replication_{name}{{region="{region}"}} {value}'
        for name, region, value in (
            ("backlog_records", "eu", "3.0"),
            ("backlog_records", "us", "1e+06"),
            ("lag_seconds", "us", "0.25"),
        )
    )

    assert read_backlog(metrics, "us") == Backlog(1_000_000, 0.25)
    assert read_backlog(metrics, "eu") is None


def test_the_report_has_every_figure_and_says_how_it_was_taken(tmp_path) -> None:
    """On the terminal, on the page and for programs."""
    caught_up = CatchUp("Rucket", 1000, 1024, 2.0, ((1.0, 0), (6.0, 1000)), 1.0, 6.0, 5.5)
    failed = CatchUp("MinIO", 1000, 1024, 2.0, ((1.0, 0), (6.0, 10)), 1.0, None, None)
    death = RegionFailover(
        499.6, 2, 0.015, Backlog(9, 0.04), (0.1, 0.2), 3.0, acknowledgement_timeline(ANSWERS, 3.3)
    )
    result = regions_result([lag(0.1, 6.0)], [caught_up, failed], [death])

    lines = render(result, tmp_path, "regions")

    assert "Rucket 100 100 100 6,000 0 200 300" in lines
    assert "Rucket 1,000 of 1 KiB 6 1 2 200 0.205 5.5" in lines
    assert "MinIO 1,000 of 1 KiB - 1 2 - - -" in lines
    assert "500 2 15 200 150 9 3" in lines
    page = (tmp_path / "index.html").read_text()
    assert "the p99 replication lag is above 5 s" in page
    assert "that is the RPO" in " ".join(page.split())
    assert json.loads((tmp_path / "regions.json").read_text())["deaths"][0]["lost_count"] == 2


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--minio", "minio"], "--minio and --mc must be used together"),
        (["--rates", "100,0"], "argument --rates"),
        (["--away-objects", "1000001"], "must not exceed 1,000,000"),
    ],
)
def test_options_that_make_no_sense_are_refused_before_anything_runs(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """With what is wrong about them."""
    try:
        code = main(arguments)
    except SystemExit as error:
        code = int(str(error.code))

    assert code == 2
    assert said in capsys.readouterr().err
