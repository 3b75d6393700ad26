"""Every harness checks its endpoint before it writes, and follows the addressing style."""

import argparse
import os
import threading
from contextlib import closing
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
from rich.console import Console

from chaos.clients.workload import connect
from chaos.session import Session
from chaos.system.route import Route
from rucket_platform.clients import retries
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import s3_client
from rucket_platform.errors import TargetError
from rucket_platform.targets import selection
from rucket_platform.targets.endpoint_check import EndpointUnchecked, WrongEndpoint, check_endpoint
from rucket_platform.targets.local_server import local_server
from rucket_platform.targets.reachability import check_reachable, connection_problem
from rucket_platform.targets.target import Account, Target
from rucket_platform.tools.progress import Progress
from rucket_platform.verify.__main__ import main as verify
from rucket_platform.watch.config import Region
from rucket_platform.watch.store import CheckFailed, Store
from tests.support.load_command import run_load
from tests.support.stub_server import StubHandler, StubServer
from tests.support.virtual_hosts import DOMAIN, resolve_domain, virtual_hosts_only

PROGRESS = Progress(Console(quiet=True))
DENIED = b"<Error><Code>AccessDenied</Code></Error>"


@pytest.fixture(scope="module")
def target():
    with local_server({"server": {"workers": 1, "domains": [DOMAIN]}}, ()) as server:
        started = server.start()
        with closing(s3_client(started.connection())) as client:
            client.create_bucket(Bucket="mine")
            client.create_bucket(Bucket="hosted")
        yield started


@pytest.fixture
def keys(target, monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    variables = {
        "AWS_ACCESS_KEY_ID": target.accounts[0].access_key_id,
        "AWS_SECRET_ACCESS_KEY": target.accounts[0].secret_access_key,
        "AWS_CONFIG_FILE": str(tmp_path / "config"),
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    return variables


@pytest.fixture(autouse=True)
def _resolver(monkeypatch, tmp_path):
    resolve_domain(monkeypatch, tmp_path)


def named(target, host=DOMAIN):
    return f"http://{host}:{urlsplit(target.endpoint).port}"


def options_for(*arguments):
    parser = argparse.ArgumentParser()
    selection.add_options(parser)
    parser.set_defaults(command=None)
    return parser.parse_args(arguments)


def canary_store(target, url, bucket):
    region = Region.from_connection("eu", (url,), target.connection())
    return closing(Store(region, bucket, "canary/", threading.Event()))


def replying(status, body):
    class Handler(StubHandler):
        def do_GET(self):
            self.respond(status, body)

        do_HEAD = do_GET

    return StubServer(Handler)


@pytest.mark.parametrize("bucket", [None, "mine"])
@pytest.mark.parametrize("style", ["auto", "path", "virtual"])
@pytest.mark.parametrize(
    ("host", "path"),
    [
        (DOMAIN, "/mine"),
        (DOMAIN, "/mine/"),
        (DOMAIN, "/mine/folder"),
        (DOMAIN, "/missing"),
        (f"mine.{DOMAIN}", ""),
        (f"mine.{DOMAIN}", "/folder"),
    ],
)
def test_a_buckets_url_is_refused_with_advice(target, host, path, style, bucket):
    connection = target.connection(endpoint=named(target, host) + path)

    with pytest.raises(WrongEndpoint, match=r"is the URL of a bucket.*--bucket"):
        check_endpoint(replace(connection, addressing_style=style), bucket)


def test_the_advice_names_the_service_and_the_bucket(target):
    for url in (f"{named(target)}/mine", named(target, f"mine.{DOMAIN}")):
        with pytest.raises(WrongEndpoint, match=f"Use {named(target)} as .* --bucket mine "):
            check_endpoint(target.connection(endpoint=url))


def test_no_harness_writes_below_a_buckets_url(target, keys, tmp_path, capsys):
    url, reason = f"{target.endpoint}/mine", "is the URL of a bucket"
    options = options_for("--endpoint", url)

    assert verify(["--endpoint", url, "--only", "Versioning", "--report", f"{tmp_path}/v"]) == 2
    assert reason in capsys.readouterr().out
    assert reason in run_load(f"run small --endpoint {url} --report {tmp_path}/load", 2, **keys)
    with pytest.raises(TargetError, match=reason), selection.selected_target(options, PROGRESS):
        pass
    with pytest.raises(TargetError, match=reason):
        Session(options, (), PROGRESS)
    with canary_store(target, url, "canary") as store, pytest.raises(CheckFailed, match=reason):
        store.create_bucket()

    with closing(s3_client(target.connection())) as client:
        assert client.list_objects_v2(Bucket="mine")["KeyCount"] == 0


@pytest.mark.parametrize(
    ("status", "body", "path", "problem"),
    [
        (200, b"<!DOCTYPE html>\n<html lang=en><p>", "", "web page"),
        (200, b"the content of an object", "/bucket/key", "may be the URL of a bucket"),
        (403, DENIED, "/bucket", "may be the URL of a bucket"),
    ],
)
def test_an_endpoint_without_any_listing_is_refused(status, body, path, problem):
    with replying(status, body) as server, pytest.raises(WrongEndpoint, match=problem):
        check_endpoint(Connection(server.url + path, "eu", "key", "secret"), "bucket")


@pytest.mark.parametrize(
    ("status", "body", "path"),
    [(200, b"<?xml version='1.0'?><ListAllMyBucketsResult/>", "/storage/s3"), (403, DENIED, "")],
)
def test_a_base_path_and_a_key_without_listings_are_accepted(status, body, path):
    with replying(status, body) as server:
        connection = Connection(server.url + path, "eu", "key", "secret")
        assert check_endpoint(connection, "bucket") == connection


def test_a_rate_limit_neither_passes_the_check_nor_counts_as_an_outage(monkeypatch):
    monkeypatch.setattr(retries, "_PAUSE_S_MAX", 0)
    with replying(429, b"") as server:
        busy = Target("store", (server.url,), "eu", (Account("main", "key", "secret"),))
        with pytest.raises(EndpointUnchecked, match="429"):
            check_reachable(busy)
        assert connection_problem(busy) == ""


@pytest.mark.usefixtures("keys")
def test_the_option_overrides_the_profiles_addressing_style(tmp_path):
    def style(*arguments):
        options = options_for("--endpoint", f"http://{DOMAIN}", *arguments)
        return selection.external_target(options, PROGRESS).connection().addressing_style

    assert style() == "auto"
    (tmp_path / "config").write_text("[default]\ns3 =\n  addressing_style = virtual\n")
    assert (style(), style("--addressing-style", "path")) == ("virtual", "path")
    (tmp_path / "config").write_text("[default]\ns3 =\n  addressing_style = host\n")
    with pytest.raises(TargetError, match="unknown addressing_style"):
        style()


@pytest.mark.parametrize("endpoint", ["http://s3.test:9", "https://s3.test", "http://127.0.0.1"])
@pytest.mark.parametrize("bucket", ["plain", "with.dots", "Upper_Case"])
def test_a_bucket_has_the_same_url_as_in_boto3(endpoint, bucket):
    connection = Connection(endpoint, "eu", "key", "secret", addressing_style="virtual")
    with closing(s3_client(connection)) as client:
        url = client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"})
    assert url.startswith(f"{connection.bucket_url(bucket)}/k?")


def test_a_store_that_ignores_virtual_hosts_is_refused(rucket_server):
    connection = Connection(
        named(rucket_server),
        rucket_server.region,
        rucket_server.access_key_id,
        rucket_server.secret_access_key,
        addressing_style="virtual",
    )
    with pytest.raises(WrongEndpoint, match="ignores the bucket in the host name"):
        check_endpoint(connection)
    assert check_endpoint(replace(connection, addressing_style="auto")).addressing_style == "path"


@pytest.mark.parametrize(
    ("style", "root"), [("auto", ""), ("auto", "return 400;"), ("virtual", "return 444;")]
)
def test_a_store_with_only_virtual_hosts_is_reachable(target, tmp_path, style, root):
    with virtual_hosts_only(tmp_path, target.endpoint, root=root) as url:
        found = check_reachable(replace(target, endpoints=(url,), addressing_style=style), "hosted")
        assert (found.addressing_style, connection_problem(found, "hosted")) == ("virtual", "")


@pytest.mark.usefixtures("keys")
def test_verify_and_the_canary_work_with_only_virtual_hosts(target, tmp_path):
    only = ["--only", "SDK checksums", "--only", "Conditional deletes"]
    with virtual_hosts_only(tmp_path, target.endpoint) as url:
        assert verify(["--endpoint", url, *only, "--report", f"{tmp_path}/report"]) == 0
        with canary_store(replace(target, addressing_style="virtual"), url, "hosted") as store:
            store.put("probe", b"data")
            assert (store.get("probe", 4), store.names()) == (b"data", {"probe"})


def test_chaos_clients_keep_the_virtual_host_behind_their_fault_proxy(target, tmp_path):
    with virtual_hosts_only(tmp_path, target.endpoint) as url:
        connection = replace(target.connection(endpoint=url), addressing_style="virtual")
        # Nothing listens on the signed port, so the request must take the proxy's address.
        connection = replace(connection, endpoint=f"http://{DOMAIN}:1")
        proxy, route = url.replace(DOMAIN, "127.0.0.1"), Route(host=f"{DOMAIN}:1")
        with closing(connect(connection, proxy, route)) as client:
            assert client.list_objects_v2(Bucket="hosted")["Name"] == "hosted"
