"""`server.admin_networks`: the admin API answers given networks only."""

import json
from contextlib import closing
from http.client import HTTPConnection

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.raw_http import RawClient
from tests.support.server import ROOT, RucketProcess


def _refusal(server, source, path):
    with closing(HTTPConnection(*server.address, source_address=(source, 0))) as connection:
        connection.request("GET", path)
        answer = connection.getresponse()
        assert answer.status == 403
        return json.loads(answer.read())["error"]["message"]


def test_other_networks_get_s3_and_no_admin_api(tmp_path):
    """Not even with the root user's key; from a listed network the key is asked for."""
    config = {"server": {"admin_networks": ["::1", "127.0.8.0/24"], "workers": 1}}
    with RucketProcess(tmp_path, config) as server:
        with RawClient(server.endpoint, server.region, ROOT) as raw:
            answer = raw.request("GET", "/_admin/v1/users")
        assert answer.status == 403
        assert b"does not accept requests from 127.0.0.1" in answer.body
        for path in ("/_cluster/status", "/_geo/status"):
            assert "server.admin_networks" in _refusal(server, "127.0.9.1", path)
        assert "You do not have permission to use" in _refusal(
            server, "127.0.8.1", "/_admin/v1/users"
        )
        assert client_of(server).list_buckets()["Buckets"] == []


def test_a_listed_network_gets_the_admin_api(tmp_path):
    """One address is a network, too."""
    config = {"server": {"admin_networks": ["127.0.0.1"], "workers": 1}}
    with (
        RucketProcess(tmp_path, config) as server,
        RawClient(server.endpoint, server.region, ROOT) as raw,
    ):
        assert raw.request("GET", "/_admin/v1/users").status == 200


def test_a_wrong_network_is_named_at_the_start(tmp_path):
    """An address with a mask may mean the host or its network, so neither is assumed."""
    path = tmp_path / "rucket.toml"
    path.write_text('[server]\nadmin_networks = ["10.1.2.3/8"]\n')

    ran = run_rucket("serve", "--check", "-c", str(path), cwd=tmp_path)

    assert ran.returncode != 0
    said = " ".join(ran.stderr.split())
    assert "admin_networks" in said
    assert "Use a network such as 10.0.0.0/8" in said
