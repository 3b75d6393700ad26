import pytest

from rucket.ports.jobs import JobName
from tests.benchmarks.aged import counting
from tests.benchmarks.aged.budgets import BUDGETS, SHAPE, measure_phases


def test_every_job_has_a_budget():
    assert set(JobName) - BUDGETS.keys() == set()


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_no_job_exceeds_its_budget_on_an_aged_cluster(tmp_path):
    phases, names = measure_phases(tmp_path, SHAPE)

    assert set(names) == set(JobName)
    assert [excess for phase in phases for excess in phase.excesses()] == []
    _, changes, _, full_passes = phases
    assert changes.counts[JobName.REGION_REPLICATION, counting.MESSAGES]
    assert full_passes.counts[JobName.SCRUB, counting.READS] >= full_passes.blob_count
    assert full_passes.counts[JobName.SCRUB, counting.ROWS] >= full_passes.blob_count
