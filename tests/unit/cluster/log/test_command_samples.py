"""Two nodes remember a common position after their fork, although both logs have dropped it."""

import random

from rucket.cluster.log.command_samples import sample_positions


def test_both_nodes_keep_a_position_between_the_fork_and_the_lagging_nodes_end():
    chance = random.Random(1)
    for _ in range(2000):
        fork, branch, lag = (chance.randrange(1, 10 ** chance.randint(1, 10)) for _ in range(3))
        end = fork + branch - 1
        later_term = chance.randint(fork + 1, end + lag)

        common = sample_positions([1], end) & sample_positions([1, fork, later_term], end + lag)

        assert max(common) >= fork


def test_a_growing_log_never_needs_a_sample_that_it_has_dropped():
    for last in range(10, 600):
        assert sample_positions([3, 10], last + 1) - {last + 1} <= sample_positions([3, 10], last)


def test_the_samples_of_a_long_history_stay_few():
    starts = range(1, 10**10, 5 * 10**6)

    assert len(sample_positions(starts, 10**10)) < 4000
