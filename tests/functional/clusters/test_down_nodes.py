"""A server of a cluster stays away, and others stand in for it: real processes."""

from __future__ import annotations

import os
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.support.cluster import QUICK_REBALANCING, Cluster
from tests.support.polling import WAIT_S_MAX, wait_until

if TYPE_CHECKING:
    from pathlib import Path

NAMES = ("one", "two", "three", "four")
OUT_AFTER_S = 2.0


@pytest.mark.slow
def test_what_a_server_had_is_made_elsewhere_until_it_is_back(tmp_path: Path) -> None:
    """Announced maintenance holds that off, and it is missing; then any two others may be lost."""
    cluster = Cluster(tmp_path, names=NAMES, timers=QUICK_REBALANCING)
    for server in cluster.servers.values():
        server.config["cluster"] = {
            **server.config["cluster"],
            "out_after_s": OUT_AFTER_S,
            "repair_fill_max": 1.0,
        }
    bodies = {f"a key/{number}": os.urandom((20_000, 1 << 21)[number % 2]) for number in range(6)}

    def missing() -> dict[str, int | None]:
        nodes = cluster.request("one", "list-nodes")["nodes"]
        return {node["name"]: node["work"] and node["work"][0] for node in nodes}

    def states(key: str) -> list[str]:
        (blob,) = cluster.request("one", "locate", "kept", key)["blobs"]
        return [holder["state"] for holder in blob["holders"]]

    with ExitStack() as stack:
        cluster.start(stack)
        client = cluster.client("one")
        client.create_bucket(Bucket="kept")
        for key, body in bodies.items():
            client.put_object(Bucket="kept", Key=key, Body=body)
        for key in bodies:
            cluster.await_stored("one", "kept", key)

        # A new cluster agrees on its version once all nodes have said what they know.
        wait_until(
            lambda: cluster.view("two")["cluster_version"] == NEWEST_CLUSTER_VERSION,
            "maintenance is known",
        )
        until_ms = cluster.request("two", "maintenance", "four", "--for", "2h")[
            "maintenance_until_ms"
        ]
        cluster.servers["four"].kill()
        wait_until(lambda: (missing()["four"] or 0) >= len(bodies) / 2, "it is missed")
        wait_until(
            lambda: sorted(states("a key/1")) == [*["present"] * 3, "unreachable"],
            "its fragment alone is out of reach",
        )
        view = cluster.view("one")
        assert (view["out"], view["maintenance"]) == ([], {"four": until_ms})

        cluster.request("one", "maintenance", "four", "--end")
        wait_until(lambda: cluster.view("two")["out"] == ["four"], "it is out", 2 * WAIT_S_MAX)
        for key in bodies:
            wait_until(lambda key=key: states(key) == ["present"] * 3, "others have all of it")  # type: ignore[misc]
        wait_until(lambda: not any(missing().values()), "nothing is missing")

        cluster.servers["four"].start()
        wait_until(lambda: cluster.view("two")["out"] == [], "it counts again")
        for key, body in bodies.items():
            got = cluster.client("four").get_object(Bucket="kept", Key=key)["Body"].read()
            assert got == body
