"""The scripts of the Helm chart's jobs, against a real cluster of processes."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.functional.test_cluster import QUICK_REBALANCING, Cluster
from tests.server_process import ROOT, rucket_command

SCRIPTS = Path(__file__).parents[2] / "infra" / "charts" / "rucket" / "files"
PODS = tuple(f"store-{number}" for number in range(4))


def test_nodes_have_left_before_their_pods_go(tmp_path: Path) -> None:
    """The job ends once the cluster has done without them; it fails where the cluster can't."""
    cluster = Cluster(tmp_path, names=PODS, timers=QUICK_REBALANCING)
    program = tmp_path / "rucket"
    program.write_text(f'#!/bin/sh\nexec {" ".join(map(str, rucket_command()))} "$@"\n')
    program.chmod(0o755)

    def remove_nodes(replicas: int) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, SCRIPTS / "remove_nodes.py"],
            env={
                "PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}",
                "RELEASE": "store",
                "REPLICAS": str(replicas),
                "URL": cluster.servers["store-0"].endpoint,
                "RUCKET_ACCESS_KEY": ROOT.access_key,
                "RUCKET_SECRET_KEY": ROOT.secret_key,
            },
            capture_output=True,
            text=True,
            check=False,
        )

    with ExitStack() as stack:
        cluster.start(stack)
        client, body = cluster.client("store-3"), os.urandom(2 << 20)
        client.create_bucket(Bucket="kept")
        client.put_object(Bucket="kept", Key="object", Body=body)

        done = remove_nodes(3)

        assert done.returncode == 0, done.stderr
        assert sorted(node["name"] for node in cluster.ask("store-0", "list-nodes")["nodes"]) == [
            *PODS[:3]
        ]
        cluster.servers["store-3"].kill()
        found = cluster.client("store-1").get_object(Bucket="kept", Key="object")
        assert found["Body"].read() == body

        refused = remove_nodes(2)

        assert refused.returncode != 0
        assert "no pod is taken away" in refused.stderr
