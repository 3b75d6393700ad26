"""The kits' clients recover from an upload that a proxy has refused before its body."""

from contextlib import closing
from dataclasses import replace

from rucket_platform.clients.retries import Retries
from rucket_platform.clients.s3 import retrying_client
from rucket_platform.targets.local_server import local_server
from tests.support.virtual_hosts import DOMAIN, resolve_domain, virtual_hosts_only


def test_uploads_succeed_behind_the_rate_limit_of_nginx(tmp_path, monkeypatch):
    """On that connection, nginx takes the next request for the body that was never sent."""
    resolve_domain(monkeypatch, tmp_path)
    retries, count = Retries(), 0
    with local_server({"server": {"workers": 1, "domains": [DOMAIN]}}, ()) as server:
        store = replace(server.start().connection(), addressing_style="virtual")
        with (
            virtual_hosts_only(tmp_path, store.endpoint, rate=2) as url,
            closing(retrying_client(replace(store, endpoint=url), retries)) as client,
        ):
            client.create_bucket(Bucket="throttled")

            while not retries.counts["429"]:
                count += 1
                assert count < 100, "nginx throttles no upload"
                client.put_object(Bucket="throttled", Key=str(count), Body=bytes(70_000))

            stored = client.list_objects_v2(Bucket="throttled")["Contents"]
    assert [one["Size"] for one in stored] == [70_000] * count
