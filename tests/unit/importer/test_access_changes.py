"""An import grants no additional access, and reports the access that is lost."""

import json
import re

import pytest

from rucket.importer.losses import export_warnings
from tests.unit.importer.exports import SECRET, iam_files, policy, statement

_KEY = {"parent": "admin", "secretKey": SECRET, "status": "on"}


def _publishes_uploads(server, bucket):
    upload = server.setting.root.request("PUT", f"/{bucket}/a", b"a", {"x-amz-acl": "public-read"})
    assert server.runner.run(upload).status == 200
    return server.may(None, "GET", f"/{bucket}/a")


@pytest.mark.parametrize("keeps_acls", [False, True])
@pytest.mark.parametrize("bucket", ["new", "data"])
def test_new_and_empty_buckets_ignore_acls(server, bucket, keeps_acls):
    server.run_import({f"{bucket}/quota.json": {}}, keeps_acls=keeps_acls)
    assert _publishes_uploads(server, bucket) == keeps_acls


@pytest.mark.parametrize("opts_out", [False, True])
@pytest.mark.parametrize("use", ["GET /data", "PUT /data/a", "POST /data/a?uploads"])
def test_only_buckets_without_data_get_minios_rules_for_keys_and_uploads(server, use, opts_out):
    request = server.setting.root.request
    assert server.runner.run(request(*use.split())).status == 200
    server.run_import({"data/quota.json": {}, "new/quota.json": {}}, uses_server_defaults=opts_out)
    for bucket, is_empty in (("new", True), ("data", use == "GET /data")):
        found = server.runner.run(request("GET", f"/_admin/v1/buckets/{bucket}/compatibility"))
        assert set(json.loads(found.body).values()) == {is_empty and not opts_out}


def test_a_used_bucket_is_converted_only_on_request(server):
    files = {"data/quota.json": {}}
    assert _publishes_uploads(server, "data")
    assert "ignore-acls data" in server.run_import(files)["bucket data"].notes[0]
    assert server.may(None, "GET", "/data/a")
    server.run_import(files, changes_used_buckets=True)
    assert not server.may(None, "GET", "/data/a")


@pytest.mark.parametrize("fields", [{}, {"expiration": None}, {"expiration": ""}])
def test_a_key_with_an_unknown_expiry_needs_consent(server, fields):
    def run(**options):
        files = iam_files(svcaccts={"backup": _KEY | fields})
        return server.run_import(files, root_user="admin", **options)["service account backup"]

    assert run(is_dry_run=True).status == run().status == "failed"
    assert not server.may("backup", "GET", "/data")
    assert run(allows_unknown_expiry=True).status == "created"
    assert server.may("backup", "GET", "/data")
    assert "never expires" in run().notes[0]

    change = json.dumps({"expiration": "2999-01-01T00:00:00Z"}).encode()
    assert server.request("root", "PATCH", "/_admin/v1/service-keys/backup", change).status == 200
    assert (run().status, run().notes) == ("unchanged", [])


def test_an_export_without_any_bucket_policy_causes_a_warning():
    private = {"private": {"quota.json": b"{}"}}
    assert "2024-08-26" in export_warnings(None, private)[0]
    assert not export_warnings(None, private | {"site": {"policy.json": b"{}"}})


@pytest.mark.parametrize(
    ("group_resource", "missing"),
    [
        ("other/*", ["ListAllMyBuckets", "PutObjectTagging", "GetObjectTagging"]),
        ("data/*", ["ListAllMyBuckets"]),
        ("*", []),
    ],
)
def test_the_report_names_the_actions_that_a_user_now_needs(server, group_resource, missing):
    own = [statement("Allow", each, "data/*") for each in ("GetObject", "PutObject", "ListBucket")]
    files = iam_files(
        policies={"own": policy(*own), "team": policy(statement("Allow", "*", group_resource))},
        users={"ann": {"secretKey": SECRET, "status": "enabled"}},
        groups={"team": {"status": "enabled", "members": ["ann"]}},
        user_mappings={"ann": {"policy": "own"}},
        group_mappings={"team": {"policy": "team"}},
    )
    notes = server.run_import(files)["user ann"].notes
    assert re.findall(r"s3:(\w+)", " ".join(notes)) == missing
    assert server.may("ann", "GET", "/") == ("ListAllMyBuckets" not in missing)


def test_a_public_policy_lifts_only_the_block_that_it_needs(server):
    options = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
    body = "".join(f"<{name}>true</{name}>" for name in options)
    block = f"<PublicAccessBlockConfiguration>{body}</PublicAccessBlockConfiguration>".encode()
    request = server.setting.root.request
    assert server.runner.run(request("PUT", "/data?publicAccessBlock", block)).status == 200
    public = statement("Allow", "PutObject", "data/*", Principal={"AWS": ["*"]})

    server.run_import({"data/policy.json": policy(public)})

    assert server.may(None, "PUT", "/data/a")
    found = server.runner.run(request("GET", "/data?publicAccessBlock")).body.decode()
    assert tuple(re.findall(r"<(\w+)>true", found)) == options[:2]
