"""A cluster in which some nodes permit unencrypted bulk data."""

from __future__ import annotations

import random
from contextlib import ExitStack

import pytest

from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT

_KEYS = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}


@pytest.mark.slow
def test_nodes_with_different_settings_exchange_objects_and_status_names_them(tmp_path):
    cluster, data = Cluster(tmp_path), random.Random(1).randbytes(5_000_000)
    for name in ("one", "two"):
        cluster.servers[name].config["cluster"]["encrypt_bulk_data"] = False

    def status():
        words = "admin", "status", "-e", cluster.servers["three"].endpoint
        return " ".join(run_rucket(*words, environment=_KEYS).stdout.split())

    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="bucket")
        for writer in cluster.servers:
            cluster.client(writer).put_object(Bucket="bucket", Key=writer, Body=data)
            for reader in cluster.servers:
                found = cluster.client(reader).get_object(Bucket="bucket", Key=writer)
                assert found["Body"].read() == data

        wait_until(lambda: "unencrypted bulk data is permitted by one, two " in status(), status)
