"""The job list includes the rebalance, which has no steps of its own."""

from dataclasses import replace
from types import SimpleNamespace

from rucket.ports.jobs import HoldStatus, JobName, JobState, JobStatus
from rucket.service.admin import job_administration
from tests.unit.service.world import World


def test_the_rebalance_shows_the_holds_of_the_surplus_job(monkeypatch):
    hold = HoldStatus("node-unavailable", "everything", 1, "a node is down", "a command")
    nodes = {"held": (JobStatus(JobName.SURPLUS, JobState.WAITING, holds=(hold,)),), "new": ()}

    async def get_rebalance(_context):
        return SimpleNamespace(nodes={})

    monkeypatch.setattr(job_administration, "get_rebalance", get_rebalance)
    world = World()
    context = replace(world.gateway, cluster=object(), jobs=SimpleNamespace(status=lambda: nodes))

    listed = world.run(job_administration.list_jobs(context)).nodes

    assert [(jobs[-1].name, jobs[-1].holds) for jobs in listed.values()] == [
        ("rebalance", (hold,)),
        ("rebalance", ()),
    ]
