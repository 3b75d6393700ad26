"""The init container of a pod after the third, if it cannot use the admin API of the others."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import prepare_pod
import pytest
from admin_api import AccessError, AdminError
from prepare_pod import join, metrics_port
from workload import Pod

from tests.charts.fakes import FakeCluster

METRICS = b"""rucket_cluster_node_in_reach{node="store-3"} 0.0
rucket_cluster_node_in_reach{node="store-4"} NaN
rucket_cluster_node_in_reach{node="store-50"} 1.0
"""
PODS = [Pod("store-0", 0, "127.0.0.1")]


@pytest.fixture
def port():
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(METRICS)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server.server_port
        server.shutdown()
        thread.join()


def _failing(error: AdminError) -> FakeCluster:
    cluster = FakeCluster()
    cluster.error = error
    return cluster


@pytest.mark.parametrize("error", [AccessError("a new key or CA"), AdminError("TLS was enabled")])
def test_a_member_starts_without_the_admin_api(error, port, capsys):
    join(_failing(error), PODS, "store-3", "10.0.0.7", port)

    assert "This node is a member of the cluster." in capsys.readouterr().err


@pytest.mark.parametrize("name", ["store-4", "store-5"])
def test_a_new_or_removed_node_restarts_to_reload_a_refused_key(name, port):
    with pytest.raises(SystemExit, match="Restore the root key"):
        join(_failing(AccessError("HTTP 403")), PODS, name, "10.0.0.7", port)


def test_a_pod_starts_after_a_delay_if_metrics_are_disabled(monkeypatch, capsys):
    monkeypatch.setattr(prepare_pod, "WAIT_WITHOUT_METRICS_S", 0)

    join(_failing(AccessError("HTTP 403")), PODS, "store-3", "10.0.0.7", None)

    assert "without a check of this node's membership" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("metrics", "expected"),
    [({"bind": "0.0.0.0"}, 9001), ({"bind": "0.0.0.0", "enabled": False}, None), ({}, None)],
)
def test_the_metrics_port_follows_the_settings(metrics, expected, render):
    documents = render({"settings": {"metrics": metrics}})

    assert metrics_port(documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"]) == expected
