"""Runs `rucket import objects` against real MinIO, Garage and SeaweedFS servers."""

import json
import os
import random
import secrets
import subprocess
from contextlib import ExitStack, contextmanager

import boto3
import pytest
from botocore.config import Config

from loadtests.bench.servers.__main__ import STORES
from rucket_platform.proxy.background import running_proxy
from tests.minio.object_imports import MIB, fill, history, upload_parts
from tests.minio.programs import Minio, find_program
from tests.support.clients import client_of, code_of
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, rucket_command


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with RucketProcess(tmp_path_factory.mktemp("server"), {"server": {"workers": 1}}) as running:
        yield running


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with ExitStack() as stack:
        running = Cluster(tmp_path_factory.mktemp("cluster"))
        running.start(stack)
        yield running.servers["one"]


@pytest.fixture
def bucket(minio):
    """A versioned bucket in MinIO."""
    name = f"bucket-{secrets.token_hex(4)}"
    _client(minio).create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    return name


def _client(source, region="us-east-1"):
    return boto3.client(
        "s3",
        region,
        endpoint_url=source.endpoint,
        aws_access_key_id=source.access_key,
        aws_secret_access_key=source.secret_key,
        config=Config(request_checksum_calculation="when_required"),
    )


@contextmanager
def _started(source, target, *arguments):
    environment = os.environ | {
        "RUCKET_SOURCE_ACCESS_KEY": source.access_key,
        "RUCKET_SOURCE_SECRET_KEY": source.secret_key,
        "RUCKET_ACCESS_KEY": ROOT.access_key,
        "RUCKET_SECRET_KEY": ROOT.secret_key,
    }
    command = [*rucket_command(), "import", "objects", source.endpoint]
    command += ["--hidden-objects", os.devnull, *arguments]  # A later option takes precedence.
    command += ["-e", target.endpoint, "-f", "json"]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def _report(process, exit_code=0):
    output, _ = process.communicate(timeout=200)
    assert process.returncode == exit_code, output.decode()
    return json.loads(output)["buckets"][0]


def _import(source, target, *arguments, exit_code=0):
    with _started(source, target, *arguments) as process:
        return _report(process, exit_code)


@pytest.mark.parametrize("store", ["minio", "garage", "seaweedfs"])
def test_a_store_moves_into_a_server_and_a_cluster(tmp_path, store, server, cluster):
    program, is_versioned = find_program({"seaweedfs": "weed"}.get(store, store)), store != "garage"
    with STORES[store](tmp_path, program=program) as running:
        endpoint, bucket = running.endpoint, f"from-{store}"
        source = Minio(endpoint.url, endpoint.access_key, endpoint.secret_key)
        old = _client(source, endpoint.region)
        fill(old, bucket, is_versioned=is_versioned)
        for target, page_size in ((server, "1000"), (cluster, "3")):
            report = _import(source, target, bucket, "--page-size", page_size)
            assert report["verified_by_digest"] == report["versions"], report
        old.put_object(Bucket=bucket, Key="a b", Body=b"changed")
        if is_versioned:
            listed = old.list_object_versions(Bucket=bucket, Prefix="d0")
            for entry in (listed["Versions"][-1], listed["DeleteMarkers"][0]):
                old.delete_object(Bucket=bucket, Key="d0", VersionId=entry["VersionId"])
            old.put_object_legal_hold(Bucket=bucket, Key="locked", LegalHold={"Status": "OFF"})
        else:
            old.delete_object(Bucket=bucket, Key="a+b")
        for target in (server, cluster):
            report, new = _import(source, target, bucket, "--finish"), client_of(target)

            changes = [report[name] for name in ("copied", "removed", "updated")]
            assert changes == ([1, 2, 1] if is_versioned else [1, 1, 0])
            copy, original = (history(s3, bucket, is_versioned=is_versioned) for s3 in (new, old))
            if store == "seaweedfs" and any("keep a date" in each for each in report["warnings"]):
                del copy["locked", "Versions"][0]["date"], original["locked", "Versions"][0]["date"]
            assert copy.keys() == original.keys()
            for name, rows in original.items():
                assert copy[name] == rows, f"{copy[name]}\n{rows}"
            assert code_of(new.put_object, Bucket=bucket, Key="new") == "ok"


@pytest.mark.parametrize("destination", ["server", "cluster"])
def test_the_import_resumes_after_each_process_is_killed(tmp_path, request, destination):
    target = request.getfixturevalue(destination)
    with STORES["minio"](tmp_path, program=find_program("minio")) as running:
        endpoint, bucket = running.endpoint, running.store.bucket
        source = Minio(endpoint.url, endpoint.access_key, endpoint.secret_key)
        old, new = _client(source), client_of(target)
        for number in range(60):
            old.put_object(Bucket=bucket, Key=str(number), Body=random.randbytes(300_000))
        upload_parts(old, bucket, "2-large", {1: 17 * MIB, 2: 17 * MIB})
        new.create_bucket(Bucket=bucket)
        arguments = bucket, "--bandwidth-limit", "8MiB", "--concurrency", "3", "--finish"

        def await_progress():
            count = new.list_objects_v2(Bucket=bucket)["KeyCount"]
            wait_until(lambda: new.list_objects_v2(Bucket=bucket)["KeyCount"] > count + 3)

        with _started(source, target, *arguments):
            wait_until(lambda: "Uploads" in new.list_multipart_uploads(Bucket=bucket))
        with _started(source, target, *arguments) as process:
            await_progress()
            target.kill()
            target.start()
            await_progress()
            running.servers[0].kill()
            running.start(0)
            report = _report(process)

        assert 0 < report["unchanged"] < report["confirmed"] == 61
        assert history(new, bucket) == history(old, bucket)
        assert "Uploads" not in new.list_multipart_uploads(Bucket=bucket)


def test_faulty_responses_neither_remove_nor_damage_versions(minio, server, bucket):
    old, new = _client(minio), client_of(server)
    for size in (10, 1000, MIB, 2 * MIB):
        last = old.put_object(Bucket=bucket, Key="key", Body=random.randbytes(size))
    with running_proxy(minio.endpoint) as faults:
        source = minio._replace(endpoint=faults.endpoint)
        rules = [add(operation="GetObject", count=2) for add in (faults.corrupt, faults.truncate)]
        _import(source, server, bucket)
        assert [rule.fired for rule in rules] == [2, 2]
        before = history(old, bucket)
        old.delete_object(Bucket=bucket, Key="key", VersionId=last["VersionId"])
        for fault, fields in (("truncate", {}), ("error", {"code": "AccessDenied"})):
            faults.add(fault, operation="ListObjectVersions", after=1, **fields)
            assert "incomplete" in _import(source, server, bucket, "--finish", exit_code=1)["error"]
            assert history(new, bucket) == before
            faults.clear()

        assert _import(source, server, bucket, "--finish")["removed"] == 1
        assert {each.method for each in faults.requests()} <= {"GET", "HEAD"}


def test_a_read_only_key_suffices_and_denied_locks_are_named(minio, server, bucket, mc):
    _client(minio).put_object(Bucket=bucket, Key="key", Tagging="a=b")
    source = minio._replace(access_key="reader")
    actions = ["ListBucket", "ListBucketVersions", "GetBucketVersioning"]
    mc.alias("m", *minio)
    mc("admin", "user", "add", "m", "reader", source.secret_key)

    def allow(name, *more):
        allowed = [f"s3:{each}" for each in (*actions, *more)]
        statement = {"Effect": "Allow", "Action": allowed, "Resource": ["arn:aws:s3:::*"]}
        policy = {"Version": "2012-10-17", "Statement": [statement]}
        (mc.directory / "policy.json").write_text(json.dumps(policy))
        mc("admin", "policy", "create", "m", name, "policy.json")
        mc("admin", "policy", "attach", "m", name, "--user", "reader")

    allow("data", "GetObject")
    for skipped, advised in (("--skip-tags", "--skip-locks"), ("--skip-locks", "--skip-tags")):
        report = _import(source, server, bucket, "--dry-run", skipped, exit_code=1)
        assert advised in report["problems"][0]["reason"]
    allow("all", "GetObject*", "GetBucketObjectLockConfiguration")
    assert _import(source, server, bucket, "--finish")["confirmed"] == 1


def test_encrypted_objects_move_over_tls_and_sse_c_is_named(tmp_path, server):
    deployment = STORES["minio"](tmp_path, program=find_program("minio"), tls=True)
    deployment.servers[0].environment["MINIO_KMS_SECRET_KEY"] = f"test:{'A' * 43}="
    with deployment:
        endpoint, old, bucket = deployment.endpoint, deployment.store.s3(), deployment.store.bucket
        source = Minio(endpoint.url, endpoint.access_key, endpoint.secret_key)
        old.put_object(
            Bucket=bucket, Key="c", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32
        )
        for rule in (
            {"SSEAlgorithm": "AES256"},
            {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "test"},
        ):
            rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": rule}]}
            old.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=rules)
            key = rule["SSEAlgorithm"]
            old.put_object(Bucket=bucket, Key=key, Body=b"secret")
            upload_parts(old, bucket, f"{key}-2", {1: 5 * MIB, 2: 9}, ChecksumAlgorithm="SHA256")

        assert "--source-ca" in _import(source, server, bucket, exit_code=1)["error"]
        arguments = bucket, "--source-ca", str(endpoint.ca_file), "--finish"
        report = _import(source, server, *arguments, exit_code=1)
        refused = {"c", "AES256", "AES256-2", "aws:kms", "aws:kms-2"}
        assert {each["key"] for each in report["problems"]} == refused
        arguments = *arguments, "--accept-losses"
        report = _import(source, server, *arguments, exit_code=1)
        assert [(p["key"], "SSE-C" in p["reason"]) for p in report["problems"]] == [("c", True)]
        assert _import(source, server, *arguments, "--accept-missing", exit_code=1)["finished"]
        old.delete_object(Bucket=bucket, Key="c")
        expected = history(old, bucket)
        kms = expected["aws:kms", "Versions"][0]
        kms |= {"ETag": kms["ETag"][:-1] + '-1"', "first part": len(b"secret")}
        assert history(client_of(server), bucket) == expected


def test_the_first_key_may_contain_a_control_character(minio, server, bucket):
    _client(minio).put_object(Bucket=bucket, Key="\x01")

    assert _import(minio, server, bucket, "--finish")["confirmed"] == 1


def test_a_key_that_minio_hides_below_another_key_is_named_and_kept(minio, server, bucket):
    old = _client(minio)
    old.put_object(Bucket=bucket, Key="a/b/c/d", Body=b"hidden")
    _import(minio, server, bucket)
    old.put_object(Bucket=bucket, Key="a/b")

    report = _import(minio, server, bucket, "--finish", exit_code=1)
    assert [(p["key"], "'a/b'" in p["reason"]) for p in report["problems"]] == [("a/b/c/d", True)]
    assert not report["finished"]
    assert _import(minio, server, bucket, "--finish", "--accept-missing", exit_code=1)["finished"]
    assert client_of(server).get_object(Bucket=bucket, Key="a/b/c/d")["Body"].read() == b"hidden"


def test_a_key_that_was_always_hidden_prevents_the_finish(minio, server, bucket, tmp_path):
    old, file = _client(minio), tmp_path / "hidden.txt"
    for key in ("a/b", "a/c/", "a", "listed/b"):
        old.put_object(Bucket=bucket, Key=key)
    directories = ("a/b/", "a/c__XLDIR__/", "listed/b/", "deleted/b/")
    file.write_text("".join(f"{bucket}/{each}\n" for each in directories))
    arguments = (bucket, "--finish", "--hidden-objects", str(file))

    report = _import(minio, server, *arguments, exit_code=1)

    assert sorted(each["key"] for each in report["problems"]) == ["a/b", "a/c/"]
    assert not report["finished"]
    (version,) = old.list_object_versions(Bucket=bucket, Prefix="a")["Versions"]
    old.delete_object(Bucket=bucket, Key="a", VersionId=version["VersionId"])
    assert _import(minio, server, *arguments)["confirmed"] == 3


def test_parts_with_gaps_in_their_numbers_can_be_read_as_on_minio(minio, server, bucket):
    upload_parts(_client(minio), bucket, "key", {2: 5 * MIB, 7: 9}, ChecksumAlgorithm="SHA256")
    _import(minio, server, bucket)

    assert history(client_of(server), bucket) == history(_client(minio), bucket)
