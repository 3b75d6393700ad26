"""Seeded edits and accidents with Pulumi and real servers.

`EDITS_SEED` and `EDITS_STEPS` select other steps. `EDITS_COMMIT` runs them against another commit.
"""

import os

import pytest

from tests.deploy.project import region, region_of_three, released_code
from tests.deploy.pulumi_world import EVERY_SUBSTRATE, LocalWorld, PulumiWorld, edit
from tests.support.server import free_ports
from tests.support.stack_edits import PARTIAL_RUNS, Editor

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]
_SEED = int(os.environ.get("EDITS_SEED", "1"))
_STEP_COUNT = int(os.environ.get("EDITS_STEPS", "15"))
_REFUSALS = {"target": "not checked in this run", "state_delete": "state has lost the contents"}


def _two_regions(project, variables):
    regions = [region("eu"), region("us")]
    for each in regions:
        (each["nodes"][0]["geo_port"],) = free_ports(1)
    terminal = project.terminal(variables)
    return LocalWorld(project, terminal, {"data": "keep", "regions": regions}), terminal


@pytest.mark.parametrize("replicate", [False, True])
def test_edits_of_two_regions_lose_nothing_and_leave_no_removed_access(project, replicate):
    commit = os.environ.get("EDITS_COMMIT")
    world, _ = _two_regions(project, commit and released_code(project.directory / "old", commit))

    edit(world, _SEED + replicate, [()] * _STEP_COUNT, replicate=replicate)


@pytest.mark.parametrize(("commit", "replicate"), [("3a9c29a", True), ("b32f4d4", False)])
def test_a_released_stack_gets_its_ledger_in_an_up_that_removes_a_user(project, commit, replicate):
    world, terminal = _two_regions(project, released_code(project.directory / "old", commit))
    editor = Editor(world, _SEED, replicate=replicate)
    editor.start()
    del terminal.environment["PYTHONPATH"]

    editor.step(None, ["remove_user"])
    editor.step(None, ["remove_bucket", "rotate"])

    assert "replaced" not in "".join(editor.log)


def test_edits_of_a_cluster_lose_nothing_and_leave_no_removed_access(project):
    base = {"data": "keep", "regions": [region_of_three("eu")]}

    edit(PulumiWorld(project, project.terminal(), base), _SEED, EVERY_SUBSTRATE)


def test_a_partial_run_or_a_state_without_the_contents_loses_no_object_or_key(project):
    base = {"data": "keep", "regions": [region("eu")]}
    editor = Editor(PulumiWorld(project, project.terminal(), base), _SEED)
    editor.start()

    for option in (*PARTIAL_RUNS, "state_delete"):
        editor.step(option, [])
        # A run that fails for another reason would prove nothing.
        text = editor.log[editor.log.index(f"option: {option}") + 1]
        assert _REFUSALS.get(option, "leaves out changes to the contents") in text, text
