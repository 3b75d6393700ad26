"""Imported versions survive a crash, and reach another region and a remote replication target."""

import json
import random
from contextlib import ExitStack

import pytest

from tests.functional.replication_rules import (
    create_versioned,
    replicate,
    replication_rule,
    target_settings,
)
from tests.support.clients import regional_client
from tests.support.object_import import changes_body, control_body, multipart, version
from tests.support.polling import wait_until
from tests.support.raw_http import RawClient
from tests.support.regions import NAMES, Regions, rucket_output, version_ids
from tests.support.server import ROOT, RucketProcess


def _post(server, query, body):
    with RawClient(server.endpoint, server.region, ROOT) as client:
        response = client.request("POST", f"/data?{query}", body=body)
    assert response.status == 200, response.body
    return json.loads(response.body)


@pytest.mark.slow
def test_imported_versions_are_encrypted_durable_and_replicated(tmp_path):
    target = RucketProcess(tmp_path / "target")
    target.config["storage"]["encryption"] = {"master_key": "6f" * 32}
    settings = {
        "storage": {"encryption": {"master_key": "5e" * 32}},
        "replication": {"targets": [target_settings("far", target)]},
    }
    regions = Regions(tmp_path, dict.fromkeys(NAMES, settings))
    home, large = regions.servers[NAMES[0]], random.Random(1).randbytes(6 << 20)
    changes = [multipart("a", "x" * 255, [large, b"end"]), version("b", "a/b+c", etag="z" * 32)]
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        far = regional_client(stack.enter_context(target), target.region)
        create_versioned(far, "data")
        create_versioned(eu, "data")
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        eu.put_bucket_encryption(Bucket="data", ServerSideEncryptionConfiguration={"Rules": [rule]})
        replicate(eu, "data", replication_rule("arn:aws:s3:far::data"))
        pass_id = _post(home, "x-rucket-import", control_body("begin"))["pass_id"]
        for change in changes:
            results = _post(home, f"x-rucket-import-changes&pass={pass_id}", changes_body(change))
            assert results[0]["status"] == "changed"
        home.kill()
        home.start()
        _post(home, "x-rucket-import", control_body("finish", pass_id))

        regions.await_same("data")
        wait_until(lambda: len(version_ids(far, "data")) == len(changes))
        for put, data in changes:
            found = us.get_object(Bucket="data", Key=put.key, VersionId=put.version_id)
            assert (found["Body"].read(), found["ServerSideEncryption"]) == (data, "AES256")
            replica = far.get_object(Bucket="data", Key=put.key)
            assert (replica["Body"].read(), replica["ServerSideEncryption"]) == (data, "AES256")
    for server in regions.servers.values():
        rucket_output("verify", "-c", str(server.config_path))
