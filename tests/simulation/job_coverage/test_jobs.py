"""Every background job does real work in a simulator, through the server's own wiring."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rucket.daemon.wiring.jobs import build_jobs
from rucket.ports.jobs import JobName
from tests.simulation import world
from tests.simulation.job_coverage.exercises import EXERCISES
from tests.simulation.job_coverage.server import NoEffectError

EXEMPTIONS = {
    JobName.REBALANCE: "This name has no steps. It is a switch for the jobs that move blobs.",
}


@pytest.mark.parametrize("name", JobName)
def test_a_job_is_either_simulated_or_exempt(name: JobName) -> None:
    """A new job cannot be left out silently."""
    assert (name in EXERCISES) != bool(EXEMPTIONS.get(name)), (
        f"Build the {name} job in `build_jobs` and add it to exercises.py, or exempt it here."
    )


@pytest.mark.parametrize("name", EXERCISES)
def test_a_job_has_its_effect_in_the_simulator(name: JobName) -> None:
    """The job is built from settings and simulated ports."""
    EXERCISES[name]()


@pytest.mark.parametrize("name", EXERCISES)
def test_an_exercise_fails_without_its_job(name: JobName, monkeypatch: pytest.MonkeyPatch) -> None:
    """A job that only idles in its exercise does not count as simulated."""

    def build_other_jobs(*arguments: object) -> object:
        work = build_jobs(*arguments)
        return replace(work, jobs=[job for job in work.jobs if job.name is not name])

    monkeypatch.setattr(world, "build_jobs", build_other_jobs)

    with pytest.raises(NoEffectError):
        EXERCISES[name]()
