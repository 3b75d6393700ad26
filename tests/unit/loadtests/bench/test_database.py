"""The benchmark of the database mode."""

import json
from collections import Counter

import pytest

from loadtests.bench.database import SMALL_PUTS, comparison_result, flatness_result, main
from loadtests.bench.database_latency import STATEMENTS_MAX
from loadtests.bench.reporting.figures import Sample
from loadtests.bench.servers.postgres_relay import MessageCounter


@pytest.mark.parametrize(("count", "passes"), [(69, False), (71, True)])
def test_small_puts_must_reach_their_share_of_the_embedded_rate(count, passes):
    samples = [
        Sample(store, SMALL_PUTS.name, 0, (0.01,) * done, done, 1, 1, 1, 1)
        for store, done in (("PostgreSQL", count), ("embedded", 100))
    ]

    assert comparison_result(samples).verdict.passed is passes


@pytest.mark.parametrize(("cost", "passes"), [(110, True), (150, False)])
def test_a_growing_cost_fails(cost, passes):
    assert flatness_result("Cost", "Nodes", "µs", {3: 100, 9: cost}).verdict.passed is passes


@pytest.mark.slow
def test_the_local_metadata_is_measured_on_real_servers(tmp_path):
    assert main(["--only=size", "--objects=200", f"--report={tmp_path}"]) == 0

    (table,) = json.loads((tmp_path / "database.json").read_text())["published"]
    assert [(count, size > 0) for count, size in table["rows"]] == [(20, True), (200, True)]


@pytest.mark.slow
def test_requests_stay_within_their_statements_on_a_loaded_bucket(tmp_path):
    rounds = ["--rounds=1", "--seconds=0.1", "--warm-up=0.02"]
    assert main(["--only=latency", "--objects=2000", *rounds, f"--report={tmp_path}"]) == 0

    requests, _ = json.loads((tmp_path / "database.json").read_text())["published"]
    statements = {name: count for name, _, count in requests["rows"]}
    assert all(0 < statements[name] <= limit for name, limit in STATEMENTS_MAX.items())


def test_the_relay_counts_messages_wherever_the_bytes_are_split():
    messages = (b"T", b"name"), (b"D", b"Z" * 20), (b"D", b""), (b"C", b"SELECT 2"), (b"Z", b"I")
    data = b"".join(kind + (len(body) + 4).to_bytes(4) + body for kind, body in messages)

    for size in range(1, len(data) + 1):
        counter, totals = MessageCounter(), Counter()
        for start in range(0, len(data), size):
            totals.update(counter.count(data[start : start + size]))
        assert [totals[number] for number in range(4)] == [1, 1, 2, len(data)]
