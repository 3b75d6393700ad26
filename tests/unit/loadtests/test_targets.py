"""A load reaches every address of a name, and writes to the chosen storage class."""

import json
from contextlib import closing

import pytest
from rich.console import Console

from loadtests.bucket import run_bucket
from loadtests.errors import NotSupportedError
from loadtests.generator import routes, transport
from loadtests.workload import Workload
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import s3_client
from rucket_platform.targets.local_server import local_server
from rucket_platform.tools.progress import Progress
from tests.support.certificates import write_private_chain
from tests.support.load_command import run_load
from tests.support.virtual_hosts import DOMAIN, logged_requests, resolve_domain, virtual_hosts_only

GATEWAYS = ("127.0.0.2", "127.0.0.3")
PROGRESS = Progress(Console(quiet=True))


@pytest.mark.slow
def test_a_load_reaches_and_reports_each_address_with_valid_tls(monkeypatch, tmp_path):
    resolve_domain(monkeypatch, tmp_path, (*GATEWAYS, "127.0.0.4"))
    write_private_chain(tmp_path, f"*.{DOMAIN}")
    with local_server({"server": {"workers": 1, "domains": [DOMAIN]}}, ()) as server:
        root = server.start().connection()
        keys = {"AWS_ACCESS_KEY_ID": root.access_key_id}
        keys["AWS_SECRET_ACCESS_KEY"] = root.secret_access_key
        with closing(s3_client(root)) as client:
            client.create_bucket(Bucket="mine")
        gate = virtual_hosts_only(
            tmp_path, root.endpoint, certificates=tmp_path, addresses=GATEWAYS
        )
        with gate as url:
            output = run_load(
                f"run small --endpoint {url} --addressing-style virtual --bucket mine --mix get "
                f"--objects 20 --concurrency 2 --duration-s 3 --max-stall-s 60 "
                f"--ca-bundle {tmp_path}/root.pem --report {tmp_path}/run",
                0,
                **keys,
            )

    seen = [address for address, _ in logged_requests(tmp_path)]
    assert min(map(seen.count, GATEWAYS)) >= 20
    rows = json.loads((tmp_path / "run/results.json").read_text())["recording"]["by_endpoint"]
    assert sorted(row[0] for row in rows) == [f"{url} ({address})" for address in GATEWAYS]
    assert all(row[0] in output for row in rows)
    assert f"received no load: {url} (127.0.0.4)" in output


def test_an_unusable_address_family_is_not_reported(store, monkeypatch):
    monkeypatch.setattr(routes, "addresses_of", lambda *_: ["::1", "127.0.0.1"])
    assert routes.find_routes({store.url: store.url}) == ([routes.Route(store.url)], [])


def test_only_an_address_that_has_left_dns_is_replaced(store, monkeypatch):
    published, head = ["127.0.0.1", "127.0.0.4"], b"GET /bucket/key HTTP/1.1\r\n\r\n"
    monkeypatch.setattr(transport, "addresses_of", lambda *_: published)
    with closing(transport.Transport(store.url, None, 60, lambda: None, "127.0.0.4")) as link:
        with pytest.raises(transport.S3Error, match="ConnectionFailed"):
            link.exchange(head)
        published.pop()
        assert link.exchange(head).status == 404


@pytest.mark.slow
def test_single_and_multipart_uploads_have_the_chosen_storage_class(rucket_bucket, tmp_path):
    mine = rucket_bucket
    run_load(
        f"run small --endpoint {mine.endpoint} --bucket {mine.name} --storage-class STANDARD_IA "
        "--size 1KiB=3,6MiB=1 --part-size 5MiB --objects 8 --mix head --concurrency 1 "
        f"--duration-s 3 --max-stall-s 60 --keep {tmp_path}/objects --report {tmp_path}/run",
        0,
        **mine.environment,
    )

    listed = mine.client.list_objects_v2(Bucket=mine.name)["Contents"]
    found = {(one["Size"], one["StorageClass"]) for one in listed}
    assert found == {(1024, "STANDARD_IA"), (6 * 2**20, "STANDARD_IA")}
    settings = json.loads((tmp_path / "run/results.json").read_text())["settings"]
    assert settings["storage class"] == "STANDARD_IA"


@pytest.mark.parametrize(("refuses", "problem"), [(True, "400"), (False, "into STANDARD instead")])
def test_a_storage_class_that_is_refused_or_ignored_is_not_measured(store, refuses, problem):
    store.intercept = lambda request: refuses and request.respond(400)
    connection = Connection(store.url, "us-east-1", "key", "secret")
    workload = Workload(bucket="old", storage_class="COLD")

    with (
        pytest.raises(NotSupportedError, match=problem),
        run_bucket(connection, workload, PROGRESS),
    ):
        pass

    assert store.objects == {}
