"""Every scenario notices damage to objects that the workload never touches."""

from contextlib import closing

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError

from chaos.clients.bodies import body_of, write_id_of
from chaos.verdicts import old_objects
from chaos.verdicts.old_objects import OldObjects
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.listings import keys_of
from rucket_platform.clients.s3 import retrying_client
from tests.support.polling import wait_until
from tests.support.tampering import swap_blocks


@pytest.fixture
def client(rucket_bucket, monkeypatch):
    monkeypatch.setattr(old_objects, "_SPARE_COUNT", 6)
    monkeypatch.setattr(old_objects, "_FIRST_PAUSE_S", 0)
    one = rucket_bucket
    connection = Connection(one.endpoint, one.region, one.access_key_id, one.secret_access_key)
    with closing(retrying_client(connection)) as client:
        yield client


@pytest.fixture
def objects(rucket_bucket):
    return OldObjects(rucket_bucket.name, 1, is_versioned=False)


def test_a_healthy_store_passes_although_responses_are_lost(client, objects):
    operations = []

    def lose_every_third(model, **_):
        operations.append(model.name)
        if len(operations) % 3 == 0 and len(operations) < 20:
            raise ConnectionClosedError(endpoint_url="")

    objects.write_before(client)
    client.meta.events.register("after-call.s3", lose_every_third)
    with objects.writing([client]):
        wait_until(lambda: len(operations) > 45, timeout_s=60, description="the requests")
    objects.complete_uploads(client, 0)

    assert objects.check([client]).problems == ()
    assert {"CopyObject", "UploadPart", "DeleteObject", "GetObject"} <= set(operations)


def test_a_crash_that_loses_an_object_and_an_upload_fails(client, objects, rucket_bucket):
    bucket = rucket_bucket.name
    objects.write_before(client)
    copy = next(keys_of(client, Bucket=bucket, Prefix="old/copied/"))
    client.delete_object(Bucket=bucket, Key=copy)
    (upload,) = client.list_multipart_uploads(Bucket=bucket)["Uploads"]
    client.abort_multipart_upload(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"])

    objects.complete_uploads(client, 60)

    problems = "\n".join(objects.check([client]).problems)
    assert f"{copy}: missing object" in problems
    assert "uploads across the faults never succeeded" in problems


def test_unsupported_requests_are_left_out_and_named(client, objects):
    def refuse(model, **_):
        if model.name in {"CopyObject", "CreateMultipartUpload", "DeleteObjects"}:
            raise ClientError({"Error": {"Code": "NotImplemented"}}, model.name)

    client.meta.events.register("before-call.s3", refuse)
    objects.write_before(client)

    verdict = objects.check([client])

    assert verdict.passed
    assert "batch deletions, copies, multipart uploads" in verdict.observed


@pytest.mark.parametrize("block_bytes", [32, 4096, 65536, 262144])
def test_swapped_blocks_of_a_workload_body_are_detected(block_bytes):
    assert write_id_of(swap_blocks(body_of("client-1/1", 1_500_000), block_bytes)) is None
