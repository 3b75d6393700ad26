"""The health of real cluster nodes: capacity, the cost of growth, and a dead data directory."""

from __future__ import annotations

import json
import shutil
from contextlib import ExitStack

import pytest

from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT

_KEYS = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}


@pytest.mark.slow
def test_a_cluster_shows_its_capacity_and_sheds_a_node_without_a_data_directory(tmp_path):
    cluster = Cluster(tmp_path)

    def run(*words):
        return run_rucket(*words, "-e", cluster.servers["two"].endpoint, environment=_KEYS).stdout

    with ExitStack() as stack:
        cluster.start(stack)
        client = cluster.client("two")
        client.create_bucket(Bucket="bucket")
        client.put_object(Bucket="bucket", Key="key", Body=bytes(2_000_000))

        wait_until(lambda: "GiB of large objects" in run("admin", "status"), "the usable capacity")
        overview = json.loads(run("admin", "status", "--format", "json"))
        smallest_bytes = min(node["capacity_bytes"] for node in overview["nodes"])
        assert overview["usable"]["total_bytes"] == smallest_bytes

        words = "cluster", "add-node", "four=127.0.0.1:1", "--dry-run"
        assert "of 1 MiB or more from replicas to 2+2" in run(*words)
        plan = json.loads(run(*words, "--format", "json"))["reencoding"]
        assert plan["size_bytes_max"] == 2_000_000

        dead = cluster.servers["one"]
        shutil.move(dead.data_dir, tmp_path / "unmounted")
        wait_until(lambda: dead.returncode is not None, "the server to stop")
        assert dead.returncode == 1
        assert "so that clients use the other nodes" in dead.log_path.read_text()
        client.put_object(Bucket="bucket", Key="later", Body=bytes(100_000))
