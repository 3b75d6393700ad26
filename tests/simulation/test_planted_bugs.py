"""Every planted bug still fits the code that it patches.

Most planted bugs run only in the slow tier, which would notice a renamed target too late.
"""

import pytest

from tests.simulation import sabotage as server
from tests.simulation.cluster import sabotage as cluster
from tests.simulation.consensus import sabotage as consensus
from tests.simulation.product import sabotage as product

_SABOTAGES = {
    **server.PLANTED_BUGS,
    **consensus.PLANTED_BUGS,
    **{name: bug for name, (bug, _) in server.PLANTED_BUGS_BY_FINDING.items()},
}


@pytest.mark.parametrize("name", _SABOTAGES)
def test_a_sabotage_finds_its_targets(name):
    with _SABOTAGES[name].patch():  # A missing target raises AttributeError.
        pass


@pytest.mark.parametrize("name", cluster.PLANTED_BUGS)
def test_a_bug_of_the_cluster_finds_its_targets(name):
    with cluster.PLANTED_BUGS[name].planted():  # A missing target raises AttributeError.
        pass


@pytest.mark.parametrize("name", product.PLANTED_BUGS)
def test_a_bug_of_the_product_finds_its_targets(name, monkeypatch):
    product.PLANTED_BUGS[name].plant(monkeypatch.setattr)  # It raises for a missing target.
