"""The chart's drain hook against a real cluster of processes. Only Kubernetes is a fake."""

import importlib
import os
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import QUICK_REBALANCING, Cluster
from tests.support.server import ROOT

SCRIPTS = Path(__file__).parents[3] / "infra" / "charts" / "rucket" / "files"
PODS = tuple(f"store-{number}" for number in range(4))


def test_nodes_have_left_before_their_pods_go(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.syspath_prepend(SCRIPTS)
    admin_api, change, drain, fakes = map(
        importlib.import_module, ("admin_api", "change", "remove_nodes", "tests.charts.fakes")
    )
    cluster = Cluster(tmp_path, names=PODS, timers=QUICK_REBALANCING)

    class LocalAdminApi(admin_api.AdminApi):
        def _send(self, pod, *arguments):
            monkeypatch.setattr(admin_api, "PORT", cluster.servers[pod.name].address[1])
            return super()._send(pod, *arguments)

    def scale(before: int, after: int) -> None:
        kubernetes = fakes.FakeKubernetes(before)
        for pod in kubernetes.pods.values():
            pod["status"]["podIP"] = "127.0.0.1"
        admin = LocalAdminApi("test", admin_api.Credentials(ROOT.access_key, ROOT.secret_key))
        drain.remove_nodes(
            change.Change(
                *(kubernetes, admin, "store", after, "", {}, ""),
                is_guarded=True,
                allows_unready_pods=False,
                sleep=lambda _: time.sleep(0.2),
            )
        )

    with ExitStack() as stack:
        cluster.start(stack)
        client, body = cluster.client("store-3"), os.urandom(2 << 20)
        client.create_bucket(Bucket="kept")
        client.put_object(Bucket="kept", Key="object", Body=body)

        scale(4, 3)

        nodes = cluster.request("store-0", "list-nodes")["nodes"]
        assert sorted(node["name"] for node in nodes) == [*PODS[:3]]
        cluster.servers["store-3"].kill()
        found = cluster.client("store-1").get_object(Bucket="kept", Key="object")
        assert found["Body"].read() == body

        monkeypatch.setattr(drain, "WAIT_S_MAX", 1)
        with pytest.raises(change.RefusedError, match=r"cannot be drained.*HTTP 4"):
            scale(3, 2)
