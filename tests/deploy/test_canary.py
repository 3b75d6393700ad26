"""A stack's canary, with the real engine, servers and Prometheus."""

import json
import shutil
import subprocess
import sys
from contextlib import closing

import pytest
from botocore.exceptions import ClientError
from msgspec.structs import replace

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import retrying_client
from rucket_platform.wait import wait_until
from rucket_platform.watch.config import parse_config
from tests.deploy.project import LOOPBACK, STACK, region
from tests.deploy.queries import Prometheus
from tests.support.server import free_ports

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(900),
    pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus isn't installed"),
]


@pytest.mark.parametrize("mode", ["replicate", "copies"])
def test_the_canary_watches_each_direction_until_it_is_removed(project, mode):
    port, grafana_port, canary_port = free_ports(3)
    monitoring = {"port": port, "grafana_port": grafana_port, "canary_port": canary_port}
    regions = [region("eu"), region("us")]
    if mode == "replicate":
        for one in regions:
            (one["nodes"][0]["geo_port"],) = free_ports(1)
    else:
        copies = {"regions": ["us"], "direction": "both"}
        regions[0]["buckets"] = [{"name": "photos", "copies": copies}]
    stack = {"regions": regions, "replicate": mode == "replicate", "data": "keep", "tls": {}}
    stack["encryption"] = {"all_objects": True}
    project.declare({**stack, "monitoring": {**monitoring, "canary": True}})

    project.run("up")

    (file,) = project.state.rglob("_canary/config.json")
    config = parse_config(file.read_bytes(), "the stack")
    eu = config.regions[0]
    # The file names no addressing style, because an earlier release's canary refuses that field.
    with_paths = tuple(replace(one, addressing_style="path") for one in config.regions)
    assert _selected_config(project) == replace(config, regions=with_paths)
    assert "is already up" in project.run("up").all
    assert "canary running" in project.run("status").out
    for saved in project.state.rglob(".pulumi/**/*.json"):
        assert eu.secret_key not in saved.read_text()
    key = Connection(eu.endpoints[0], "eu", eu.access_key, eu.secret_key, authority=eu.authority)
    with (
        closing(Prometheus(f"http://{LOOPBACK}:{port}")) as prometheus,
        closing(retrying_client(key)) as s3,
    ):

        def await_series(query, count):
            wait_until(
                lambda: len(prometheus.now(query)) == count, timeout_s=300, description=query
            )

        with pytest.raises(ClientError, match="AccessDenied"):
            s3.put_object(Bucket=config.bucket, Key="elsewhere")
        await_series('rucket_canary_replication_checks_total{result="passed"} > 1', 2)
        await_series('rucket_canary_checks_total{result="passed"} > 0', 12)
        assert prometheus.now("rucket_canary_findings_total > 0") == []

    if mode == "copies":
        project.declare({**stack, "monitoring": monitoring})
        project.run("up")
    project.run("down")
    assert project.processes() == []
    assert not file.exists()
    assert (file.parent / "state" / "manifest.json").exists() == (mode == "replicate")


def _selected_config(project):
    """Return the configuration that `rucketctl watch --stack` would use."""
    given = dict.fromkeys(("bucket", "prefix", "users", "ca_bundle"))
    given["stack"] = STACK
    command = [sys.executable, "-m", "rucket_platform.watch.selection", json.dumps(given)]
    output = subprocess.check_output(command, cwd=project.directory, env=project.environment())
    return parse_config(output, "--stack")
