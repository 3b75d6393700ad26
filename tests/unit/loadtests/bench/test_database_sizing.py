"""The benchmark behind the sizing guide's figures for the metadata database."""

import json

import pytest

from loadtests.bench.database_sizing import (
    IDLE,
    Cost,
    Counts,
    Footprint,
    extrapolate,
    main,
    sizing_result,
)


def test_larger_clusters_follow_a_line_and_are_marked_as_calculated():
    counts = {n: Counts({IDLE: Cost(10 + 5 * n, 2000 * n)}, 3 * n) for n in (3, 9, 13)}

    size, connections, statements, traffic = sizing_result(
        counts, {"inline": Footprint(500, 200, 900)}
    ).tables

    assert statements.columns[3:] == ("13 nodes", "10 nodes (calculated)", "50 nodes (calculated)")
    assert statements.rows == ((IDLE, 25, 55, 75, 60, 260),)
    assert (connections.rows[0][-1], traffic.rows[0][-1]) == (150, 100)
    assert (size.columns[-1], size.rows[0][-1]) == ("1,000,000,000 objects, GB (calculated)", 500)


def test_noise_does_not_make_a_large_cluster_look_cheaper():
    assert extrapolate({3: 1.2, 9: 1.0, 13: 0.8}, 50) == pytest.approx(1.0)


@pytest.mark.slow
def test_the_counts_come_from_real_servers(tmp_path):
    options = "--nodes=3 --requests=100 --objects=200 --idle-seconds=5"
    assert main([*options.split(), f"--report={tmp_path}"]) == 0

    report = json.loads((tmp_path / "sizing.json").read_text())
    size, _, statements, traffic = ({it[0]: it[1] for it in t["rows"]} for t in report["published"])
    assert size["inline"] > 1
    assert statements["PUT, inline"] > statements["GET, inline"] > 0
    assert traffic["GET, inline"] > 1
