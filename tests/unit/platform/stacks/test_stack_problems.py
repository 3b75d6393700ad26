"""`status` shows the servers' problems, and calls no region healthy that has not confirmed it."""

import pytest

from rucket.config.stack_names import read_stack_names
from rucket_platform.stacks.health.problems import RegionHealth, health_lines
from rucket_platform.stacks.outputs import RegionOutputs
from rucket_platform.substrates.stack_names import encode_names, names_environment


@pytest.fixture(autouse=True)
def _launcher(monkeypatch):
    monkeypatch.setenv("RUCKET_COMMAND", "bin/rucketctl")
    monkeypatch.setenv("RUCKET_STACK", "my stacks/prod.yaml")


def _health(name, state, *problems):
    region = RegionOutputs(name, (), (), f"{name}-s3", "id", "secret")
    nodes = [{"name": f"{name}-1", "state": state, "reason": ""}]
    overview = {"state": state, "nodes": nodes, "problems": problems} if state else None
    return RegionHealth(region, overview, "connection refused")


def _problem(summary, severity="warning", *steps, **fields):
    runbook = {"steps": steps, "manual": "docs/guides/jobs.md"}
    texts = {"name": "Name", "summary": summary, "description": ""}
    return {**texts, "severity": severity, "runbook": runbook, **fields}


def _lines(*regions, stopped=None):
    return list(health_lines("prod", regions, stopped or {}, replicates=True))


@pytest.mark.parametrize(
    "health",
    [
        _health("eu", None),
        _health("eu", "unknown"),
        _health("eu", "degraded"),
        _health("eu", "healthy", _problem("A pending problem of release 0.7.0")),
    ],
)
def test_a_region_is_healthy_only_if_it_reports_no_problem(health):
    assert not health.is_fine
    assert "health of eu: healthy" not in _lines(health)
    assert " in eu: " in _lines(health)[1]


def test_a_region_that_is_down_explains_what_the_others_report_about_it():
    eu = _health("eu", "degraded", _problem("Region us is unreachable", region="us-s3"))

    lines = _lines(eu, _health("us", None), stopped={"us": "us-1"})

    assert [line for line in lines if line[:1].isupper()] == [
        "CRITICAL in us: Region us is down (RucketRegionDown)"
    ]
    assert "  Symptom: Region us is unreachable (reported by eu)" in lines


def test_a_regions_own_problem_comes_first_with_the_users_form_of_its_command():
    rest = "--region us admin device replace '/a b'"
    step = f"Run `rucketctl run --stack prod {rest}`."
    eu = _health("eu", "critical", _problem("Region us has lost data", "critical", region="us-s3"))
    us = _health("us", "degraded", _problem("Disk", "warning", step), _problem("I/O", cause="Disk"))

    assert _lines(eu, us)[1:5] == [
        "WARNING in us: Disk (Name)",
        "  ",
        "  Symptom: I/O",
        f"  1. Run `bin/rucketctl run --stack 'my stacks/prod.yaml' {rest}`.",
    ]


def test_the_server_reads_the_names_that_a_stack_passes(monkeypatch):
    for variable in names_environment(encode_names("my.prod", "eu-1", {"eu-s3": "eu"})).items():
        monkeypatch.setenv(*variable)

    names = read_stack_names()

    assert (names.stack, names.node, names.region("eu-s3")) == ("my.prod", "eu-1", "eu")
