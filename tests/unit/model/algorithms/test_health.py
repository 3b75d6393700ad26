"""How well a node is, by how regularly it answers."""

from __future__ import annotations

import itertools
import random
import sys
import threading

import pytest

from rucket.model.algorithms.health import FAILED_PHI, FailureDetector, Health


def _regular(jitter_s: float = 0.0, latency_s: float = 0.001) -> tuple[FailureDetector, float]:
    heartbeats, now_s = FailureDetector(0.0), 0.0
    noise = random.Random(1)
    for _ in range(50):
        now_s += 1.0 + noise.uniform(-jitter_s, jitter_s)
        heartbeats.record_heartbeat(now_s, latency_s)
        assert heartbeats.health(now_s) is not Health.FAILED
    return heartbeats, now_s


def test_who_is_regular_is_missed_sooner() -> None:
    """Three seconds are too long for one, and nothing to worry about for another."""
    steady, now_s = _regular()
    assert steady.health(now_s + 1.2) is Health.HEALTHY
    assert steady.health(now_s + 1.9) is Health.WARNING
    assert steady.health(now_s + 3.0) is Health.FAILED
    shaky, now_s = _regular(jitter_s=0.9)
    assert shaky.health(now_s + 3.0) is not Health.FAILED
    assert shaky.health(now_s + 9.0) is Health.FAILED


def test_doubt_only_grows() -> None:
    """Up to a bound."""
    heartbeats, now_s = _regular()
    doubts = [heartbeats.phi(now_s + later_s / 10) for later_s in range(1000)]
    assert doubts == sorted(doubts)
    assert FAILED_PHI < doubts[-1] < 1000


def test_who_answers_slowly_is_half_dead() -> None:
    """Though it never fails to."""
    heartbeats, now_s = _regular(latency_s=0.8)
    assert heartbeats.health(now_s) is Health.WARNING


@pytest.mark.parametrize(("failure_count", "wait_timeout_s"), [(1, 0), (2, 20), (4, 80), (20, 300)])
def test_who_comes_and_goes_is_trusted_later_each_time(
    failure_count: int, wait_timeout_s: int
) -> None:
    """But not for ever."""
    heartbeats, now_s = _regular()
    for _ in range(failure_count):
        heartbeats.mark_failed()
        assert heartbeats.health(now_s) is Health.FAILED
        now_s += 1.0
        heartbeats.record_heartbeat(now_s, 0.001)

    healthy_after_s = 0
    while heartbeats.health(now_s) is not Health.HEALTHY:
        now_s, healthy_after_s = now_s + 1.0, healthy_after_s + 1
        heartbeats.record_heartbeat(now_s, 0.001)
    assert healthy_after_s == pytest.approx(wait_timeout_s, abs=1)


def test_it_is_asked_while_an_answer_is_noted() -> None:
    """By the threads of requests, which have to go on."""
    heartbeats = FailureDetector(0.0)
    is_over = threading.Event()

    def hear() -> None:
        for second in itertools.count(1):
            if is_over.is_set():
                return
            heartbeats.record_heartbeat(float(second), 0.0)

    thread = threading.Thread(target=hear)
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    thread.start()
    try:
        for _ in range(5_000):
            heartbeats.health(0.0)
    finally:
        is_over.set()
        thread.join()
        sys.setswitchinterval(interval_s)


def test_silence_counts_only_while_heartbeats_are_requested() -> None:
    detector = FailureDetector(0.0)
    detector.suspend()
    assert detector.health(300.0) is Health.HEALTHY

    detector.resume(300.0)
    assert detector.health(301.0) is Health.HEALTHY

    detector.resume(304.0)
    assert detector.health(304.0) is Health.FAILED
