"""Token buckets in shared memory, and the metrics of the limits."""

import mmap
import random

import pytest

from rucket.observe.metrics import rate_limit_metrics
from rucket.observe.metrics.rate_limit_metrics import OTHER_NAME, RateLimitMetrics
from rucket.observe.problems.readings import Readings
from rucket.ports.monitoring import REACHED_LIMITS_SPAN_S, ReachedLimit
from rucket.service.limits.token_buckets import IN_USE_MAX, SET_SIZE_BYTES, SIZE_BYTES, TokenBuckets


@pytest.mark.parametrize("seed", range(3))
def test_debts_match_a_model_while_slots_are_reused(seed):
    generator, memory = random.Random(seed), mmap.mmap(-1, SET_SIZE_BYTES)
    gateways = TokenBuckets(memory), TokenBuckets(memory)
    now_s, full_at_s = 1.0, {}
    for _ in range(3000):
        now_s += generator.uniform(0.01, 0.03)
        key, cost_s = generator.randint(1, 40), generator.uniform(0, 0.1)
        debt_s = max(full_at_s.get(key, 0) - now_s, 0)
        assert generator.choice(gateways).debt_s(key, now_s) == pytest.approx(debt_s)
        assert generator.choice(gateways).take(key, cost_s, now_s) == pytest.approx(debt_s + cost_s)
        full_at_s[key] = now_s + debt_s + cost_s


def test_a_full_set_forgives_the_smallest_debt():
    buckets = TokenBuckets(bytearray(SET_SIZE_BYTES))
    for key in range(1, 18):
        buckets.take(key, key, 1.0)
    assert [buckets.debt_s(key, 1.0) for key in range(1, 18)] == [0, *range(2, 18)]


def test_the_stated_number_of_limits_fits():
    generator, buckets = random.Random(1), TokenBuckets(bytearray(SIZE_BYTES))
    keys = [generator.getrandbits(64) for _ in range(IN_USE_MAX)]
    for key in keys:
        buckets.take(key, 1.0, 1.0)
    assert all(buckets.debt_s(key, 1.0) for key in keys)


def test_metrics_name_a_bounded_number_of_recent_limits(monkeypatch):
    monkeypatch.setattr(rate_limit_metrics, "NAMED_LIMITS_MAX", 1)
    times_ms = iter(range(1000, 9000, 1000))
    metrics = RateLimitMetrics(lambda: next(times_ms))
    for name in ("first", "second", "third"):
        metrics.refused("bucket", name, "read_bytes_per_s")
    metrics.delayed("bucket", "first", "read_bytes_per_s", 0.5)
    readings = Readings.collect([metrics._refused, metrics._delay, metrics._last_reached])
    first = ReachedLimit("bucket", "first", "read_bytes_per_s", 4000, 1, 0.5)
    other = ReachedLimit("bucket", OTHER_NAME, "read_bytes_per_s", 3000, 2, 0.0)
    assert readings.reached_limits(4000) == (first, other)
    assert readings.reached_limits(3000 + REACHED_LIMITS_SPAN_S * 1000) == (first,)
