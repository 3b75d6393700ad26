"""Real nodes whose configured users and keys differ."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.support.clients import boto_client, client_of, code_of
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import Credentials

_APP = Credentials("app", "app-key", "app-secret")
_USER = {"name": "app", "access_key": _APP.access_key, "secret_key": _APP.secret_key}


def _restart(server, *, waits=True, **auth):
    server.stop()
    server.config["auth"] = {**server.config["auth"], **auth}
    if waits:
        server.start()
    else:
        server.spawn()
        server.wait_live()


@pytest.mark.slow
def test_a_forgotten_node_refuses_a_removed_user_and_a_wrong_sealing_key_closes_a_node(tmp_path):
    cluster = Cluster(tmp_path)
    one, two, three = servers = list(cluster.servers.values())
    for server in servers:
        server.config["auth"] = {**server.config["auth"], "users": [_USER]}

    def problems():
        return run_rucket("admin", "problems", "-c", str(one.config_path)).stdout

    with ExitStack() as stack:
        cluster.start(stack)
        app = boto_client(three, "s3", _APP)
        app.create_bucket(Bucket="bucket")
        app.put_object(Bucket="bucket", Key="key", Body=b"data")
        for _ in range(3):  # The response cache must not outlast the user.
            app.get_object(Bucket="bucket", Key="key")["Body"].read()

        _restart(one, users=[])
        assert app.get_object(Bucket="bucket", Key="key")["Body"].read() == b"data"
        _restart(two, users=[])

        assert code_of(app.get_object, Bucket="bucket", Key="key") == "InvalidAccessKeyId"
        assert code_of(app.put_object, Bucket="bucket", Key="key") == "InvalidAccessKeyId"
        assert three.is_ready()

        _restart(three, waits=False, users=[], sealing_key="ee" * 32)
        summary = "Node three does not serve, because its auth.sealing_key differs"
        wait_until(lambda: summary in problems(), "the wrong key is reported")
        assert not three.is_ready()
        assert code_of(client_of(three, 1).list_buckets) == "ServiceUnavailable"
        create = run_rucket("admin", "user", "create", "ann", "-c", str(three.config_path))
        assert "auth.sealing_key" in create.stderr
        assert one.is_ready()
        assert two.is_ready()


def _kms_settings(digit):
    return {"storage": {"encryption": {"kms_keys": [f"main:{digit * 64}"]}}}


@pytest.mark.slow
def test_a_region_reports_a_kms_key_that_fails_on_replicated_objects_and_keeps_serving(tmp_path):
    regions = Regions(tmp_path, dict(zip(NAMES, map(_kms_settings, "12"), strict=True)))
    right, wrong = regions.servers.values()
    summary = "cannot decrypt objects with its storage.encryption.kms_keys[main]"

    def problems():
        return run_rucket("admin", "problems", "-c", str(wrong.config_path)).stdout

    with ExitStack() as stack:
        regions.start(stack)
        writer, reader = client_of(right, 1), client_of(wrong, 1)
        writer.create_bucket(Bucket="bucket")
        writer.put_object(Bucket="bucket", Key="key", Body=b"data", ServerSideEncryption="aws:kms")
        wait_until(
            lambda: code_of(reader.get_object, Bucket="bucket", Key="key") == "InternalError",
            "the object has arrived",
        )

        wait_until(lambda: summary in problems(), "the key is reported", timeout_s=30)
        assert wrong.is_ready()

        wrong.stop()
        wrong.config["storage"]["encryption"] = right.config["storage"]["encryption"]
        wrong.start()
        assert reader.get_object(Bucket="bucket", Key="key")["Body"].read() == b"data"
        assert summary not in problems()
