"""The checks that the `production` template must pass on every substrate."""

import json
import os
from contextlib import closing
from pathlib import Path

import boto3
from prometheus_client.parser import text_string_to_metric_families

from rucket_platform.wait import wait_until
from tests.support.clients import code_of

_BUCKET = "documents"


def _client(outputs, region, user):
    found = outputs["regions"][region]
    (key,) = found["users"][user]["access_keys"]
    client = boto3.client(
        "s3",
        endpoint_url=found["endpoints"][0],
        region_name=found["s3_region"],
        aws_access_key_id=key["access_key_id"],
        aws_secret_access_key=key["secret_access_key"],
        verify=outputs.get("authority_file"),
    )
    return closing(client)


def assert_copies_are_encrypted(terminal):
    outputs = json.loads(terminal.type("rucketctl outputs --show-secrets").out)
    with _client(outputs, "eu", "app") as eu, _client(outputs, "us", "app") as us:
        for source, destination in ((eu, us), (us, eu)):
            body, name = os.urandom(2 << 20), {"Bucket": _BUCKET, "Key": os.urandom(8).hex()}
            source.put_object(**name, Body=body)
            patience = {"Delay": 1, "MaxAttempts": 180}
            destination.get_waiter("object_exists").wait(**name, WaiterConfig=patience)
            copy = destination.get_object(**name)
            assert (copy["Body"].read(), copy["ServerSideEncryption"]) == (body, "AES256")
    with _client(outputs, "vault", "rucket-backup-eu") as vault:
        assert code_of(lambda: vault.list_objects_v2(Bucket="rucket-backup-us")) == "AccessDenied"


def assert_backups_restore(terminal):
    terminal.type("rucketctl secrets --output ../production-secrets.json")
    terminal.type("rucketctl backup")
    report = terminal.type("rucketctl rehearse ../production-secrets.json").out
    print(report)
    assert "eu: passed" in report
    assert "us: passed" in report


def assert_all_protections_pass(terminal):
    print(terminal.type("rucketctl verify --stack production", timeout_s=3600).out)
    (report,) = Path(terminal.environment["PWD"], "dist/verify").glob("*.json")
    checks = json.loads(report.read_text())["checks"]
    for area in ("Protections", "Declared settings"):
        statuses = {check["status"] for check in checks if check["area"] == area}
        assert statuses - {"not applicable"} == {"passed"}


def assert_canary_is_healthy(read_metrics):
    def samples(name):
        families = text_string_to_metric_families(read_metrics())
        return [one for family in families for one in family.samples if one.name == name]

    def measured_directions():
        return {
            (one.labels["region"], one.labels["destination"])
            for one in samples("rucket_canary_replication_checks_total")
            if one.value and one.labels["result"] not in ("failed", "not_checked")
        }

    wait_until(lambda: len(measured_directions()) == 2, timeout_s=300, description="the canary")
    assert {one.value for one in samples("rucket_canary_damaged_objects")} == {0}
