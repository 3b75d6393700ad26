"""A consumer rejects the events of one key while the servers crash."""

import pytest

from rucket.jobs.delivery.notification_delivery import NotificationDelivery
from tests.simulation.product.features.plan import Feature, Plan
from tests.simulation.product.features.run import run_seed
from tests.simulation.product.world.deployment import ProductFailedError

pytestmark = pytest.mark.slow
FEATURES = frozenset({Feature.NOTIFICATIONS, Feature.CRASHES})


@pytest.mark.parametrize("node_count", [1, 3])
def test_other_keys_pass_and_every_event_arrives_in_order(node_count):
    results = [run_seed(seed, Plan((node_count,), FEATURES)) for seed in range(3)]
    assert any(each.pairs for each in results)


def test_passing_an_event_without_storing_it_is_found(monkeypatch):
    async def skip(delivery, events):
        delivery._finish(len(events))

    monkeypatch.setattr(NotificationDelivery, "_set_aside", skip)
    with pytest.raises(ProductFailedError, match="sent no notification"):
        list(map(run_seed, range(4), [Plan((1,), FEATURES)] * 4, strict=False))
