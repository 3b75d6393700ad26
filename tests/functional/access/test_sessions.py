"""Temporary credentials with boto3's ways of signing, in two regions."""

from __future__ import annotations

import json
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import boto3
import httpx
import pytest
from botocore.config import Config

from tests.functional.chunk_signer import ChunkSigner
from tests.support.clients import code_of
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.raw_http import RawClient
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT, Credentials, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

ONE_PREFIX = {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::data/mine/*"}


def client(server: RucketProcess, service: str, session: Any = None, signature: str = "") -> Any:
    session = session or {"AccessKeyId": ROOT.access_key, "SecretAccessKey": ROOT.secret_key}
    return boto3.client(
        service,
        server.region,
        endpoint_url=server.endpoint,
        aws_access_key_id=session["AccessKeyId"],
        aws_secret_access_key=session["SecretAccessKey"],
        aws_session_token=session.get("SessionToken"),
        config=Config(signature_version=signature or None, retries={"total_max_attempts": 1}),
    )


@pytest.fixture(scope="module")
def regions(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Any, Any, Any]]:
    """Two servers, and a session of the first that is limited to one prefix."""
    pair = Regions(tmp_path_factory.mktemp("sessions"))
    with ExitStack() as stack:
        stack.enter_context(pytest.MonkeyPatch.context()).setenv(
            "AWS_EC2_METADATA_DISABLED", "true"
        )
        s3, _ = pair.start(stack)
        s3.create_bucket(Bucket="data")
        s3.put_object(Bucket="data", Key="other", Body=b"")
        pair.await_same("data")
        eu, us = (pair.servers[name] for name in NAMES)
        session = client(eu, "sts").assume_role(
            RoleArn="arn:xxx:xxx:xxx:xxxx",
            RoleSessionName="catalog",
            Policy=json.dumps({"Version": "2012-10-17", "Statement": [ONE_PREFIX]}),
        )
        yield eu, us, session["Credentials"]


@pytest.mark.parametrize("signature", ["s3v4", "s3"])
def test_headers_urls_and_forms_carry_a_token_that_is_never_logged(
    regions: tuple[Any, Any, Any], signature: str
) -> None:
    _, us, session = regions
    s3, key = client(us, "s3", session, signature), f"mine/{signature}"

    def post(key: str, token: str = session["SessionToken"]) -> int:
        form = s3.generate_presigned_post("data", key)
        fields = {**form["fields"], "x-amz-security-token": token}
        return web.post(form["url"], data=fields, files={"file": b"form"}).status_code

    def get(key: str) -> httpx.Response:
        return web.get(s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": key}))

    with httpx.Client(trust_env=False, timeout=60) as web:
        s3.put_object(Bucket="data", Key=key, Body=b"header")
        assert code_of(s3.get_object, Bucket="data", Key="other") == "AccessDenied"
        assert (get(key).content, get("other").status_code) == (b"header", 403)
        assert [post(key), post("other"), post(key, "altered")] == [204, 403, 400]
        last = get(key)

    assert last.content == b"form"
    wait_until(lambda: last.headers["x-amz-request-id"] in us.log_path.read_text(), "the log line")
    assert session["SessionToken"][-40:] not in us.log_path.read_text()


def test_signed_chunks_use_the_secret_of_the_session(regions: tuple[Any, Any, Any]) -> None:
    eu, _, session = regions
    keys = Credentials("session", session["AccessKeyId"], session["SecretAccessKey"])
    declared = {
        "x-amz-security-token": session["SessionToken"],
        "x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
        "x-amz-decoded-content-length": "7",
        "content-encoding": "aws-chunked",
    }

    with RawClient(eu.endpoint, eu.region, keys) as raw:
        headers = raw.sign("PUT", "/data/mine/chunks", declared, b"")
        body = b"".join(map(ChunkSigner(headers, keys).chunk, (b"chunked", b"")))
        assert raw.request("PUT", "/data/mine/chunks", headers, body, is_signed=False).status == 200

    assert (
        client(eu, "s3").get_object(Bucket="data", Key="mine/chunks")["Body"].read() == b"chunked"
    )


def test_a_part_is_forwarded_to_the_region_of_its_upload(regions: tuple[Any, Any, Any]) -> None:
    eu, us, session = regions
    near, far, key = client(eu, "s3", session), client(us, "s3", session), "mine/parts"
    upload = {"Bucket": "data", "Key": key}
    upload["UploadId"] = near.create_multipart_upload(**upload)["UploadId"]

    parts = [{"PartNumber": 1, "ETag": far.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
    far.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    assert near.get_object(Bucket="data", Key=key)["Body"].read() == b"x"


def test_a_session_survives_a_crash(regions: tuple[Any, Any, Any]) -> None:
    eu, _, session = regions

    eu.kill()
    eu.start()

    assert client(eu, "sts", session).get_caller_identity()["Arn"].endswith(":root")
    assert code_of(client(eu, "iam", session).list_users) == "AccessDenied"


def test_a_session_works_and_is_revoked_on_every_node_at_once(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    with ExitStack() as stack:
        cluster.start(stack)
        first, *others = cluster.servers.values()
        cluster.client("one").create_bucket(Bucket="data")
        sessions: list[Any] = []

        def issue() -> None:
            sessions.append(client(first, "sts").get_session_token()["Credentials"])

        def codes() -> set[str]:
            clients = [client(server, "s3", sessions[0]) for server in others]
            return {code_of(s3.put_object, Bucket="data", Key="a", Body=b"a") for s3 in clients}

        wait_until(lambda: code_of(issue) == "ok", "the newest cluster version")
        assert codes() == {"ok"}
        with RawClient(first.endpoint, first.region, ROOT) as raw:
            body = json.dumps({"access_key_id": sessions[0]["AccessKeyId"]}).encode()
            assert raw.request("POST", "/_admin/v1/sessions/revoke", {}, body).status == 200
        assert codes() == {"InvalidToken"}
