"""Real servers lose object data, and fetch it from another region."""

from __future__ import annotations

import json
import random
import shutil
from contextlib import ExitStack

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.clients import regional_client
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.regions import NAMES, SECRET, Regions
from tests.support.server import RucketProcess, free_ports, start_together

MIB = 1024 * 1024
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "c" * 32}

pytestmark = pytest.mark.slow


def _body(name, size_bytes=2 * MIB):
    return random.Random(name).randbytes(size_bytes)


def _run(server, *arguments):
    return run_rucket(*arguments, "-e", server.endpoint)


def _get(s3, key, **options):
    try:
        return s3.get_object(Bucket="bucket", Key=key, **options)["Body"].read()
    except BotoCoreError, ClientError:
        return None


def _blob_files(directory):
    return [each for each in directory.rglob("?" * 32) if "quarantine" not in each.parts]


def _damage(path, offset):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"damage")


def _fill(s3):
    """Stores every kind of version, and returns the requests that read each with its body."""
    s3.create_bucket(Bucket="bucket", ObjectLockEnabledForBucket=True)
    expected = []
    for key, size_bytes, options in (
        ("key", 2 * MIB, {"ObjectLockLegalHoldStatus": "ON", "StorageClass": "STANDARD_IA"}),
        ("key", 50_000, {"ChecksumAlgorithm": "SHA256"}),
        ("encrypted", 3 * MIB, {"ServerSideEncryption": "AES256"}),
        ("customer", 3 * MIB, CUSTOMER_KEY),
    ):
        body = _body(f"{key}{size_bytes}", size_bytes)
        version_id = s3.put_object(Bucket="bucket", Key=key, Body=body, **options)["VersionId"]
        read_options = CUSTOMER_KEY if key == "customer" else {}
        expected.append((key, {"VersionId": version_id, **read_options}, body))
    for key, options in (("parts", {}), ("composite", {"ChecksumAlgorithm": "SHA1"})):
        upload = {"Bucket": "bucket", "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload, **options)["UploadId"]
        bodies, parts = [_body(key, 5 * MIB), b"last"], []
        for number, body in enumerate(bodies, 1):
            part = s3.upload_part(**upload, PartNumber=number, Body=body, **options)
            fields = {name: part[name] for name in ("ETag", "ChecksumSHA1") if name in part}
            parts.append({"PartNumber": number, **fields})
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        s3.copy_object(Bucket="bucket", Key=f"{key}-copy", CopySource=f"bucket/{key}")
        expected += [(each, {}, b"".join(bodies)) for each in (key, f"{key}-copy")]
    return expected


def _encryption(digit, *, is_enabled):
    keys = {"master_key": digit * 64, "customer_keys_without_tls": True}
    return {"encryption": {**keys, "enabled": is_enabled}}


def test_every_kind_of_version_returns_after_a_device_is_lost(tmp_path):
    disks = {name: [tmp_path / f"{name}-{number}" for number in (0, 1)] for name in NAMES}
    settings = {}
    for number, name in enumerate(NAMES):
        devices = [{"path": str(each)} for each in disks[name]]
        storage = {"devices": devices, **_encryption(str(number + 1), is_enabled=bool(number))}
        settings[name] = {"storage": storage}
    regions = Regions(tmp_path, settings)
    with ExitStack() as stack:
        clients = regions.start(stack)
        expected = _fill(clients[0])
        for name, s3 in zip(NAMES, clients, strict=True):
            server = regions.servers[name]
            assert _run(server, "geo", "verify").returncode == 0
            listing = s3.list_object_versions(Bucket="bucket")["Versions"]
            server.stop()
            for path in _blob_files(disks[name][0]):
                path.unlink()
            shutil.rmtree(disks[name][1])
            server.start()

            for key, options, body in expected:
                wait_until(lambda: _get(s3, key, **options) == body, f"{key} returns")  # noqa: B023
            assert s3.list_object_versions(Bucket="bucket")["Versions"] == listing


def test_damage_is_found_by_reads_the_scrubber_and_verify(tmp_path):
    regions = Regions(tmp_path)
    with ExitStack() as stack:
        s3, _ = regions.start(stack)
        local, other = regions.servers.values()
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", Body=_body("key"))
        assert _run(local, "geo", "verify").returncode == 0

        def damage(server, offset=MIB + 500_000):
            newest = max(_blob_files(server.data_dir), key=lambda each: each.stat().st_mtime_ns)
            _damage(newest, offset)

        def await_refetch(count):
            metric = f"rucket_region_refetched_versions_total {count}"
            wait_until(lambda: metric in local.metrics(), "the version is refetched")
            assert _get(s3, "key") == _body("key")

        damage(local)
        assert _get(s3, "key") is None
        await_refetch(1)

        damage(local)
        assert _run(local, "admin", "job", "start", "scrub").returncode == 0
        await_refetch(2)

        damage(local)
        verified = _run(other, "geo", "verify", "--rate-limit", "8MiB", "-f", "json")
        assert [each["damaged"] for each in json.loads(verified.stdout)["data"]] == [0, 1]
        assert verified.returncode == 0
        await_refetch(3)

        damage(local)
        with pytest.raises(ClientError):
            s3.copy_object(
                Bucket="bucket", Key="copy", CopySource="bucket/key", ChecksumAlgorithm="SHA256"
            )
        await_refetch(4)

        damage(local)
        damage(other)
        for server in (local, other):
            verified = _run(server, "geo", "verify")
            assert verified.returncode == 1
            assert "the data is also lost there" in " ".join(verified.stdout.split())
        wait_until(lambda: "has lost object data" in _run(local, "admin", "problems").stdout)


@pytest.mark.parametrize("has_database", [False, True])
def test_a_cluster_refetches_an_object_with_too_few_fragments(tmp_path, has_database):
    names = ("one", "two", "three", "four")
    *ports, remote_port = free_ports(5)
    addresses = [f"127.0.0.1:{port}" for port in ports]
    entries = [f"us-east-1={each}" for each in addresses] + [f"far=127.0.0.1:{remote_port}"]
    geo = {"regions": entries, "secret": SECRET}
    with ExitStack() as stack:
        cluster = Cluster(tmp_path, names=names)
        if has_database:
            postgres = stack.enter_context(Postgres())
            cluster = DatabaseCluster(tmp_path, postgres.settings(postgres.new_user()), names=names)
        for server, address in zip(cluster.servers.values(), addresses, strict=True):
            server.config["geo"] = {**geo, "bind": address}
        config = {"server": {"region": "far", "workers": 1}, "geo": geo}
        remote = RucketProcess(tmp_path / "far", config)
        start_together([*cluster.servers.values(), remote], stack)
        s3 = cluster.client("one")
        wait_until(lambda: s3.create_bucket(Bucket="bucket"), retry_on=(ClientError,))
        s3.put_object(Bucket="bucket", Key="key", Body=_body("key"))
        wait_until(lambda: _run(remote, "geo", "verify").returncode == 0, "the regions are equal")
        assert _get(regional_client(remote, "far"), "key") == _body("key")
        for name in names[:3]:
            for path in _blob_files(cluster.servers[name].data_dir):
                path.unlink()

        verified = _run(remote, "geo", "verify", "--no-data", "-f", "json")

        assert [each["damaged"] for each in json.loads(verified.stdout)["data"]] == [0, 1]
        assert verified.returncode == 4
        assert _run(remote, "geo", "verify", "--data").returncode == 0
        remote.stop()
        assert _get(s3, "key") == _body("key")
