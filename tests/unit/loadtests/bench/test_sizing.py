"""The benchmark that measures the errors of `rucketctl load size`."""

import pytest

from loadtests.bench.sizing.__main__ import WORKLOADS, Prediction, errors_table, main
from loadtests.bench.sizing.clusters import Setup
from loadtests.workload_file import load_workload


def test_an_error_of_more_than_a_quarter_fails_in_either_direction():
    setups = Setup(3, 0.3), Setup(5, 0.15)
    predictions = [
        Prediction("a", *setups, rates, [100, 100], ["cpu"] * 2)
        for rates in ([110, 140], [126, 126], [74, 74])
    ]

    table = errors_table(predictions)

    assert table.rows[0] == ("a", "3x0.3", "5x0.15", 125, 100, "+25%", "+10% +40%", "cpu")
    assert table.failed_rows == {1, 2}


def test_there_are_three_different_valid_workloads():
    assert len({load_workload(str(path), {}) for path in WORKLOADS}) == 3


@pytest.mark.parametrize("cluster", ["2x0.2", "3x0", "3"])
def test_an_invalid_cluster_is_refused(cluster, capsys):
    with pytest.raises(SystemExit):
        main(["--clusters", "3x0.2", cluster])

    assert "--clusters: expected" in capsys.readouterr().err
