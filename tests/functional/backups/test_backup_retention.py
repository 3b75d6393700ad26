"""The Object Lock retention of the files that a backup reuses."""

import json
import os

import pytest

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.server import ROOT, RucketProcess

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def vault(tmp_path_factory):
    with RucketProcess(tmp_path_factory.mktemp("vault"), {"server": {"workers": 1}}) as server:
        yield server


@pytest.fixture(scope="module")
def back_up(tmp_path_factory, vault):
    access = {"url": vault.endpoint, "access_key": ROOT.access_key, "secret_key": ROOT.secret_key}
    config = {"server": {"workers": 1}, "backup": access}
    with RucketProcess(tmp_path_factory.mktemp("live"), config) as server:
        s3 = client_of(server)
        s3.create_bucket(Bucket="data")
        s3.put_object(Bucket="data", Key="pieces", Body=os.urandom(5 << 20))

        def run(bucket, **environment):
            options = ("--keep", "1", "-c", str(server.config_path))
            return run_rucket("backup", f"s3://{bucket}", *options, environment=environment)

        yield run


def _set_default(s3, bucket, mode, days):
    rule = {"DefaultRetention": {"Mode": mode, "Days": days}}
    s3.put_object_lock_configuration(
        Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule}
    )


def _dates(s3, bucket, folder):
    keys = [each["Key"] for each in s3.list_objects_v2(Bucket=bucket, Prefix=folder)["Contents"]]
    return [s3.head_object(Bucket=bucket, Key=key)["ObjectLockRetainUntilDate"] for key in keys]


def test_every_file_is_locked_for_as_long_as_the_newest_backup(vault, back_up):
    s3 = client_of(vault)
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    defaults = [("COMPLIANCE", 1), ("COMPLIANCE", 5), ("GOVERNANCE", 9), ("GOVERNANCE", 2)]
    for mode, days in defaults:
        _set_default(s3, "locked", mode, days)

        ran = back_up("locked")

        assert (ran.returncode, "Object Lock" in ran.stdout) == (0, False), ran.stdout + ran.stderr
        (until,), pieces = _dates(s3, "locked", "backups/"), _dates(s3, "locked", "blobs/")
        assert len(pieces) > 1
        assert min(*pieces, *_dates(s3, "locked", "rows/")) >= until


@pytest.mark.parametrize(("action", "code"), [("GetObjectRetention", 0), ("PutObjectRetention", 1)])
def test_a_missing_permission_is_reported_and_the_backup_is_kept(vault, back_up, action, code):
    s3, bucket = client_of(vault), action.lower()
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    _set_default(s3, bucket, "COMPLIANCE", 1)
    assert back_up(bucket).returncode == 0
    _set_default(s3, bucket, "COMPLIANCE", 2)
    deny = {"Effect": "Deny", "Principal": "*", "Action": f"s3:{action}"}
    deny["Resource"] = f"arn:aws:s3:::{bucket}/*"
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [deny]}))

    ran = back_up(bucket)

    assert ran.returncode == code
    assert "now contains backup" in ran.stdout
    assert f"s3:{action}" in ran.stdout
    ran = back_up(bucket, RUCKET__BACKUP__EXTEND_RETENTION="false")
    assert (ran.returncode, "Object Lock" in ran.stdout) == (0, False)


@pytest.mark.parametrize("has_object_lock", [False, True])
def test_a_versioned_bucket_without_a_default_retention_is_fine(vault, back_up, has_object_lock):
    s3, bucket = client_of(vault), f"versioned-{int(has_object_lock)}"
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=has_object_lock)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})

    ran = back_up(bucket)

    assert (ran.returncode, "Object Lock" in ran.stdout) == (0, False), ran.stdout + ran.stderr
