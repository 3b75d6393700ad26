"""The model of S3 against a real server, whose requests and responses the tests falsify."""

import itertools
import math
import os
import signal
import subprocess
import sys
import threading
import time
import unicodedata
from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest
from hypothesis.internal.conjecture import providers

from conformance import exploration
from conformance.__main__ import main as conformance
from rucket_platform.clients import retries, signing
from rucket_platform.clients.s3 import Buckets, s3_client
from rucket_platform.clients.transport import NoResponse, Transport
from rucket_platform.s3model import scripts, ways
from rucket_platform.s3model.campaign import Campaign
from rucket_platform.s3model.client import Client
from rucket_platform.s3model.model.exchange import Call, Response
from rucket_platform.s3model.model.state import Bucket
from rucket_platform.s3model.random_programs import random_program
from rucket_platform.s3model.steps import Audit, Needs, Program, step
from rucket_platform.targets.local_server import local_server
from rucket_platform.verify import s3_checks
from rucket_platform.verify.results import Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.s3_checks import Limits, S3Checks
from rucket_platform.verify.scratch import Scratch
from rucket_platform.verify.subject import Region, Subject
from tests.support.virtual_hosts import DOMAIN, resolve_domain, virtual_hosts_only


@pytest.fixture
def plant(monkeypatch):
    """Routes every request through `fault(call, send)`."""
    attempt = Client._attempt
    monkeypatch.setattr(retries, "_FIRST_PAUSE_S", 0)

    def plant(fault):
        def falsified(self, bucket, call):
            return fault(call, lambda changed: attempt(self, bucket, changed))

        monkeypatch.setattr(Client, "_attempt", falsified)

    return plant


@pytest.fixture
def run(target, progress, monkeypatch):
    monkeypatch.setattr(s3_checks, "_DELAY_S", 0)

    def run(*names, bucket="", limits=None, between=lambda: None):
        region, runner = Region("", target, responding=[target.endpoint]), Runner()
        scratch = Scratch(Subject("test", (region,)), threading.Event(), bucket=bucket)
        with closing(S3Checks(region, scratch, progress, limits)) as s3:
            runner.run([[one] for one in s3.checks() if not names or one.name in names], None)
            between()
            runner.run([[s3.last_check()]] * ("Delayed reads" in names), None)
        assert scratch.remove_all(60).status in {Status.PASSED, Status.NOT_APPLICABLE}
        return [result.evidence for result in runner.results]

    return run


@pytest.fixture
def campaign(target):
    names = (f"model-{time.monotonic_ns()}-{number}" for number in itertools.count())
    client = Client([target.connection()], retries.Retries(), threading.Event())

    def allocate(_):
        buckets.create(name := next(names))
        return Bucket(name)

    with Buckets(target.connection()) as buckets, closing(client):
        yield Campaign(client, allocate, lambda: math.inf)


@pytest.fixture
def credentials(target, monkeypatch, _without_aws_configuration):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", target.accounts[0].access_key_id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", target.accounts[0].secret_access_key)
    monkeypatch.setenv("AWS_DEFAULT_REGION", target.s3_region)


def ignores(operation, *names):
    def fault(call, send):
        if call.operation == operation:
            kept = {name: value for name, value in call.parameters.items() if name not in names}
            call = replace(call, parameters=kept)
        return send(call)

    return fault


def tolerates(flaw):
    return lambda call, send: send(replace(call, flaw="") if call.flaw == flaw else call)


def alters(operation, change):
    def fault(call, send):
        response = send(call)
        if call.operation == operation and response.status < 300:
            change(call.parameters, response.fields)
        return response

    return fault


def error(status, code):
    return Response(status, code, {"Headers": {}, "HTTPStatusCode": status})


def refuses(operation, status, code):
    return lambda call, send: error(status, code) if call.operation == operation else send(call)


def zero_sizes(_, fields):
    for entry in fields.get("Contents", ()):
        entry["Size"] = 0


def zeros_beyond_one_mebibyte(_, fields):
    if int(fields.get("ContentRange", "bytes 0-")[6:].partition("-")[0]) > 1 << 20:
        fields["Body"] = bytes(len(fields["Body"]))


def skips_a_key(given, fields):
    if "Marker" in given:
        fields["Contents"] = fields.get("Contents", [])[1:]


def local_time(_, fields):
    fields["LastModified"] += timedelta(hours=1)


def suffix_from_the_start(call, send):
    span = call.parameters.get("Range", "")
    changed = {"Range": span.replace("=-", "=0-")} if span else {}
    return send(replace(call, parameters=call.parameters | changed))


def batch_does_nothing(call, send):
    if call.operation != "DeleteObjects":
        return send(call)
    deleted = call.parameters["Delete"]["Objects"] * (not call.parameters["Delete"]["Quiet"])
    return Response(200, fields={"Headers": {}, "Deleted": deleted})


def delete_destroys_versions(call, send):
    if call.operation == "DeleteObject" and not call.flaw and "VersionId" not in call.parameters:
        found = send(replace(call, operation="HeadObject")).fields.get("VersionId")
        if found:
            send(replace(call, parameters=call.parameters | {"VersionId": found}))
    return send(call)


def copy_loses_metadata(call, send):
    changed = {"MetadataDirective": "REPLACE"} if call.operation == "CopyObject" else {}
    return send(replace(call, parameters=call.parameters | changed))


def normalizes_missing_keys(call, send):
    response = send(call)
    if call.operation == "GetObject" and response.status == 404:
        key = unicodedata.normalize("NFC", call.parameters["Key"])
        return send(replace(call, parameters=call.parameters | {"Key": key}))
    return response


def completes_with_all_parts(call, send):
    if call.operation == "CompleteMultipartUpload" and call.parameters["MultipartUpload"]["Parts"]:
        upload = {name: call.parameters[name] for name in ("Key", "UploadId")}
        listed = send(replace(call, operation="ListParts", parameters=upload)).fields.get(
            "Parts", ()
        )
        parts = [{name: part[name] for name in ("PartNumber", "ETag")} for part in listed]
        if parts and all(part["Size"] >= 5 << 20 for part in listed[:-1]):
            call = replace(call, parameters=upload | {"MultipartUpload": {"Parts": parts}})
    return send(call)


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    ("check", "fault", "name"),
    [
        ("Authentication", tolerates("wrong-secret"), "wrong-secret/PutObject"),
        ("Range reads", suffix_from_the_start, "range/GetObject"),
        ("Listing", alters("ListObjectsV2", zero_sizes), "list-fields/ListObjectsV2"),
        ("Batch deletes", batch_does_nothing, "missing-key/GetObject"),
        ("Copy", copy_loses_metadata, "metadata/CopyObject"),
        ("Batch deletes", alters("GetObject", local_time), "last-modified/GetObject"),
        (
            "Conditional multipart uploads",
            ignores("CompleteMultipartUpload", "IfNoneMatch"),
            "if-none-match/CompleteMultipartUpload",
        ),
        slow("Unusual keys", normalizes_missing_keys, "key-names/similar"),
        slow("Multipart uploads", completes_with_all_parts, "etag/CompleteMultipartUpload"),
        slow("Form uploads", tolerates("too-small"), "form-policy/PutObject/form"),
        slow("Authentication", tolerates("anonymous"), "anonymous/DeleteObject"),
        slow("Presigned URLs", tolerates("expired"), "expiry/GetObject/presigned"),
        slow("Large objects", alters("GetObject", zeros_beyond_one_mebibyte), "range/GetObject"),
        slow("Listing", alters("ListObjects", skips_a_key), "list-keys/ListObjects"),
        slow("Versioning", delete_destroys_versions, "list-keys/ListObjectVersions"),
        slow("Write and read", ignores("PutObject", "CacheControl"), "headers/PutObject"),
        slow(
            "Additional checksums", ignores("PutObject", "ChecksumSHA1"), "wrong-checksum/PutObject"
        ),
        slow(
            "Multipart uploads",
            ignores("CreateMultipartUpload", "Metadata"),
            "metadata/CompleteMultipartUpload",
        ),
    ],
)
def test_a_fault_is_reported_by_name_with_a_script(run, plant, check, fault, name):
    plant(fault)

    (evidence,) = run(check)

    assert evidence.status is Status.FAILED
    assert name in {difference.name for difference in evidence.differences}
    assert len(evidence.files) == len(evidence.differences)
    for file_name, source in evidence.files.items():
        compile(source, file_name, "exec")


def test_an_ignored_condition_causes_no_differences_in_later_reads(run, plant):
    plant(ignores("PutObject", "IfMatch"))

    (evidence,) = run("If-Match")

    names = {difference.name for difference in evidence.differences}
    assert names == {"if-match/PutObject", "if-match-missing-key/PutObject"}


def test_objects_that_disappear_later_fail_the_delayed_reads(run, plant):
    def lose_objects():
        plant(refuses("GetObject", 404, "NoSuchKey"))

    first, delayed = run("Batch deletes", "Delayed reads", between=lose_objects)

    assert (first.status, delayed.status) == (Status.PASSED, Status.FAILED)
    assert b"time.sleep(" in delayed.files["repro-refused-GetObject-NoSuchKey.py"]


@pytest.mark.parametrize(
    ("check", "fault", "expected"),
    [
        ("Batch deletes", refuses("DeleteObjects", 501, "NotImplemented"), Status.NOT_SUPPORTED),
        ("Batch deletes", refuses("DeleteObjects", 403, "AccessDenied"), Status.UNCHECKED),
        ("Batch deletes", refuses("DeleteObjects", 429, "TooManyRequests"), Status.UNCHECKED),
        ("Batch deletes", refuses("DeleteObjects", 500, "InternalError"), Status.FAILED),
        ("Batch deletes", refuses("DeleteObjects", 400, "InvalidRequest"), Status.FAILED),
        ("Large objects", refuses("PutObject", 501, "NotImplemented"), Status.FAILED),
        ("Copy", refuses("GetObjectAttributes", 501, "NotImplemented"), Status.PASSED),
    ],
)
def test_an_error_is_classified_by_its_cause(run, plant, check, fault, expected):
    plant(fault)

    assert [evidence.status for evidence in run(check)] == [expected]


def test_a_conditional_write_that_is_applied_despite_an_error_is_not_a_difference(run, plant):
    failures = iter([error(500, "InternalError")])

    def fail_once(call, send):
        response = send(call)
        is_create = "IfNoneMatch" in call.parameters and response.status == 200
        return next(failures, response) if is_create else response

    plant(fail_once)

    assert [evidence.status for evidence in run("If-None-Match")] == [Status.PASSED]
    assert next(failures, None) is None


@pytest.mark.parametrize(("idle_s", "counts"), [(30, {}), (0, {"LostResponse": 1})])
def test_a_lost_response_is_reported_unless_its_connection_was_idle(
    campaign, monkeypatch, idle_s, counts
):
    send, losses = Transport.send, iter([NoResponse("the connection failed", idle_s)])

    def lose_once(*arguments):
        if loss := next(losses, None):
            raise loss
        return send(*arguments)

    monkeypatch.setattr(Transport, "send", lose_once)

    outcome = campaign.run([Program([ways.put("k", IfNoneMatch="*"), ways.get("k")])])

    assert (outcome.findings, outcome.obstacles) == ({}, [])
    assert campaign.client._retries.counts == counts


def test_a_response_that_is_read_late_does_not_set_the_clock_back(campaign, monkeypatch):
    def late(*arguments):
        reply = send(*arguments)
        reply.headers["date"] = "Mon, 01 Jan 2001 00:00:00 GMT"
        return reply

    client, send, call = campaign.client, Transport.send, Call("ListBuckets", {})
    client.send("any", call, is_repeatable=True, deadline_s=math.inf)
    before = client.now()
    monkeypatch.setattr("rucket_platform.s3model.client._CLOCK_READING_S_MAX", 0)
    monkeypatch.setattr(Transport, "send", late)

    client.send("any", call, is_repeatable=True, deadline_s=math.inf)

    assert client.now() >= before


def test_a_run_that_is_out_of_time_does_not_pass(run):
    budget = itertools.chain([60] * 5, itertools.repeat(0))

    (evidence,) = run("Copy", limits=Limits(lambda: next(budget)))

    assert evidence.status is Status.WARNING
    assert "Raise --timeout-s" in evidence.text
    assert evidence.is_unfinished


@pytest.mark.parametrize(
    ("obstacles", "status"), [([], Status.WARNING), (["Denied."], Status.UNCHECKED)]
)
def test_a_rule_without_evidence_warns_and_hides_no_obstacle(
    run, plant, monkeypatch, obstacles, status
):
    program = Program([ways.put("k", Metadata={"a": "b  c"}), Audit()], alias="metadata-values")
    real_run = Campaign.run

    def run_program(campaign, *_):
        return replace(real_run(campaign, [program]), obstacles=obstacles)

    monkeypatch.setattr(Campaign, "run", run_program)
    plant(alters("GetObject", lambda _, fields: fields.update(Metadata={"a": "b c"})))

    (evidence,) = run("Write and read")

    assert evidence.status is status
    assert [one.name for one in evidence.differences] == ["metadata-values"]


@pytest.mark.slow
@pytest.mark.parametrize("status", ["Enabled", "Suspended"])
def test_all_checks_stay_within_their_prefix_of_a_versioned_bucket(run, target, status):
    with closing(s3_client(target.connection())) as client:
        client.create_bucket(Bucket=(bucket := status.lower()))
        client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})
        client.put_object(Bucket=bucket, Key="k", Body=b"precious")

        results = run(bucket=bucket)

        assert [one for one in results if one.status.needs_attention] == []
        left = client.list_object_versions(Bucket=bucket)
    assert ([one["Key"] for one in left["Versions"]], left.get("DeleteMarkers")) == (["k"], None)


def test_keys_that_could_leave_the_prefix_are_omitted_in_an_existing_bucket():
    campaign = Campaign(None, lambda _: Bucket("existing", is_own=False), lambda: math.inf)

    outcome = campaign.run([Program([ways.put("d/../e", 1)], Needs.TEMPORARY)])

    assert (outcome.findings, outcome.obstacles) == ({}, [])


def test_a_long_program_shrinks_to_a_write_and_a_read(campaign, plant, monkeypatch):
    # In a checkout, Hypothesis would parse every imported module in search of constants.
    if hasattr(providers, "_local_constants"):
        monkeypatch.setattr(providers, "_get_local_constants", lambda: providers._local_constants)
    plant(alters("ListObjectsV2", zero_sizes))
    writes = [ways.put(f"k{n}", 5000, via="streamed", **ways.PROPERTIES) for n in range(6)]
    program = Program([*writes, ways.copy("copy", "k1"), ways.delete("k2"), Audit()])
    found = campaign.run([program]).findings["list-fields/ListObjectsV2"]

    shrunk = campaign.shrink(found, math.inf)

    assert [str(one.call) for one in shrunk.trace] == ["PutObject", "ListObjectsV2"]
    assert len(scripts.script(shrunk).splitlines()) < 50


def test_shrinking_starts_only_after_the_other_checks(run, plant, monkeypatch):
    events, is_started = [], threading.Event()
    monkeypatch.setattr(Campaign, "shrink", lambda _, found, __: events.append("shrink") or found)

    def fault(call, send):
        if "Range" in call.parameters:
            is_started.set()
        elif call.operation == "DeleteObjects":
            is_started.wait(60)
        response = batch_does_nothing(call, send)
        events.append("request")
        return response

    plant(fault)

    run("Batch deletes", "Range reads", limits=Limits(shrink_s=60))

    assert set(events[events.index("shrink") :]) == {"shrink"}


def test_shrinking_sends_nothing_after_its_deadline(campaign, plant):
    plant(alters("ListObjectsV2", zero_sizes))
    found = campaign.run([Program([ways.put("k"), Audit()])]).findings["list-fields/ListObjectsV2"]
    plant(lambda *_: pytest.fail("a request was sent"))

    assert campaign.shrink(found, 0) is found


@pytest.mark.usefixtures("credentials")
def test_a_script_repeats_every_way_of_writing_and_judges_the_result(campaign, plant, target):
    plant(alters("GetObject", lambda _, fields: fields.update(Body=b"wrong")))
    steps = [one for name, write in ways.WRITERS.items() for one in write(name, 70_000)]
    steps += [ways.put("form", flaw=flaw) for flaw in ("wrong-secret", "anonymous", "expired")]
    steps += [ways.put("form", via="unsigned-payload", flaw="cut-off")]
    steps += [step("ListObjectsV2", via="unencoded", MaxKeys=9)]
    steps += [ways.copy("last", "form"), ways.get("last")]
    assert {one.via for one in steps} == set(signing.WAYS)
    found = campaign.run([Program(steps)]).findings["content/GetObject"]
    # The extra lines prove that the script's requests had the same effect as the model's.
    sizes = "[one['Size'] for one in s3.list_objects_v2(Bucket=BUCKET)['Contents']]"
    source = scripts.script(found) + f"assert {sizes} == [70_000] * {len(ways.WRITERS) + 2}\n"

    def exit_code(text):
        command = [sys.executable, "-I", "-", target.endpoint]
        return subprocess.run(command, input=text, text=True, check=False).returncode

    assert exit_code(source) == 0
    assert exit_code(source.replace("['Body'].read()", "['Body'].read()[1:]")) == 1


def test_a_response_cannot_put_code_into_a_script(campaign, plant):
    plant(refuses("GetObject", 400, "x\nimport attack\rimport attack"))

    (found,) = campaign.run([Program([ways.put("k"), ways.get("k")])]).findings.values()

    assert all(line[0] == "#" for line in scripts.script(found).splitlines() if "attack" in line)


def test_a_seed_determines_the_requests(campaign, plant):
    def requests(seed):
        calls = []
        plant(lambda call, send: calls.append(str(call)) or send(call))
        assert campaign.run([random_program(seed, 15)]).findings == {}
        return sorted(calls)

    assert requests(1) == requests(1) != requests(2)


@pytest.mark.usefixtures("credentials")
def test_exploring_saves_scripts_accepts_differences_and_cleans_up(
    target, plant, tmp_path, monkeypatch
):
    monkeypatch.setattr("conformance.exploration._PROGRAMS_PER_ROUND", 2)
    monkeypatch.setattr("conformance.exploration._PROGRAM_LENGTH", 5)
    # The first request of a program is a write, so even a slow machine finds the difference.
    plant(alters("PutObject", lambda _, fields: fields.update(VersionId="1")))
    arguments = ["explore", "--endpoint", target.endpoint, "--report", str(tmp_path / "report")]
    arguments += ["--random-only", "--seed", "1", "--shrink-s", "0", "--duration-s", "1"]
    (tmp_path / "accept.toml").write_text('accept = ["*"]')
    with Buckets(target.connection()) as buckets:
        before = buckets.names()

        assert conformance(arguments) == 1
        assert (tmp_path / "report/repro-null-version.py").exists()
        assert conformance([*arguments, "--requirements", str(tmp_path / "accept.toml")]) == 0
        assert buckets.names() == before


@pytest.mark.usefixtures("credentials")
def test_an_interrupted_exploration_removes_a_write_that_was_in_flight(
    target, plant, tmp_path, monkeypatch
):
    is_cleaned, is_written, numbers = threading.Event(), threading.Event(), itertools.count()
    remove = exploration.remove_prefix

    def interrupt(call, send):
        if call.operation != "PutObject" or call.flaw or next(numbers):
            return send(call)
        os.kill(os.getpid(), signal.SIGINT)
        is_cleaned.wait(1)
        try:
            return send(call)
        finally:
            is_written.set()

    plant(interrupt)
    monkeypatch.setattr(exploration, "remove_prefix", lambda *at: remove(*at) or is_cleaned.set())
    arguments = ["explore", "--endpoint", target.endpoint, "--report", str(tmp_path / "report")]
    with closing(s3_client(target.connection())) as client:
        client.create_bucket(Bucket="explored")
        client.put_bucket_versioning(
            Bucket="explored", VersioningConfiguration={"Status": "Enabled"}
        )
        client.put_object(Bucket="explored", Key="k", Body=b"precious")
        monkeypatch.setattr(exploration, "_PROGRAMS_PER_ROUND", 3)

        assert conformance([*arguments, "--random-only", "--seed=1", "--bucket=explored"]) == 130

        assert is_written.wait(60)
        left = client.list_object_versions(Bucket="explored")
    assert [one["Key"] for one in left["Versions"]] == ["k"]


@pytest.mark.slow
@pytest.mark.usefixtures("credentials")
def test_a_script_runs_behind_a_rate_limit_with_only_virtual_hosts(
    campaign, plant, tmp_path, monkeypatch
):
    plant(alters("GetObject", lambda _, fields: fields.update(Body=b"wrong")))
    steps = [one for name, write in ways.WRITERS.items() for one in write(name, 70_000)]
    steps += [ways.put("form", flaw=flaw) for flaw in ("wrong-secret", "anonymous", "expired")]
    steps += [step("ListObjectsV2", via="unencoded", MaxKeys=9)]
    steps += [ways.copy("last", "form"), ways.get("last")]
    found = campaign.run([Program(steps)]).findings["content/GetObject"]
    sizes = "[one['Size'] for one in s3.list_objects_v2(Bucket=BUCKET)['Contents']]"
    source = scripts.script(found, uses_virtual_hosts=True)
    source += f"assert {sizes} == [70_000] * {len(ways.WRITERS) + 2}\n"
    resolve_domain(monkeypatch, tmp_path)

    with local_server({"server": {"workers": 1, "domains": [DOMAIN]}}, ()) as server:
        store = server.start().connection()
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", store.access_key_id)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", store.secret_access_key)
        with virtual_hosts_only(tmp_path, store.endpoint, rate=4) as endpoint:
            subprocess.run([sys.executable, "-", endpoint], input=source, text=True, check=True)


def test_a_write_that_is_denied_only_for_its_metadata_is_a_difference(run, plant):
    def misreads_spaces(call, send):
        has_spaces = "spaces" in call.parameters.get("Metadata", ())
        return error(403, "AccessDenied") if has_spaces else send(call)

    plant(misreads_spaces)

    (evidence,) = run("Write and read", limits=Limits(lambda: math.inf, shrink_s=0))

    assert [one.name for one in evidence.differences] == ["metadata-values"]


@pytest.mark.parametrize(
    ("ending", "names"), [("long", {"server-error/PutObject/key-names/long"}), ("", set())]
)
def test_a_503_is_a_difference_only_while_ordinary_writes_succeed(campaign, plant, ending, names):
    def fails(call, send):
        is_affected = call.operation == "PutObject" and call.parameters["Key"].endswith(ending)
        return error(503, "ServiceUnavailable") if is_affected else send(call)

    plant(fails)

    outcome = campaign.run([Program([ways.put("long")], alias="key-names/long")])

    assert outcome.findings.keys() == names
    assert bool(outcome.obstacles) is not bool(names)
