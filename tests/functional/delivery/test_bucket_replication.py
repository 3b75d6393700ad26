"""Replication of buckets between two real servers, each of which is a target of the other."""

from contextlib import suppress
from datetime import UTC, datetime

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.functional.replication_rules import (
    create_versioned,
    replicate,
    replication_rule,
    target_settings,
)
from tests.support.clients import s3_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ALICE, ROOT, RucketProcess
from tests.support.target import Target

PART = b"0123456789abcdef" * (5 * 2**16)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """The first server encrypts every object, and the second only on request."""
    directory = tmp_path_factory.mktemp("replication")
    keys = {"enabled": True, "master_key": "5e" * 32, "customer_keys_without_tls": True}
    encryption = {"storage": {"encryption": keys}}
    left = RucketProcess(directory / "left", encryption)
    right = RucketProcess(
        directory / "right", {"storage": {"encryption": {"master_key": "6f" * 32}}}
    )
    left.config["replication"] = {"targets": [target_settings("right", right)], "timeout_s": 5}
    right.config["replication"] = {"targets": [target_settings("left", left, users=["alice"])]}
    with left, right:
        yield left, right


def _client(server, credentials=ROOT):
    return s3_client(Target(server.endpoint, server.region, ROOT, ALICE), credentials)


def _wait(look, wanted):
    """Returns once `look` finds what is wanted."""
    wait_until(
        lambda: look() == wanted,
        lambda: f"{look()!r} becomes {wanted!r}",
        retry_on=(ClientError, BotoCoreError),
    )


def _checksums(answer):
    return {name: value for name, value in answer.items() if name.startswith("Checksum")}


def _status(client, bucket, key):
    return client.head_object(Bucket=bucket, Key=key).get("ReplicationStatus")


def _versions(client, bucket, key):
    """Entity tags, newest first; None for delete markers."""
    page = client.list_object_versions(Bucket=bucket, Prefix=key)
    entries = [*page.get("Versions", []), *page.get("DeleteMarkers", [])]
    entries.sort(key=lambda entry: not entry["IsLatest"])
    return [entry.get("ETag") for entry in entries]


def test_a_configuration_is_returned_as_it_was_put(servers):
    """And is gone once it is deleted; until then versions stay."""
    client = _client(servers[0])
    create_versioned(client, "configured", "configured-there")
    wanted = replicate(
        client,
        "configured",
        replication_rule("arn:aws:s3:::configured-there"),
        replication_rule(
            "arn:aws:s3:right::any",
            2,
            Filter={"And": {"Prefix": "a/", "Tags": [{"Key": "k", "Value": "v"}]}},
            DeleteMarkerReplication={"Status": "Disabled"},
            ExistingObjectReplication={"Status": "Enabled"},
        ),
    )

    found = client.get_bucket_replication(Bucket="configured")["ReplicationConfiguration"]
    assert found == wanted
    with pytest.raises(ClientError, match="InvalidBucketState"):
        client.put_bucket_versioning(
            Bucket="configured", VersioningConfiguration={"Status": "Suspended"}
        )

    client.delete_bucket_replication(Bucket="configured")
    with pytest.raises(ClientError, match="ReplicationConfigurationNotFoundError"):
        client.get_bucket_replication(Bucket="configured")


def test_objects_arrive_as_they_are(servers):
    """On this server and on another one: bytes, entity tags, parts, metadata, tags and markers."""
    left, right = map(_client, servers)
    create_versioned(left, "source", "copies")
    create_versioned(right, "source")
    replicate(
        left,
        "source",
        replication_rule("arn:aws:s3:::copies"),
        replication_rule("arn:aws:s3:right::source", 2),
    )
    left.put_object(
        Bucket="source",
        Key="a key+with/ü",
        Body=b"small",
        Metadata={"name": "=?UTF-8?Q?caf=C3=A9?="},
        ContentType="text/plain",
        ContentDisposition="inline",
        Tagging="a=1&b=%C3%BC",
        StorageClass="STANDARD_IA",
    )
    left.put_object(Bucket="source", Key="large", Body=PART + PART)
    left.put_object(Bucket="source", Key="empty", Body=b"")
    upload = left.create_multipart_upload(Bucket="source", Key="parts")["UploadId"]
    parts = [
        {
            "PartNumber": number,
            "ETag": left.upload_part(
                Bucket="source", Key="parts", UploadId=upload, PartNumber=number, Body=body
            )["ETag"],
        }
        for number, body in ((1, PART), (4, b"the end"))
    ]
    left.complete_multipart_upload(
        Bucket="source", Key="parts", UploadId=upload, MultipartUpload={"Parts": parts}
    )

    for key in ("a key+with/ü", "large", "empty", "parts"):
        _wait(lambda key=key: _status(left, "source", key), "COMPLETED")
        original = left.get_object(Bucket="source", Key=key, ChecksumMode="ENABLED")
        body = original["Body"].read()
        for client, bucket in ((left, "copies"), (right, "source")):
            replica = client.get_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED")
            assert replica["Body"].read() == body
            assert replica["ReplicationStatus"] == "REPLICA"
            for name in ("ETag", "ContentType", "Metadata"):
                assert replica[name] == original[name]
            assert _checksums(replica) == _checksums(original) != {}
            for name in ("TagCount", "StorageClass", "ContentDisposition"):
                assert replica.get(name) == original.get(name)

    left.put_object_tagging(
        Bucket="source", Key="large", Tagging={"TagSet": [{"Key": "new", "Value": "tag"}]}
    )
    left.delete_object(Bucket="source", Key="empty")
    for client, bucket in ((left, "copies"), (right, "source")):
        _wait(
            lambda client=client, bucket=bucket: client.get_object_tagging(
                Bucket=bucket, Key="large"
            )["TagSet"],
            [{"Key": "new", "Value": "tag"}],
        )
        _wait(lambda client=client, bucket=bucket: _versions(client, bucket, "empty")[0], None)


def test_locks_acls_and_classes_arrive(servers):
    """ACLs on the same server alone: they name its users."""
    left, right = map(_client, servers)
    for client, bucket in ((left, "locked"), (left, "locked-here"), (right, "locked-there")):
        client.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    rules = [
        replication_rule(arn, priority, Destination={"Bucket": arn, "StorageClass": "ONEZONE_IA"})
        for priority, arn in enumerate(
            ("arn:aws:s3:::locked-here", "arn:aws:s3:right::locked-there")
        )
    ]
    replicate(left, "locked", *rules)
    left.put_object(
        Bucket="locked",
        Key="key",
        Body=b"data",
        ACL="public-read",
        ObjectLockMode="GOVERNANCE",
        ObjectLockRetainUntilDate=datetime(2100, 1, 1, tzinfo=UTC),
        ObjectLockLegalHoldStatus="ON",
    )
    _wait(lambda: _status(left, "locked", "key"), "COMPLETED")
    original = left.head_object(Bucket="locked", Key="key")
    for client, bucket in ((left, "locked-here"), (right, "locked-there")):
        replica = client.head_object(Bucket=bucket, Key="key")
        assert replica["StorageClass"] == "ONEZONE_IA"
        for name in ("Mode", "RetainUntilDate", "LegalHoldStatus"):
            assert replica[f"ObjectLock{name}"] == original[f"ObjectLock{name}"]

    def grants(client, bucket):
        return len(client.get_object_acl(Bucket=bucket, Key="key")["Grants"])

    def locks(client, bucket):
        head = client.head_object(Bucket=bucket, Key="key")
        return [head.get(f"ObjectLock{name}") for name in ("RetainUntilDate", "LegalHoldStatus")]

    for year, status in ((2101, "OFF"), (2099, "ON")):
        until = datetime(year, 1, 1, tzinfo=UTC)
        left.put_object_retention(
            Bucket="locked",
            Key="key",
            Retention={"Mode": "GOVERNANCE", "RetainUntilDate": until},
            BypassGovernanceRetention=True,
        )
        left.put_object_legal_hold(Bucket="locked", Key="key", LegalHold={"Status": status})
        changed = locks(left, "locked")
        assert changed[0] == until
        _wait(lambda changed=changed: locks(left, "locked-here") == changed, wanted=True)
        _wait(lambda changed=changed: locks(right, "locked-there") == changed, wanted=True)

    assert (grants(left, "locked-here"), grants(right, "locked-there")) == (2, 1)
    left.put_object_acl(Bucket="locked", Key="key", ACL="private")
    _wait(lambda: grants(left, "locked-here"), 1)


def test_the_replica_of_an_encrypted_object_is_encrypted(servers):
    left, right = map(_client, servers)
    create_versioned(left, "encrypted")
    create_versioned(right, "encrypted")
    replicate(left, "encrypted", replication_rule("arn:aws:s3:right::encrypted"))

    left.put_object(Bucket="encrypted", Key="key", Body=b"secret")

    _wait(lambda: _status(left, "encrypted", "key"), "COMPLETED")
    assert right.head_object(Bucket="encrypted", Key="key")["ServerSideEncryption"] == "AES256"


def test_what_only_the_client_can_read_stays_on_the_server(servers):
    """There, the same key opens the replica."""
    left, right = map(_client, servers)
    create_versioned(left, "sealed", "sealed-here")
    create_versioned(right, "sealed-there")
    replicate(
        left,
        "sealed",
        replication_rule("arn:aws:s3:::sealed-here"),
        replication_rule("arn:aws:s3:right::sealed-there", 2, Filter={"Prefix": "far"}),
    )
    key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    for name in ("near", "far"):
        left.put_object(Bucket="sealed", Key=name, Body=b"secret", **key)

    def status(name):
        return left.head_object(Bucket="sealed", Key=name, **key)["ReplicationStatus"]

    _wait(lambda: status("near"), "COMPLETED")
    _wait(lambda: status("far"), "FAILED")
    _wait(lambda: left.list_objects_v2(Bucket="sealed-here")["KeyCount"], 2)
    for name in ("near", "far"):
        replica = left.get_object(Bucket="sealed-here", Key=name, **key)
        assert replica["Body"].read() == b"secret"
    assert right.list_objects_v2(Bucket="sealed-there")["KeyCount"] == 0


def test_a_target_that_hangs_is_asked_again(servers):
    """Others don't wait for it, and it has each version once, though it may hear of it twice."""
    left, right = map(_client, servers)
    create_versioned(left, "patient", "patient-here")
    create_versioned(right, "hanging")
    replicate(
        left,
        "patient",
        replication_rule("arn:aws:s3:::patient-here"),
        replication_rule("arn:aws:s3:right::hanging", 2),
    )
    processes = servers[1].processes()
    for process in processes:
        process.suspend()
    try:
        for number in range(20):
            left.put_object(Bucket="patient", Key=f"{number}", Body=b"data")
        _wait(lambda: _status(left, "patient-here", "19"), "REPLICA")
        _wait(lambda: "bucket-replication right: " in servers[0].log_path.read_text(), wanted=True)
        assert _status(left, "patient", "19") == "PENDING"
    finally:
        for process in processes:
            process.resume()

    for number in range(20):
        _wait(lambda number=number: _status(left, "patient", f"{number}"), "COMPLETED")
        assert right.get_object(Bucket="hanging", Key=f"{number}")["Body"].read() == b"data"
    assert len(right.list_object_versions(Bucket="hanging")["Versions"]) == 20


def test_two_servers_replicate_to_each_other(servers):
    """Each has all objects once, and goes on having them once."""
    left, right = map(_client, servers)
    create_versioned(left, "both")
    create_versioned(right, "both")
    replicate(left, "both", replication_rule("arn:aws:s3:right::both"))
    replicate(right, "both", replication_rule("arn:aws:s3:left::both"))
    left.put_object(Bucket="both", Key="from-left", Body=b"left")
    right.put_object(Bucket="both", Key="from-right", Body=b"right")
    _wait(lambda: _status(left, "both", "from-right"), "REPLICA")
    _wait(lambda: _status(right, "both", "from-left"), "REPLICA")
    left.delete_object(Bucket="both", Key="from-right")
    _wait(lambda: _versions(right, "both", "from-right")[0], None)

    # What would go round and round would have come back before this one is there.
    left.put_object(Bucket="both", Key="last", Body=b"")
    _wait(lambda: _status(left, "both", "last"), "COMPLETED")
    right.put_object(Bucket="both", Key="last-too", Body=b"")
    _wait(lambda: _status(right, "both", "last-too"), "COMPLETED")
    for client in (left, right):
        assert len(_versions(client, "both", "from-left")) == 1
        assert len(_versions(client, "both", "from-right")) == 2


def test_servers_that_are_killed_go_on_where_they_were(servers):
    """Nothing is missing or there twice afterwards, and another target didn't wait."""
    left_server, right_server = servers
    left, right = _client(left_server), _client(right_server)
    create_versioned(left, "killed", "killed-here")
    create_versioned(right, "killed")
    replicate(
        left,
        "killed",
        replication_rule("arn:aws:s3:::killed-here"),
        replication_rule("arn:aws:s3:right::killed", 2),
    )
    names = [f"{number:03}" for number in range(150)]
    for name in names[:50]:
        left.put_object(Bucket="killed", Key=name, Body=name.encode())
    right_server.kill()
    for name in names[50:100]:
        left.put_object(Bucket="killed", Key=name, Body=name.encode())
    _wait(lambda: _status(left, "killed-here", names[99]), "REPLICA")
    assert _status(left, "killed", names[99]) == "PENDING"

    left_server.kill()
    left_server.start()
    right_server.start()
    for name in names[100:]:
        left.put_object(Bucket="killed", Key=name, Body=name.encode())

    for name in names:
        _wait(lambda name=name: _status(left, "killed", name), "COMPLETED")
        assert right.get_object(Bucket="killed", Key=name)["Body"].read() == name.encode()
    for client, bucket in ((left, "killed-here"), (right, "killed")):
        assert len(client.list_object_versions(Bucket=bucket)["Versions"]) == len(names)


def _admin(server, *arguments):
    """What ``rucket admin replication`` prints."""
    ran = run_rucket("admin", "replication", *arguments, "-c", str(server.config_path))
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def test_what_a_target_refuses_is_offered_again_when_asked(servers):
    """Others go on meanwhile."""
    left, right = map(_client, servers)
    create_versioned(left, "refused")
    create_versioned(right, "taken")
    replicate(
        left,
        "refused",
        replication_rule("arn:aws:s3:right::taken", 1),
        replication_rule("arn:aws:s3:right::missing", 2, Filter={"Prefix": "m"}),
    )
    left.put_object(Bucket="refused", Key="missing", Body=b"data")
    left.put_object(Bucket="refused", Key="other", Body=b"data")
    _wait(lambda: _status(left, "refused", "missing"), "FAILED")
    _wait(lambda: _status(left, "refused", "other"), "COMPLETED")
    _wait(lambda: _status(right, "taken", "missing"), "REPLICA")
    failed = 'rucket_bucket_replication_failed_total{target="right"} 1.0'
    _wait(lambda: failed in servers[0].metrics(), wanted=True)
    assert "NoSuchBucket" in _admin(servers[0], "status", "refused")

    create_versioned(right, "missing")
    assert _admin(servers[0], "retry", "refused") == "retry requested for: right\n"

    _wait(lambda: _status(left, "refused", "missing"), "COMPLETED")
    assert right.get_object(Bucket="missing", Key="missing")["Body"].read() == b"data"
    assert len(_versions(right, "taken", "missing")) == 1


def test_a_target_is_for_those_whom_the_settings_name(servers):
    """Or everybody could write there in the name of who configured it."""
    for server, target, may in ((servers[0], "right", False), (servers[1], "left", True)):
        alice = _client(server, ALICE)
        create_versioned(alice, "alices")
        rule = replication_rule(f"arn:aws:s3:{target}::any")
        if may:
            replicate(alice, "alices", rule)
            continue
        with pytest.raises(ClientError, match="AccessDenied"):
            replicate(alice, "alices", rule)


def test_a_replica_needs_the_permission_to_be_one(servers):
    """In a bucket that lets somebody else write."""
    root, alice = _client(servers[0]), _client(servers[0], ALICE)
    root.create_bucket(Bucket="guarded", ACL="public-read-write")

    def mark(params, **_):
        params["headers"]["x-amz-replication-status"] = "REPLICA"

    alice.put_object(Bucket="guarded", Key="key", Body=b"")
    alice.meta.events.register("before-call.s3.PutObject", mark)
    with pytest.raises(ClientError, match="AccessDenied"):
        alice.put_object(Bucket="guarded", Key="key", Body=b"")


_V1 = {"Filter": None, "Priority": None, "DeleteMarkerReplication": None, "Prefix": ""}
_TAG = {"Tag": {"Key": "k", "Value": "v"}}


@pytest.mark.parametrize(
    ("rules", "code"),
    [
        ([{}, {}], "InvalidArgument"),
        ([{}, {"ID": "other"}], "InvalidRequest"),
        ([{"Priority": None}], "InvalidRequest"),
        ([{"DeleteMarkerReplication": None}], "InvalidRequest"),
        ([{"Filter": _TAG}], "InvalidRequest"),
        ([{"Filter": {"Prefix": "a", **_TAG}}], "MalformedXML"),
        ([{"Filter": None}], "MalformedXML"),
        ([{**_V1, "Priority": 1}], "InvalidRequest"),
        ([{**_V1, "Prefix": "a"}, {**_V1, "ID": "b", "Prefix": "ab"}], "InvalidRequest"),
        ([{"Destination": {"Bucket": "judged-there"}}], "InvalidArgument"),
        ([{"Destination": {"Bucket": "arn:aws:s3:nowhere::any"}}], "InvalidArgument"),
        ([{"Destination": {"Bucket": "arn:aws:s3:::judged"}}], "InvalidRequest"),
        ([{"Destination": {"Bucket": "arn:aws:s3:::no-such-bucket"}}], "InvalidRequest"),
        ([{"Destination": {"Bucket": "arn:aws:s3:::judged-plain"}}], "InvalidRequest"),
        (
            [{"Destination": {"Bucket": "arn:aws:s3:::judged-there", "StorageClass": "GLACIER"}}],
            "MalformedXML",
        ),
        (
            [{"SourceSelectionCriteria": {"SseKmsEncryptedObjects": {"Status": "Enabled"}}}],
            "NotImplemented",
        ),
        (
            [
                {
                    "Destination": {
                        "Bucket": "arn:aws:s3:::judged-there",
                        "ReplicationTime": {"Status": "Enabled", "Time": {"Minutes": 15}},
                        "Metrics": {"Status": "Enabled", "EventThreshold": {"Minutes": 15}},
                    }
                }
            ],
            "NotImplemented",
        ),
        ([{}], None),
        ([_V1], None),
        ([{"ID": f"{number}", "Priority": number} for number in range(1001)], "MalformedXML"),
    ],
)
def test_rules_are_judged_as_s3_does(servers, rules, code):
    """What can't be done is refused, never ignored."""
    client = _client(servers[0])
    with suppress(ClientError):
        create_versioned(client, "judged", "judged-there")
        client.create_bucket(Bucket="judged-plain")
    wanted = [{**replication_rule("arn:aws:s3:::judged-there"), **rule} for rule in rules]
    sent = [{name: value for name, value in rule.items() if value is not None} for rule in wanted]
    if code is None:
        replicate(client, "judged", *sent)
        return
    with pytest.raises(ClientError) as refused:
        replicate(client, "judged", *sent)
    assert refused.value.response["Error"]["Code"] == code


def test_a_bucket_without_versions_isn_t_replicated(servers):
    """As S3 has it."""
    client = _client(servers[0])
    client.create_bucket(Bucket="plain")

    with pytest.raises(ClientError, match="Versioning must be 'Enabled'"):
        replicate(client, "plain", replication_rule("arn:aws:s3:right::any"))


def test_the_status_reports_that_an_idle_target_has_caught_up(servers):
    client = _client(servers[0])
    create_versioned(client, "idle", "idle-there")
    replicate(client, "idle", replication_rule("arn:aws:s3:::idle-there"))
    client.put_object(Bucket="idle", Key="key", Body=b"data")
    _wait(lambda: _status(client, "idle", "key"), "COMPLETED")

    def status():
        options = ("-c", str(servers[0].config_path))
        header, row = run_rucket(
            "admin", "replication", "status", "idle", *options
        ).stdout.splitlines()
        return row[header.index("CAUGHT UP") :].split()[0]

    _wait(status, "yes")
