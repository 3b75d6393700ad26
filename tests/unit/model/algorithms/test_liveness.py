"""Only silence while this process runs shows that a peer is dead."""

from random import Random
from types import SimpleNamespace

import pytest

from rucket.model.algorithms.liveness import SILENT_S, RunningTime, is_dead, proves_death


def _time():
    clock = SimpleNamespace(now_s=0.0)
    return clock, RunningTime(lambda: clock.now_s)


def test_all_time_counts_without_ticks():
    clock, running = _time()
    clock.now_s = 30

    assert (running.now_s(), running.elapsed_s(10)) == (30, 20)


def test_a_pause_does_not_count_even_before_the_next_tick():
    clock, running = _time()
    running.tick(0.5)
    clock.now_s = 60

    assert running.now_s() < 1
    running.tick(0.5)
    clock.now_s += 0.5
    assert running.elapsed_s(0) < SILENT_S
    assert running.elapsed_s(60) == 0.5


@pytest.mark.parametrize(
    ("pause_s", "share_min", "share_max"), [(0.02, 0.99, 1.01), (0.1, 0.2, 0.35)]
)
def test_throttled_time_does_not_count(pause_s, share_min, share_max):
    clock, running = _time()
    for _ in range(100):
        running.tick(0.02)
        clock.now_s += pause_s

    assert share_min < running.elapsed_s(0) / clock.now_s < share_max


def test_the_running_time_never_goes_back_or_runs_ahead():
    (clock, running), random, previous_s = _time(), Random(1), 0.0
    for _ in range(3000):
        step_s = random.expovariate(5)
        clock.now_s += step_s
        if random.random() < 0.5:
            running.tick(random.choice((0.02, 0.5, float("inf"))))

        assert -1e-9 <= running.now_s() - previous_s <= step_s + 1e-9
        previous_s = running.now_s()


def test_a_peer_is_dead_only_if_it_sends_nothing_at_all():
    assert is_dead(unanswered_s=SILENT_S, silent_s=SILENT_S)
    assert not is_dead(unanswered_s=60, silent_s=0.5)
    assert not is_dead(unanswered_s=0, silent_s=60)
    assert proves_death(ConnectionRefusedError())
    assert not proves_death(TimeoutError())


def _tick_for(clock, running, pause_s, total_s):
    for _ in range(round(total_s / pause_s)):
        running.tick(0.02)
        clock.now_s += pause_s


def test_a_starved_process_waits_longer_for_its_peers_until_it_recovers():
    clock, running = _time()
    _tick_for(clock, running, 0.07, 5)

    assert not is_dead(3 * SILENT_S, 3 * SILENT_S, running.patience())
    assert is_dead(4 * SILENT_S, 4 * SILENT_S, running.patience())
    _tick_for(clock, running, 0.02, 10)
    assert running.patience() < 1.05


def test_slightly_late_ticks_and_suspended_checks_do_not_delay_failover():
    clock, running = _time()
    _tick_for(clock, running, 0.029, 5)
    running.tick(float("inf"))
    clock.now_s += 60
    running.tick(0.5)

    assert is_dead(SILENT_S, SILENT_S, running.patience())
