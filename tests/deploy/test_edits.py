"""Seeded edits and accidents with Pulumi and real servers. `EDITS_SEED` selects other steps."""

import os

import pytest

from tests.deploy.project import region, region_of_three
from tests.deploy.pulumi_world import EVERY_SUBSTRATE, LocalWorld, PulumiWorld, edit
from tests.support.server import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]
_SEED = int(os.environ.get("EDITS_SEED", "1"))
_STEP_COUNT = int(os.environ.get("EDITS_STEPS", "15"))


@pytest.mark.parametrize("replicate", [False, True])
def test_edits_of_two_regions_lose_nothing_and_leave_no_removed_access(project, replicate):
    regions = [region("eu"), region("us")]
    for each in regions:
        (each["nodes"][0]["geo_port"],) = free_ports(1)
    world = LocalWorld(project, project.terminal(), {"data": "keep", "regions": regions})

    edit(world, _SEED + replicate, [()] * _STEP_COUNT, replicate=replicate)


def test_edits_of_a_cluster_lose_nothing_and_leave_no_removed_access(project):
    base = {"data": "keep", "regions": [region_of_three("eu")]}

    edit(PulumiWorld(project, project.terminal(), base), _SEED, EVERY_SUBSTRATE)
