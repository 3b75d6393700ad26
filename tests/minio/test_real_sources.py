"""Imports from four real stores, each directly and behind nginx.

A store's listing can be wrong, so every copy is compared with what the test has written.
"""

import gzip
import hashlib
import json
import os
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import NamedTuple

import boto3
import pytest
from botocore.config import Config

from loadtests.bench.servers.__main__ import STORES
from tests.console.nginx import running_nginx
from tests.minio.ceph import Ceph
from tests.minio.programs import find_program
from tests.support.clients import client_of, code_of
from tests.support.server import ROOT, RucketProcess, free_ports, rucket_command

_PROGRAMS = {"minio": "minio", "garage": "garage", "seaweedfs": "weed"}
_ODD_KEYS = ["a b", "a+b", "a%2Fb", "a%20b", "a&<b>?#", "é/\U0001f600", "é/\uff5e", "d/x", "d.x"]
_PARTITION = "photos/hour=2025-01-01 02%3A00%3A00"
_PART_BYTES = 5 * 2**20
# nginx replaces the Server header, and decompresses unless the client accepts gzip.
_LOCATION = "location / {{ proxy_pass {}; proxy_set_header Host $http_host; gunzip on; }}"


class Written(NamedTuple):
    """A version. A delete marker has no body."""

    id: str
    body: bytes | None
    fields: dict


class Ledger:
    """Writes to a new bucket, and records each key's versions with the oldest first."""

    def __init__(self, s3, bucket, *, is_versioned):
        self.s3, self.bucket, self.is_versioned, self.keys = s3, bucket, is_versioned, {}
        s3.create_bucket(Bucket=bucket)
        if is_versioned:
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})

    def _record(self, key, response, body, **fields):
        if body is not None:
            fields["ETag"] = response["ETag"]
        if self.is_versioned:
            self.keys.setdefault(key, []).append(Written(response["VersionId"], body, fields))
        else:
            self.keys[key] = [] if body is None else [Written("null", body, fields)]

    def put(self, key, body=None, **fields):
        body = random.randbytes(20) if body is None else body
        response = self.s3.put_object(Bucket=self.bucket, Key=key, Body=body, **fields)
        self._record(key, response, body, **fields)

    def put_all(self, keys):
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(self.put, keys))

    def put_parts(self, key, *bodies):
        name = {"Bucket": self.bucket, "Key": key}
        name["UploadId"] = self.s3.create_multipart_upload(**name)["UploadId"]
        parts = [
            {"PartNumber": n, "ETag": self.s3.upload_part(**name, PartNumber=n, Body=body)["ETag"]}
            for n, body in enumerate(bodies, 1)
        ]
        response = self.s3.complete_multipart_upload(**name, MultipartUpload={"Parts": parts})
        # Ceph 16 responds with an empty ETag.
        digests = b"".join(hashlib.md5(body).digest() for body in bodies)
        response["ETag"] = f"{hashlib.md5(digests).hexdigest()}-{len(bodies)}"
        self._record(key, response, b"".join(bodies))

    def delete(self, key):
        self._record(key, self.s3.delete_object(Bucket=self.bucket, Key=key), None)

    def delete_oldest(self, key):
        self.s3.delete_object(Bucket=self.bucket, Key=key, VersionId=self.keys[key].pop(0).id)

    def assert_copied(self, s3, bucket):
        for key, versions in self.keys.items():
            name = {"Bucket": bucket, "Key": key}
            if versions and versions[-1].body is not None:
                _assert_equal(s3.get_object(**name), versions[-1], key)
            else:
                assert code_of(s3.get_object, **name) == "NoSuchKey", key
            for version in versions if self.is_versioned else ():
                if version.body is None:
                    assert (
                        code_of(s3.get_object, **name, VersionId=version.id) == "MethodNotAllowed"
                    )
                else:
                    _assert_equal(s3.get_object(**name, VersionId=version.id), version, key)


def _assert_equal(response, version, key):
    assert response["Body"].read() == version.body, key
    response["ETag"] = response["ETag"].strip('"')
    response["Metadata"] = {name.lower(): value for name, value in response["Metadata"].items()}
    expected = version.fields | {"ETag": version.fields["ETag"].strip('"')}
    assert {name: response.get(name) for name in expected} == expected, key


def _keys_across_pages(count):
    """Ceph misreports markers with escapes, and SeaweedFS skips the neighbors of a long folder."""
    return [
        *(f"{_PARTITION}/{n:04}" for n in range(count)),
        *(f"photos-2024/{n}" for n in range(10)),
        "photos.zip",
    ]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with RucketProcess(tmp_path_factory.mktemp("server"), {"server": {"workers": 1}}) as running:
        yield running


@pytest.fixture(scope="module", params=[*_PROGRAMS, "ceph"])
def store(request, tmp_path_factory):
    name, folder = request.param, tmp_path_factory.mktemp("store")
    deployment = (
        Ceph(folder)
        if name == "ceph"
        else STORES[name](folder, program=find_program(_PROGRAMS[name]))
    )
    with deployment:
        endpoint = deployment.endpoint
        deployment.kind = name
        deployment.s3 = boto3.client(
            "s3",
            endpoint.region,
            endpoint_url=endpoint.url,
            aws_access_key_id=endpoint.access_key,
            aws_secret_access_key=endpoint.secret_key,
            config=Config(request_checksum_calculation="when_required", proxies={}),
        )
        yield deployment


@pytest.fixture(scope="module")
def lake(store):
    """A bucket in which a full page ends inside a folder."""
    ledger = Ledger(store.s3, "lake", is_versioned=False)
    ledger.put_all(_keys_across_pages(1050))
    return ledger


@pytest.fixture(params=["direct", "nginx"])
def route(request):
    return request.param


@pytest.fixture
def run_import(store, route, server, tmp_path):
    environment = os.environ | {
        "RUCKET_SOURCE_ACCESS_KEY": store.endpoint.access_key,
        "RUCKET_SOURCE_SECRET_KEY": store.endpoint.secret_key,
        "RUCKET_ACCESS_KEY": ROOT.access_key,
        "RUCKET_SECRET_KEY": ROOT.secret_key,
    }

    def run(ledger, *options):
        """Returns the report of a pass that has succeeded."""
        buckets = f"{ledger.bucket}:{store.kind}-{route}-{ledger.bucket}"
        command = [*rucket_command(), "import", "objects", url, buckets, *options]
        command += ["-e", server.endpoint, "-f", "json", "--hidden-objects", os.devnull]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)["buckets"][0]

    with ExitStack() as stack:
        url = store.endpoint.url
        if route == "nginx":
            (port,) = free_ports(1)
            stack.enter_context(running_nginx(tmp_path, port, _LOCATION.format(url)))
            url = f"http://127.0.0.1:{port}"
        yield run


def _finish(run_import, ledger, server, *options):
    report = run_import(ledger, "--finish", *options)
    assert report["finished"]
    assert report["confirmed"] == sum(map(len, ledger.keys.values()))
    ledger.assert_copied(client_of(server), report["destination"])


def test_every_key_is_copied_with_the_default_options(run_import, lake, server):
    _finish(run_import, lake, server)


def test_a_changing_bucket_is_copied_with_its_history(run_import, store, route, server):
    ledger = Ledger(store.s3, f"history-{route}", is_versioned=store.kind != "garage")
    ledger.put_all(_keys_across_pages(16))
    for key in _ODD_KEYS:
        ledger.put(key)
        ledger.delete(key)
        ledger.put(key, b"")
        ledger.put(key, ContentType="text/plain", Metadata={"author": "alice"})
    ledger.delete("d.x")
    for size_bytes in (100, 2**20):
        body = gzip.compress(random.randbytes(size_bytes).hex().encode())
        ledger.put(f"gzip-{size_bytes}", body, ContentEncoding="gzip")
    ledger.put_parts("parts", random.randbytes(_PART_BYTES), b"tail")
    planned = run_import(ledger, "--dry-run", "--page-size", "7")
    assert not [each for each in planned["warnings"] if "lacks" in each or "left out" in each]
    assert run_import(ledger, "--page-size", "7")["copied"] == planned["copied"]

    ledger.put("a b")
    ledger.put("photos/new")
    ledger.delete("photos.zip")
    if ledger.is_versioned:
        ledger.delete_oldest("a%2Fb")
        ledger.delete_oldest(f"{_PARTITION}/0003")
    _finish(run_import, ledger, server, "--page-size", "7")
