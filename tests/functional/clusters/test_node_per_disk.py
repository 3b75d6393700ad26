"""Runs the settings of the Compose file with one node per disk as local processes."""

import json
import os
import re
import shutil
from contextlib import ExitStack

import pytest
import yaml

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, free_port_pair, start_together

_KEYS = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
_VARIABLES = {**_KEYS, "RUCKET_CLUSTER_SECRET": "a-secret-of-32-characters-for-tests"}


def _nodes(directory):
    text = (REPOSITORY / "docs/examples/compose/node-per-disk.yaml").read_text()
    text = re.sub(r"\$\{(\w+):[^}]*\}", lambda found: _VARIABLES.get(found[1], found[1]), text)
    for name, service in yaml.safe_load(text)["services"].items():
        peer = f"{name}={service['networks']['default']['ipv4_address']}:9002"
        assert peer in text
        text = text.replace(peer, f"{name}=127.0.0.1:{free_port_pair()}")
    return [
        RucketProcess(directory / each["volumes"][0].split(":")[0], environment=each["environment"])
        for each in yaml.safe_load(text)["services"].values()
    ]


def _overview(node):
    words = "admin", "status", "-e", node.endpoint, "--format", "json"
    return json.loads(run_rucket(*words, environment=_KEYS).stdout)


def _lose_disk(node):
    node.kill()
    shutil.rmtree(node.data_dir)


@pytest.mark.slow
def test_a_second_disk_may_fail_as_soon_as_the_region_is_healthy_again(tmp_path):
    first, second, _, last = nodes = _nodes(tmp_path)
    bodies = {str(size): os.urandom(size) for size in (10, 50_000, 500_000, 5_000_000, 9_000_000)}
    with ExitStack() as stack:
        start_together(nodes, stack, 90)
        s3 = client_of(last, attempts=10)
        s3.create_bucket(Bucket="data")
        for key, body in bodies.items():
            s3.put_object(Bucket="data", Key=key, Body=body)

        _lose_disk(first)
        bodies["later"] = os.urandom(5_000_000)
        s3.put_object(Bucket="data", Key="later", Body=bodies["later"])
        first.environment["RUCKET__CLUSTER__REPAIR_MAX_BYTES_PER_S"] = "1000000"
        first.start(ready_timeout_s=90)
        wait_until(lambda: _overview(last)["state"] == "healthy", "the end of the rebuild")
        assert (
            run_rucket(
                "cluster", "ok-to-stop", "node-2", "-e", last.endpoint, environment=_KEYS
            ).returncode
            == 0
        )
        _lose_disk(second)

        for key, body in bodies.items():
            assert s3.get_object(Bucket="data", Key=key)["Body"].read() == body
