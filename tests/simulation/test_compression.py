"""The simulators also pass with compression, and their seeds really store compressed objects."""

import pytest

from rucket.state.versions import references
from tests.simulation.cluster.run import run_seed as run_cluster
from tests.simulation.product.conflicts.run import run_seed as run_regions
from tests.simulation.product.features.run import run_seed as run_product
from tests.simulation.run import run_seed as run_server
from tests.simulation.seeds import compresses

_RUNS = [
    pytest.param(run_server, 1002, id="server"),
    pytest.param(run_regions, 1002, id="regions", marks=pytest.mark.slow),
    pytest.param(run_cluster, 1002, id="cluster", marks=pytest.mark.slow),
    pytest.param(run_product, 1002, id="product", marks=pytest.mark.slow),
]


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("run", "seed"), _RUNS)
def test_a_seed_with_compression_passes(run, seed, monkeypatch):
    counted, count = [], references.count_compressed
    monkeypatch.setattr(references, "count_compressed", lambda *it: counted.append(count(*it)))
    assert compresses(seed)

    run(seed)

    assert counted
