"""The checks of protections against a real server, in front of which the tests plant faults."""

import json
import math
import subprocess
import sys
import threading
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.s3 import Buckets
from rucket_platform.s3model import execution, guards, scripts, ways
from rucket_platform.s3model.campaign import Campaign
from rucket_platform.s3model.client import Client
from rucket_platform.s3model.means import Means
from rucket_platform.s3model.model.exchange import Call, Response
from rucket_platform.s3model.model.state import Bucket
from rucket_platform.s3model.protections import protected
from rucket_platform.s3model.random_programs import random_protected_program
from rucket_platform.s3model.steps import Needs, elsewhere, from_elsewhere, step
from rucket_platform.targets.cleanup import StillLocked, unprotect
from rucket_platform.verify.results import Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.s3_checks import S3Checks
from rucket_platform.verify.scratch import Scratch
from rucket_platform.verify.subject import Region, Subject


@pytest.fixture(autouse=True)
def _immediate_settings(monkeypatch):
    monkeypatch.setattr(execution, "_PROPAGATION_S", 0)


@pytest.fixture
def plant(monkeypatch):
    """Routes every request through `fault(call, send)`."""
    attempt = Client._attempt

    def plant(fault):
        def falsified(self, bucket, call):
            return fault(call, lambda changed: attempt(self, bucket, changed))

        monkeypatch.setattr(Client, "_attempt", falsified)

    return plant


@pytest.fixture
def region(target):
    return Region("", target, responding=[target.endpoint])


@pytest.fixture
def scratch(region):
    return Scratch(Subject("test", (region,)), threading.Event())


@pytest.fixture
def run(region, scratch, progress):
    """Runs checks, and leaves their buckets to the server's removal, which waits for no lock."""

    def run(*names, means=None, scratch=scratch):
        runner = Runner()
        with closing(S3Checks(region, scratch, progress, means=means)) as s3:
            checks = [one for one in s3.protection_checks() if not names or one.name in names]
            runner.run([[one] for one in checks], None)
        return [result.evidence for result in runner.results]

    return run


@pytest.fixture
def campaign(region, scratch):
    def allocate(needs):
        return Bucket(scratch.bucket(region, is_protected=True, has_lock=needs is Needs.LOCKED))

    with closing(Client([region.connection()], scratch.retries, scratch.stopping)) as client:
        yield Campaign(client, allocate, lambda: math.inf)


def changes(matches, *, drops=(), flaw=None, **added):
    """Return a fault that alters the matching requests."""

    def fault(call, send):
        if matches(call):
            kept = {
                name: one for name, one in call.parameters.items() if not name.startswith(drops)
            }
            call = replace(call, parameters=kept | added, flaw=call.flaw if flaw is None else flaw)
        return send(call)

    return fault


def on(operation, *parameters, **attributes):
    return lambda call: (
        call.operation == operation
        and all(name in call.parameters for name in parameters)
        and all(getattr(call, name) == value for name, value in attributes.items())
    )


def error(status, code):
    return Response(status, code, {"Headers": {}, "HTTPStatusCode": status})


def refuses(matches, status, code):
    return lambda call, send: error(status, code) if matches(call) else send(call)


def forgets_block(name):
    """Return a fault that stores a public access block as off, but reports it as it was set."""

    def fault(call, send):
        if call.operation == "GetPublicAccessBlock":
            return error(501, "NotImplemented")
        if flags := call.parameters.get("PublicAccessBlockConfiguration"):
            changed = {"PublicAccessBlockConfiguration": flags | {name: False}}
            call = replace(call, parameters=call.parameters | changed)
        return send(call)

    return fault


def rewrites_policies(change):
    def fault(call, send):
        if text := call.parameters.get("Policy"):
            policy = json.loads(text)
            for statement in policy["Statement"]:
                change(statement)
            call = replace(call, parameters=call.parameters | {"Policy": json.dumps(policy)})
        return send(call)

    return fault


def denies_only_reads(statement):
    if statement.get("Action") == "s3:PutObject":
        statement["Action"] = "s3:GetObject"


def deletion_lifts_holds(call, send):
    if call.operation == "DeleteObject" and call.parameters.get("BypassGovernanceRetention"):
        version = {name: call.parameters[name] for name in ("Key", "VersionId")}
        send(Call("PutObjectLegalHold", version | {"LegalHold": {"Status": "OFF"}}))
    return send(call)


def reflects_origins(call, send):
    response = send(call)
    if origin := call.parameters.get("Origin"):
        response.fields["Headers"].setdefault("access-control-allow-origin", origin)
    return response


def copies_within_the_bucket(call, send):
    if call.operation == "UploadPartCopy":
        source = {"Key": call.parameters["CopySource"]["Key"]}
        call = replace(call, parameters=call.parameters | {"CopySource": source})
    return send(call)


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.mark.slow
def test_rucket_passes_every_check_and_nothing_is_left(run, scratch, target):
    with Buckets(target.connection()) as buckets:
        before = buckets.names()

        results = run(means=Means(target.accounts[1], may_wait=True))

        assert [one for one in results if one.status is not Status.PASSED] == []
        assert scratch.remove_all(120).status is Status.PASSED
        assert buckets.names() == before


@pytest.mark.parametrize(
    ("check", "fault", "name"),
    [
        ("CORS", reflects_origins, "cors-refusal/OptionsObject"),
        ("Copies between buckets", copies_within_the_bucket, "policy-deny/UploadPartCopy/source"),
        slow(
            "Object Lock",
            changes(on("DeleteObjects"), **guards.BYPASS),
            "governance-retention/DeleteObjects",
        ),
        slow(
            "Object Lock",
            changes(on("PutObjectRetention"), **guards.BYPASS),
            "governance-shortening/PutObjectRetention",
        ),
        slow(
            "Object Lock",
            changes(on("CreateMultipartUpload"), drops="ObjectLockLegal"),
            "legal-hold/DeleteObject",
        ),
        slow("Object Lock", deletion_lifts_holds, "legal-hold/DeleteObject"),
        slow(
            "Allowing policies",
            changes(on("GetObjectTagging", flaw="anonymous"), flaw=""),
            "policy-scope/GetObjectTagging",
        ),
        slow(
            "Denying policies",
            rewrites_policies(denies_only_reads),
            "policy-deny/PutObject/form",
        ),
        slow(
            "Policy conditions",
            rewrites_policies(lambda one: one.pop("Condition", None)),
            "policy-condition/GetObject",
        ),
        slow("ACLs", changes(on("CopyObject"), ACL="public-read"), "anonymous/GetObject"),
        slow(
            "Public access blocks", forgets_block("BlockPublicAcls"), "block-public-acls/CopyObject"
        ),
        slow(
            "Public access blocks",
            forgets_block("IgnorePublicAcls"),
            "ignore-public-acls/GetObject",
        ),
        slow(
            "Public access blocks",
            forgets_block("BlockPublicPolicy"),
            "block-public-policy/PutBucketPolicy",
        ),
        slow(
            "Public access blocks",
            forgets_block("RestrictPublicBuckets"),
            "restrict-public-buckets/ListObjectsV2",
        ),
        slow(
            "Ownership controls",
            changes(on("PutObject", via="form"), drops="ACL"),
            "acls-disabled/PutObject/form",
        ),
        slow(
            "SSE-S3",
            changes(on("CreateMultipartUpload"), drops="ServerSide"),
            "server-encryption/CompleteMultipartUpload",
        ),
        slow(
            "SSE-C",
            changes(on("GetObject", "Range"), **guards.customer_key(1)),
            "missing-customer-key/GetObject",
        ),
        slow(
            "Virtual-hosted addresses",
            changes(on("DeleteObject", "VirtualHost"), flaw=""),
            "anonymous/DeleteObject/virtual-host",
        ),
        slow("Second account", changes(on("ListParts"), flaw=""), "other-account/ListParts"),
    ],
)
def test_a_fault_is_reported_by_name_with_a_script(run, plant, target, check, fault, name):
    plant(fault)

    (evidence,) = run(check, means=Means(target.accounts[1]))

    assert evidence.status is Status.FAILED
    assert name in {difference.name for difference in evidence.differences}
    for file_name, source in evidence.files.items():
        compile(source, file_name, "exec")


@pytest.mark.parametrize(
    ("check", "fault"),
    [
        ("CORS", refuses(on("PutBucketCors"), 501, "NotImplemented")),
        ("SSE-C", refuses(on("PutObject", "SSECustomerKey"), 403, "AccessDenied")),
        # An account's public access block either refuses a public ACL or ignores it.
        ("Ownership controls", refuses(on("PutObjectAcl"), 403, "AccessDenied")),
        ("Ownership controls", refuses(lambda call: call.caller, 403, "AccessDenied")),
    ],
)
def test_a_feature_that_is_missing_or_blocked_is_not_supported(run, plant, check, fault):
    plant(fault)

    assert [evidence.status for evidence in run(check)] == [Status.NOT_SUPPORTED]


def test_a_store_that_ignores_the_host_gets_no_virtual_hosted_write(run, plant):
    calls = []
    plant(lambda call, send: calls.append(call) or send(call))

    (evidence,) = run("Virtual-hosted addresses", means=Means(domain="unknown.localhost"))

    assert evidence.status is Status.NOT_SUPPORTED
    assert [call for call in calls if not call.is_read] == []


def test_an_existing_bucket_gets_no_request(run, plant, region):
    plant(lambda *_: pytest.fail("a request was sent"))
    scratch = Scratch(Subject("test", (region,)), threading.Event(), bucket="mine")

    assert {evidence.status for evidence in run(scratch=scratch)} == {Status.NOT_APPLICABLE}


@pytest.mark.parametrize(("is_lasting", "names"), [(False, set()), (True, {"anonymous/GetObject"})])
def test_a_difference_counts_only_if_it_outlasts_the_propagation_of_a_setting(
    campaign, plant, monkeypatch, is_lasting, names
):
    # Only the pause ends the propagation, so the test does not depend on the machine's speed.
    monkeypatch.setattr(execution, "_PROPAGATION_S", 3600)
    pauses = []

    def pause(self, _):
        pauses.append(self)
        self._configured_s -= 3600

    def stale(call, send):
        is_stale = call.operation == "GetObject" and (is_lasting or not pauses)
        return send(replace(call, flaw="") if is_stale else call)

    monkeypatch.setattr(execution.Execution, "_pause", pause)
    plant(stale)
    public = guards.set_policy(guards.statement("Allow", "GetObject", "*"))
    revoked = [public, step("DeleteBucketPolicy"), ways.get("k", flaw="anonymous")]

    assert campaign.run([protected(ways.put("k"), *revoked)]).findings.keys() == names
    assert len(pauses) == 1


def test_a_difference_that_could_not_be_repeated_in_time_is_not_checked(region, scratch, plant):
    is_seen = threading.Event()

    def publishes(call, send):
        if call.caller:
            is_seen.set()
        return send(replace(call, flaw=""))

    plant(publishes)
    program = protected(ways.put("k"), ways.get("k", flaw="anonymous"))
    with (
        closing(Client([region.connection()], scratch.retries, scratch.stopping)) as client,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(execution, "_PROPAGATION_S", 3600)
        bucket = Bucket(scratch.bucket(region))
        campaign = Campaign(client, lambda _: bucket, lambda: 0 if is_seen.is_set() else math.inf)
        outcome = campaign.run([program])

    (obstacle,) = outcome.obstacles
    assert obstacle.startswith("GetObject (anonymous) returned 200 instead of 403")
    assert outcome.findings == {}


def test_a_script_repeats_protections_and_judges_the_result(campaign, plant, target, monkeypatch):
    plant(changes(on("DeleteObject"), **guards.BYPASS))
    program = protected(
        *elsewhere([ways.put("source"), guards.set_policy(guards.statement("Deny", "Put*", "*"))]),
        guards.preflight("https://example.com", "GET"),
        ways.put("form", via="form", **guards.HOSTED),
        from_elsewhere(ways.copy("k", "source", **guards.retention("GOVERNANCE", 600))),
        guards.shift("k", "GOVERNANCE", 5),
        ways.delete("k", **guards.version("k"), **guards.HOSTED),
        needs=Needs.LOCKED,
    )
    (found,) = campaign.run([program]).findings.values()
    # The extra line proves that the script's requests had the same effect as the model's.
    statuses = "[one['ResponseMetadata']['HTTPStatusCode'] for one in (r1, r2, r3, r4, r5, r6)]"
    source = scripts.script(found) + f"assert {statuses} == [200, 204, 403, 204, 200, 200]\n"
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", target.accounts[0].access_key_id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", target.accounts[0].secret_access_key)
    monkeypatch.setenv("AWS_DEFAULT_REGION", target.s3_region)

    subprocess.run(
        [sys.executable, "-I", "-", target.endpoint], input=source, text=True, check=True
    )

    assert found.difference.name == "governance-retention/DeleteObject/virtual-host"
    assert not [name for name in found.buckets if name in source]


def test_no_program_can_request_a_long_compliance_retention(campaign, plant):
    calls = []
    plant(lambda call, send: calls.append(call) or send(call))
    program = protected(
        ways.put("long", **guards.retention("COMPLIANCE", 60)),
        ways.put("k", **guards.retention("GOVERNANCE", 3600)),
        guards.shift("k", "COMPLIANCE", 0, **guards.BYPASS),
        needs=Needs.LOCKED,
    )

    assert campaign.run([program]).findings == {}
    assert [call for call in calls if "COMPLIANCE" in str(call.parameters)] == []


@pytest.mark.slow
def test_the_cleanup_removes_what_it_can_and_says_until_when_the_rest_is_locked(scratch, region):
    client = scratch.client(region.connection(), has_sdk_checksums=True)
    until = datetime(2101, 2, 3, 4, 5, 6, tzinfo=UTC)
    held, locked = (scratch.bucket(region, is_protected=True, has_lock=True) for _ in range(2))
    client.put_object(Bucket=held, Key="k", ObjectLockLegalHoldStatus="ON")
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:*"}
    policy = {"Statement": [denial | {"Resource": f"arn:aws:s3:::{held}/*"}]}
    client.put_bucket_policy(Bucket=held, Policy=json.dumps(policy))
    client.put_object(
        Bucket=locked, Key="k", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until
    )

    evidence = scratch.remove_all(5)

    assert evidence.status is Status.UNCHECKED
    assert f"{locked}: it has versions that are locked until {until:%F %T} UTC" in evidence.text
    assert held not in evidence.text


def test_a_bucket_that_cannot_be_emptied_becomes_private_and_its_legal_hold_is_named(
    scratch, region
):
    client = scratch.client(region.connection(), has_sdk_checksums=True)
    bucket = scratch.bucket(region, is_protected=True, has_lock=True)
    client.delete_public_access_block(Bucket=bucket)
    client.delete_bucket_ownership_controls(Bucket=bucket)
    client.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    client.put_object(Bucket=bucket, Key="k", ObjectLockLegalHoldStatus="ON")

    def refuse(**_):
        raise ClientError({"Error": {"Code": "AccessDenied"}}, "PutObjectLegalHold")

    client.meta.events.register("before-call.s3.PutObjectLegalHold", refuse)

    with pytest.raises(StillLocked, match="locked until their legal holds are removed"):
        unprotect(client, bucket)
    assert "AllUsers" not in str(client.get_bucket_acl(Bucket=bucket)["Grants"])


@pytest.mark.slow
def test_rucket_passes_random_changes_of_protections(campaign):
    programs = [random_protected_program(seed, 40) for seed in range(12)]

    outcome = campaign.run(programs)

    assert {program.needs for program in programs} == {Needs.LOCKED, Needs.PROTECTED}
    assert (outcome.findings, outcome.unsupported, outcome.obstacles) == ({}, [], [])
