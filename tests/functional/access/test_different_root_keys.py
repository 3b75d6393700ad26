"""Servers that are configured by hand with different root keys report the difference."""

from contextlib import ExitStack

import pytest

from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT


def _set_root_secret(server, secret):
    server.config["auth"] = {**server.config["auth"], "secret_key": secret}


def _problems(server):
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    return run_rucket("admin", "problems", "-e", server.endpoint, environment=keys).stdout


@pytest.mark.slow
def test_a_region_with_another_root_key_is_reported_until_its_key_is_corrected(tmp_path):
    regions = Regions(tmp_path)
    first, second = regions.servers.values()
    summary = f"Region {NAMES[1]} has a different root key"
    with ExitStack() as stack:
        regions.start(stack)
        second.stop()
        _set_root_secret(second, "another-secret-of-the-root-user")
        second.start()
        wait_until(lambda: summary in _problems(first), "the difference is reported")

        second.stop()
        _set_root_secret(second, ROOT.secret_key)
        second.start()
        wait_until(lambda: summary not in _problems(first), "the problem ends")


@pytest.mark.slow
def test_a_node_with_another_root_key_is_reported(tmp_path):
    cluster = Cluster(tmp_path)
    three = cluster.servers["three"]
    with ExitStack() as stack:
        cluster.start(stack)
        three.stop()
        _set_root_secret(three, "another-secret-of-the-root-user")
        three.spawn()
        wait_until(lambda: "nodes have different root keys" in _problems(cluster.servers["one"]))
