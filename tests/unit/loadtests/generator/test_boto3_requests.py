"""With `client = "boto3"`, the load generator sends what the installed boto3 sends."""

import json
import ssl
from contextlib import closing
from urllib.parse import parse_qs, urlsplit

import boto3
import pytest

from loadtests.bench.servers.deployment import CERTIFICATE, PRIVATE_KEY, create_certificate
from loadtests.generator import transport
from loadtests.generator.client import Payload, S3Client
from rucket_platform.clients.connection import Connection
from tests.support import memory_store as stores
from tests.support.load_command import run_load

VARYING = {"user-agent", "x-amz-date", "amz-sdk-invocation-id", "amz-sdk-request"}


def client_of(url, ca_file=None):
    link = transport.Transport(url, ca_file and ca_file.read_text(), 60, lambda: None)
    return S3Client(Connection(url, "us-east-1", "k", "s"), "bucket", link, imitates_boto3=True)


@pytest.fixture
def seen(monkeypatch):
    """The requests that any memory store receives, without the values that differ by chance."""
    requests = []

    def record(request):
        body = request.rfile.read(int(request.headers.get("content-length", 0)))
        while "transfer-encoding" in request.headers and not body.endswith(b"\r\n0\r\n\r\n"):
            body += request.rfile.readline()
        headers = {name.lower(): value for name, value in request.headers.items()}
        headers |= dict.fromkeys(VARYING & headers.keys())
        headers["authorization"] = headers["authorization"].split()[2]
        url = urlsplit(request.path)
        requests.append((request.command, url.path, parse_qs(url.query), headers, body))
        request.respond(200, b"<R></R>" if url.query else b"")

    for method in ("GET", "PUT", "HEAD", "DELETE"):
        monkeypatch.setattr(stores._Request, f"do_{method}", record)
    return requests


@pytest.mark.parametrize("is_tls", [False, True])
def test_each_request_equals_that_of_boto3(seen, tmp_path, is_tls):
    ca_file = tls = None
    if is_tls:
        ca_file, tls = create_certificate(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(tmp_path / CERTIFICATE, tmp_path / PRIVATE_KEY)
    where = {"Bucket": "bucket", "Key": "a b"}
    with stores.memory_store(tls=tls) as store:
        keys = {"aws_access_key_id": "k", "aws_secret_access_key": "s", "region_name": "us-east-1"}
        verify = ca_file and str(ca_file)
        with closing(boto3.client("s3", endpoint_url=store.url, verify=verify, **keys)) as real:
            real.put_object(**where, Body=b"hello")
            real.get_object(**where)
            real.head_object(**where)
            real.delete_object(**where)
            real.list_objects_v2(Bucket="bucket", Prefix="a/")
        ours = client_of(store.url, ca_file)
        with closing(ours.transport):
            ours.put("a b", Payload([b"hello"]))
            ours.get("a b", lambda _: None)
            ours.head("a b")
            ours.delete("a b")
            ours.list_entries("a/", "", 100)

    assert len(seen) == 10
    assert seen[5:] == seen[:5]


def test_a_refused_upload_sends_no_body(store, monkeypatch):
    def refuse(request):
        request.respond(403, b"<Error><Code>AccessDenied</Code></Error>")
        received.append(request.rfile.read())
        store.closing.set()

    received = []
    monkeypatch.setattr(transport, "_CONTINUE_S_MAX", 60)
    monkeypatch.setattr(stores._Request, "handle_expect_100", refuse)

    with pytest.raises(transport.S3Error, match="AccessDenied"):
        client_of(store.url).put("key", Payload([b"hello"]))

    assert store.closing.wait(60)
    assert received == [b""]


def test_an_upload_reaches_a_server_that_ignores_the_expectation(store, monkeypatch):
    monkeypatch.setattr(transport, "_CONTINUE_S_MAX", 0.01)
    monkeypatch.setattr(stores._Request, "handle_expect_100", lambda _: True)
    client = client_of(store.url)

    with closing(client.transport):
        client.put("key", Payload([b"hel", b"lo"]))

    assert store.objects == {"key": b"hello"}


@pytest.mark.slow
def test_a_real_server_passes_a_run_with_parts_and_encoded_keys(rucket_bucket, tmp_path):
    mine = rucket_bucket
    run_load(
        f"run small --endpoint {mine.endpoint} --bucket {mine.name} --prefix 'a b+%' "
        "--client boto3 --size 0,1KiB=6,6MiB --part-size 5MiB --objects 16 --mix get,list "
        f"--concurrency 1 --duration-s 3 --max-stall-s 60 --report {tmp_path}",
        0,
        **mine.environment,
    )

    assert json.loads((tmp_path / "results.json").read_text())["settings"]["client"] == "boto3"
