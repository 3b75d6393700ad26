"""The benchmark of the database mode."""

import json

import pytest

from loadtests.bench.database import SMALL_PUTS, comparison_result, flatness_result, main
from loadtests.bench.figures import Sample


@pytest.mark.parametrize(("count", "passes"), [(69, False), (71, True)])
def test_small_puts_must_reach_their_share_of_the_embedded_rate(count, passes):
    samples = [
        Sample(store, SMALL_PUTS.name, 0, (0.01,) * done, done, 1, 1, 1, 1)
        for store, done in (("PostgreSQL", count), ("embedded", 100))
    ]

    assert comparison_result(samples).verdict.passed is passes


@pytest.mark.parametrize(("cost", "passes"), [(110, True), (150, False)])
def test_a_growing_cost_fails(cost, passes):
    assert flatness_result("Cost", "Nodes", "µs", {3: 100, 9: cost}).verdict.passed is passes


@pytest.mark.slow
def test_the_local_metadata_is_measured_on_real_servers(tmp_path):
    assert main(["--only=size", "--objects=200", f"--report={tmp_path}"]) == 0

    (table,) = json.loads((tmp_path / "database.json").read_text())["published"]
    assert [(count, size > 0) for count, size in table["rows"]] == [(20, True), (200, True)]
