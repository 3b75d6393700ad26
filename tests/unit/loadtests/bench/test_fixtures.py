"""Tests the benchmark of the pytest fixtures."""

import pytest

from loadtests.bench.fixtures import main, missed_targets

MOTO = {"Startup": 1000, "Setup": 50, "PUT": 5, "GET": 5, "LIST": 5}
RUCKET = {"Startup": 1999, "Setup": 29, "PUT": 4, "GET": 4, "LIST": 4}


@pytest.mark.parametrize("column", RUCKET)
def test_each_missed_target_is_named(column):
    slower = RUCKET | {column: RUCKET[column] + 1}

    (missed,) = missed_targets({"fast": RUCKET, "slow": slower, "moto": MOTO})

    assert missed.startswith(f"{column} of slow")


@pytest.mark.slow
def test_the_benchmark_writes_a_report(tmp_path):
    main(["--rounds", "1", "--report", str(tmp_path)])

    assert "Rucket with the proxy" in (tmp_path / "index.html").read_text()
