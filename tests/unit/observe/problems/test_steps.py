"""Every printed command is complete, suits the deployment, and gives no consent."""

import re
import shlex
import subprocess
from contextlib import suppress

import pytest
import typer
from typer.core import TyperGroup

from docs.generators.metrics_page import metrics
from rucket.cli.main import app
from rucket.model.jobs.holds import HoldReason
from rucket.model.stack_names import StackNames
from rucket.observe.problems.problem_rules import RULES
from rucket.observe.problems.problem_watch import current_problem
from rucket.observe.problems.runbooks import MACHINE_RUNBOOKS
from rucket.observe.problems.steps import Deployment, commands_in

_NAMES = StackNames("prod", "eu-1", {"eu-central-1": "eu", "us-east-1": "us"})
_LABELS = {metric.name: metric.labels for metric in metrics()}
_SERVER = Deployment("eu-central-1", has_regions=True)
_CLUSTER = Deployment("eu-central-1", is_cluster=True)
_STACK = Deployment("eu-central-1", _NAMES, is_cluster=True, has_regions=True)


def _problems():
    """Yields the problem of each rule, which knows only the labels of the rule's metrics."""
    for rule in RULES:
        names = re.findall(r"rucket_\w+", rule.condition.promql)
        labels = {label: "x" for name in names for label in _LABELS[name]}
        for has_database in (False, True):
            yield current_problem(rule.name, labels, here="x", has_database=has_database)


def _parse(line):
    """Raises an error if the command does not exist, or lacks an argument."""
    command, words = typer.main.get_command(app), shlex.split(line)[1:]
    while words[0] != "--help" and isinstance(command, TyperGroup):
        command = command.get_command(None, words.pop(0))
        if not words:
            break
    with suppress(typer.Exit):  # The help ends a command.
        command.make_context("rucket", words)


@pytest.mark.parametrize("deployment", [_SERVER, _CLUSTER])
def test_every_command_can_be_pasted(deployment):
    texts = [step for each in _problems() for step in deployment.adapt(each).runbook.steps]
    texts += [step for each in MACHINE_RUNBOOKS.values() for step in each.steps]
    holds = {reason.command("scrub") for reason in HoldReason}

    for line in {*commands_in(" ".join(texts)), *holds}:
        assert line.startswith("rucket "), line
        assert line == line.lower(), f"a placeholder remains: {line}"
        _parse(line)
    assert not re.search("--yes|--force", " ".join(texts))


def test_a_stack_gets_only_commands_of_rucketctl():
    for problem in map(_STACK.adapt, _problems()):
        printed = commands_in(" ".join([problem.description, *problem.runbook.steps]))

        assert all(re.match(r"rucketctl .*--stack prod", line) for line in printed), printed
        assert set(problem.runbook.commands) <= set(printed)


def test_a_region_has_the_name_from_the_stack():
    labels = {"region": "us-east-1"}

    problem = _STACK.adapt(current_problem("RucketRegionUnreachable", labels, names=_NAMES))

    assert (problem.summary, problem.region) == ("Region us is unreachable", "us-east-1")
    assert commands_in(" ".join(problem.runbook.steps)) == [
        "rucketctl up --stack prod",
        "rucketctl away us --stack prod",
    ]
    assert problem.runbook.commands == ("rucketctl up --stack prod",)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("rucket admin job list", "rucketctl run --stack prod --region eu admin job list"),
        ("rucket geo serve --yes", "rucketctl run --stack prod --region eu geo serve"),
        ("rucket geo away --help", "rucketctl run --stack prod --region eu geo away --help"),
        ("rucket verify", "rucketctl run --stack prod --region eu --node eu-2 verify"),
        ("rucketctl logs", "rucketctl logs --stack prod --region eu --node eu-2"),
    ],
)
def test_a_command_addresses_the_region_or_the_node(command, expected):
    assert _STACK.command(command, "eu-2") == expected


def test_only_the_steps_for_the_deployment_remain():
    failed = current_problem("RucketDeviceFailed", {"path": "/mnt/a", "state": "lost"}, here="x")
    server, cluster = (" ".join(it.adapt(failed).runbook.steps) for it in (_SERVER, _CLUSTER))

    assert "`rucket admin device replace /mnt/a`" in server
    assert "Send the clients to another region" in server
    assert "device forget" not in cluster
    assert "region" not in cluster


@pytest.mark.parametrize("path", ["/mnt/my disk", "/mnt/$HOME'; x", "/mnt/a`b"])
def test_a_path_stays_one_argument(path):
    failed = current_problem("RucketDeviceFailed", {"path": path, "state": "lost"}, here="x")
    (line,) = failed.runbook.commands

    script = f'rucket() {{ printf %s "$#:$4"; }}; {line}'

    assert subprocess.check_output(["bash", "-c", script], text=True) == f"4:{path}"
