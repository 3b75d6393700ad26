"""Backups into MinIO's buckets with versioning and Object Lock."""

import os

import boto3

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.server import RucketProcess


def test_minio_extends_the_retention_of_reused_files(tmp_path, minio):
    far = boto3.client(
        "s3",
        "us-east-1",
        endpoint_url=minio.endpoint,
        aws_access_key_id=minio.access_key,
        aws_secret_access_key=minio.secret_key,
    )
    far.create_bucket(Bucket="locked-backups", ObjectLockEnabledForBucket=True)
    far.create_bucket(Bucket="versioned-backups")
    enabled = {"Status": "Enabled"}
    far.put_bucket_versioning(Bucket="versioned-backups", VersioningConfiguration=enabled)
    access = {"url": minio.endpoint, "access_key": minio.access_key, "secret_key": minio.secret_key}

    def back_up(bucket):
        ran = run_rucket("backup", f"s3://{bucket}", "--keep", "1", "-c", str(server.config_path))
        assert (ran.returncode, "Object Lock" in ran.stdout) == (0, False), ran.stdout + ran.stderr

    def dates(folder):
        name = {"Bucket": "locked-backups"}
        listed = far.list_objects_v2(**name, Prefix=folder)["Contents"]
        found = (far.get_object_retention(**name, Key=each["Key"]) for each in listed)
        return [each["Retention"]["RetainUntilDate"] for each in found]

    with RucketProcess(tmp_path, {"server": {"workers": 1}, "backup": access}) as server:
        client_of(server).create_bucket(Bucket="data")
        client_of(server).put_object(Bucket="data", Key="key", Body=os.urandom(300_000))
        back_up("versioned-backups")
        back_up("locked-backups")
        for mode, days in (("COMPLIANCE", 1), ("GOVERNANCE", 5), ("GOVERNANCE", 2)):
            rule = {"DefaultRetention": {"Mode": mode, "Days": days}}
            far.put_object_lock_configuration(
                Bucket="locked-backups",
                ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule},
            )
            back_up("locked-backups")

            assert min(*dates("blobs/"), *dates("rows/")) >= max(dates("backups/"))
