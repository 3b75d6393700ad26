"""Tests of the tools that group and shrink failures."""

from tests.simulation.product.features import triage
from tests.simulation.product.features.model import VersionLostError
from tests.simulation.product.features.plan import Plan
from tests.simulation.product.world.deployment import ProductFailedError


def test_failures_that_differ_only_in_names_and_numbers_have_one_kind():
    kinds = {
        triage.failure_kind(VersionLostError(f"{version} disappeared from {region}"))
        for version, region in [
            ("/plain/key-1 (write-3 from 14.250 s)", "ap"),
            ("/mixed/a (delete marker from 7.000 s)", "us"),
        ]
    }
    assert kinds == {"VersionLostError: VERSION disappeared from REGION"}


def test_shrinking_keeps_only_the_features_that_a_failure_needs(monkeypatch):
    needed = sorted(Plan.of(0).features)[1:3]

    class FailureError(ProductFailedError):
        def __init__(self):
            self.error = VersionLostError("lost")

    def run_seed(_seed, plan):
        if plan.features.issuperset(needed):
            raise FailureError

    monkeypatch.setattr(triage, "run_seed", run_seed)
    lines = []
    assert triage.shrink(0, lines.append) == 1
    assert lines[-1].endswith(f"--replay 0 --only={','.join(needed)}")
