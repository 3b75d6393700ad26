"""The checks of protections against a real server, in front of which the tests plant faults."""

import json
import math
import os
import re
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime
from itertools import cycle

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.s3 import Buckets
from rucket_platform.s3model import (
    execution,
    guards,
    policy_elements,
    scripts,
    sites,
    unauthorized,
    ways,
)
from rucket_platform.s3model.campaign import Campaign
from rucket_platform.s3model.client import Client, service_model
from rucket_platform.s3model.means import Means
from rucket_platform.s3model.model.exchange import Call, Response
from rucket_platform.s3model.model.state import Bucket
from rucket_platform.s3model.protections import protected
from rucket_platform.s3model.random_programs import random_protected_program
from rucket_platform.s3model.steps import Needs, Program, elsewhere, from_elsewhere, optional, step
from rucket_platform.targets.cleanup import StillLocked, unprotect
from rucket_platform.targets.local_server import local_server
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
    with _campaign(region, scratch) as campaign:
        yield campaign


@contextmanager
def _campaign(region, scratch):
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


def keeps_the_policy_instead_of(element):
    def fault(call, send):
        is_ignored = element in call.parameters.get("Policy", "")
        return error(204, "") if is_ignored else send(call)

    return fault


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
        slow(
            "Denying policies", keeps_the_policy_instead_of("NotResource"), "policy-deny/GetObject"
        ),
        slow(
            "Policy elements", keeps_the_policy_instead_of("NotPrincipal"), "policy-deny/GetObject"
        ),
        slow(
            "Unauthorized requests",
            changes(on("PutBucketLifecycleConfiguration", flaw="anonymous"), flaw=""),
            "anonymous/PutBucketLifecycleConfiguration",
        ),
        slow(
            "ACLs", changes(on("DeleteBucketLifecycle"), flaw=""), "acl-scope/DeleteBucketLifecycle"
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


def _copies_of_a_customer_key_object():
    source_key = guards.customer_key(1, "CopySource")
    return protected(
        *guards.customer_key_probes(),
        ways.put("k", **guards.customer_key(1)),
        ways.start("drop/sink"),
        *guards.copies_of("k", **source_key),
        ways.copy("other", "k", **source_key, **guards.customer_key(2)),
    )


def test_a_store_without_sse_s3_may_refuse_a_copy_that_it_cannot_encrypt(plant):
    encryption = {"customer_keys_without_tls": True}
    with local_server({"server": {"workers": 1}, "storage": {"encryption": encryption}}) as server:
        target = server.start()
        region = Region("", target, responding=[target.endpoint])
        with _campaign(region, Scratch(Subject("test", (region,)), threading.Event())) as campaign:
            assert campaign.run([_copies_of_a_customer_key_object()]).findings == {}

            plant(refuses(on("CopyObject", "SSECustomerKey"), 400, "InvalidRequest"))

            outcome = campaign.run([_copies_of_a_customer_key_object()])

    assert outcome.findings.keys() == {"refused/CopyObject/InvalidRequest"}


def test_a_store_with_sse_s3_must_copy_an_sse_c_object(campaign, plant):
    is_copy = on("CopyObject", "CopySourceSSECustomerKey")

    def lacks_own_key(call):
        return is_copy(call) and "SSECustomerKey" not in call.parameters

    plant(refuses(lacks_own_key, 400, "InvalidRequest"))

    outcome = campaign.run([_copies_of_a_customer_key_object()])

    assert outcome.findings.keys() == {"refused/CopyObject/InvalidRequest"}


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


def attempts(*names, flaw="anonymous"):
    return protected(*guards.opening(), *unauthorized.every_operation(flaw, names))


def test_every_url_of_a_bucket_or_object_has_an_unauthorized_request():
    operations = {
        name: service_model().operation_model(name) for name in service_model().operation_names
    }
    tried = {one.operation for one in unauthorized.every_operation("second") if one.flaw}

    omitted = {name for name, one in operations.items() if not one.deprecated} - tried

    assert omitted == {"ListBuckets", "ListDirectoryBuckets", "WriteGetObjectResponse"}


@pytest.mark.slow
@pytest.mark.parametrize("flaw", ["anonymous", "wrong-secret", "second"])
def test_the_success_of_any_unauthorized_request_is_reported(campaign, plant, flaw):
    plant(lambda call, send: error(200, "") if call.flaw else send(call))
    rule, requests = {"second": "other-account"}.get(flaw, flaw), unauthorized.requests()
    program = attempts(flaw=flaw)
    setup = [one for one in program.actions[:-1] if not one.flaw and not one.is_read]
    (prepared,) = campaign._attempts(replace(program, actions=setup), lambda: math.inf)

    def is_reported(request):
        trial = execution.Execution(campaign.client, deepcopy(prepared.bucket), program, 1)
        trial.run(optional([replace(request, flaw=flaw)]), lambda: math.inf)
        return f"{rule}/{request.operation}" in trial.findings

    assert [name for name, request in requests.items() if not is_reported(request)] == []


def applies_denied_writes(call, send):
    response = send(call)
    if call.flaw and not call.is_read:
        send(replace(call, flaw=""))
    return response


@pytest.mark.slow
@pytest.mark.parametrize(
    "names",
    [
        (
            "PutBucketLifecycleConfiguration PutBucketTagging PutBucketWebsite PutBucketCors "
            "PutBucketPolicy PutBucketEncryption PutPublicAccessBlock PutBucketOwnershipControls "
            "PutBucketVersioning PutBucketAcl PutObject CopyObject UploadPart UploadPartCopy"
        ),
        (
            "DeleteBucketLifecycle DeleteBucketTagging DeleteBucketWebsite DeleteBucketCors "
            "DeleteBucketPolicy DeleteBucketEncryption DeletePublicAccessBlock DeleteObjectTagging "
            "DeleteBucketOwnershipControls AbortMultipartUpload DeleteBucket"
        ),
        (
            "PutObjectAcl PutObjectTagging PutObjectLockConfiguration PutObjectRetention "
            "PutObjectLegalHold CreateMultipartUpload CompleteMultipartUpload PutBucketAbac"
        ),
        "DeleteObject",
        "DeleteObjects",
        "RenameObject",
    ],
    ids=lambda names: names.split()[0],
)
def test_a_write_that_is_denied_but_applied_is_reported(campaign, plant, names):
    plant(applies_denied_writes)

    findings = campaign.run([attempts(*names.split())]).findings

    assert [name for name in names.split() if f"denied-write/{name}" not in findings] == []


@pytest.mark.slow
def test_the_script_for_a_denied_write_passes_in_a_correct_store(campaign, plant, target):
    plant(applies_denied_writes)
    (found,) = campaign.run([attempts("PutBucketLifecycleConfiguration")]).findings.values()
    shrunk = campaign.shrink(found, math.inf)
    keys = {
        "AWS_ACCESS_KEY_ID": target.accounts[0].access_key_id,
        "AWS_SECRET_ACCESS_KEY": target.accounts[0].secret_access_key,
        "AWS_DEFAULT_REGION": target.s3_region,
    }
    command, source = [sys.executable, "-I", "-", target.endpoint], scripts.script(shrunk)

    subprocess.run(command, input=source, text=True, check=True, env=os.environ | keys)

    assert len(shrunk.trace) < len(found.trace)
    assert "assert found in" in source


def test_a_store_without_websites_may_confirm_their_deletion_to_anyone(campaign, plant):
    responses = {
        "PutBucketWebsite": error(501, "NotImplemented"),
        "DeleteBucketWebsite": error(200, ""),
    }
    plant(lambda call, send: responses.get(call.operation) or send(call))

    outcome = campaign.run([attempts(*responses)])

    assert (outcome.findings, outcome.unsupported, outcome.obstacles) == ({}, [], [])


def element_trials(effect, element):
    return Program([*guards.opening(), *policy_elements.trials(effect, [element])], Needs.PROTECTED)


def misreads(pattern, replacement):
    def fault(call, send):
        if text := call.parameters.get("Policy"):
            changed = {"Policy": re.sub(pattern, replacement, text)}
            call = replace(call, parameters=call.parameters | changed)
        return send(call)

    return fault


@pytest.mark.slow
@pytest.mark.parametrize("effect", ["Allow", "Deny"])
@pytest.mark.parametrize(
    ("element", "pattern", "replacement"),
    [
        ("Action", "Allow|Deny", lambda match: "Allow" if match[0] == "Deny" else "Deny"),
        ("Action", "s3:GetObject", "s3:*Object"),
        ("NotAction", "NotAction", "Action"),
        ("Resource", "/k1", "/unused"),
        ("NotResource", "NotResource", "Resource"),
        ("NotResource", "/k1", "/unused"),
        ("Principal", '{"CanonicalUser.*?}', '"*"'),
        ("NotPrincipal", "NotPrincipal", "Principal"),
        ("String", "IgnoreCase", ""),
        ("String", "NotLike", "NotEquals"),
        ("Numeric", "NumericLessThanEquals", "NumericLessThan"),
        ("Date", "DateEquals", "DateLessThanEquals"),
        ("Bool", "true", "false"),
        ("Null", "false", "true"),
        ("IfExists", "IfExists", ""),
        ("IpAddress", "NotIp", "Ip"),
        ("Binary", ', "Condition.*?}}', ""),
        ("Arn", "ArnNot", "Arn"),
        ("ForAnyValue", "ForAnyValue", "ForAllValues"),
        ("ForAllValues", "ForAllValues", "ForAnyValue"),
        ("Variables", r"/k\$", "/k"),
        ("Variables", r'"\$', '"'),
    ],
)
def test_a_misread_policy_element_is_reported(
    campaign, plant, effect, element, pattern, replacement
):
    plant(misreads(pattern, replacement))

    names = campaign.run([element_trials(effect, element)]).findings

    assert [name for name in names if re.match("policy-|refused/.*/AccessDenied", name)]


@pytest.mark.slow
def test_a_store_may_require_a_signature_for_acls_and_tags(run, plant):
    def needs_signature(call):
        return call.caller and call.operation.endswith(("Acl", "Tagging", "Attributes"))

    plant(refuses(needs_signature, 403, "AccessDenied"))

    assert {one.status for one in run("ACLs", "Allowing policies")} == {Status.PASSED}


@pytest.fixture
def pauses(monkeypatch):
    """Scales five seconds to an hour, and records the pauses in seconds instead of waiting."""
    monkeypatch.setattr(execution, "_PROPAGATION_S", 5 * 720)
    monkeypatch.setattr(execution, "_AMAZON_PROPAGATION_S", 60 * 720)
    recorded = []

    def pause(self, one):
        recorded.append(one.duration_s / 720)
        self._configured_s -= one.duration_s

    monkeypatch.setattr(execution.Execution, "_pause", pause)
    return recorded


@pytest.mark.parametrize(
    ("option_s", "delay_s", "waited_s", "names"),
    [
        (0, 7, [10], set()),
        (0, 45, [10, 30, 60], set()),
        (0, 90, [10, 30, 60], {"anonymous/GetObject"}),
        (100, 90, [10, 30, 100], set()),
    ],
)
def test_a_slow_setting_gets_growing_pauses(
    campaign, plant, pauses, option_s, delay_s, waited_s, names
):
    campaign.client.is_amazon = not option_s
    campaign.client.means = Means(propagation_s=option_s * 720)
    plant(changes(lambda _: max(pauses, default=0) < delay_s, flaw=""))
    steps = [ways.put("k"), step("DeleteBucketPolicy"), ways.get("k", flaw="anonymous")]

    assert campaign.run([Program(steps, Needs.PROTECTED)]).findings.keys() == names
    assert pauses == waited_s


def test_a_slow_setting_does_not_hide_a_later_fault_with_the_same_name(campaign, plant, pauses):
    plant(changes(lambda call: not pauses or call.parameters.get("Key") == "leaked", flaw=""))
    steps = [
        one
        for key in ("slow", "leaked")
        for one in (ways.put(key), step("DeleteBucketPolicy"), ways.get(key, flaw="anonymous"))
    ]

    (found,) = campaign.run([Program(steps, Needs.PROTECTED)]).findings.values()

    assert found.actions[-1].key == "leaked"


def test_a_node_with_a_host_name_is_addressed_below_the_default_domain(campaign, scratch, region):
    # Only the Host header gets this name. The connection keeps the server's address.
    campaign.client.endpoints = ["http://node.localhost"]

    assert (
        sites.discover(campaign.client, scratch.bucket(region), math.inf).domain == "s3.localhost"
    )


def test_a_change_of_the_policy_is_repeated_after_a_lost_response(campaign, plant):
    losses = cycle([Response(0, problem="the connection failed"), None])
    plant(lambda call, send: ("Policy" in call.operation and next(losses)) or send(call))
    denial = guards.set_policy(guards.statement("Deny", "GetObject", "k"))

    outcome = campaign.run([protected(denial, step("DeleteBucketPolicy"))])

    assert (outcome.findings, outcome.obstacles, outcome.program_count) == ({}, [], 1)


def test_copies_pass_in_an_account_that_ignores_public_acls(run, plant):
    plant(changes(on("PutObject"), drops="ACL"))

    assert [evidence.status for evidence in run("Copies between buckets")] == [Status.PASSED]
