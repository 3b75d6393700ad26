"""The S3 checks and their cleanup. Hooks in the client make a real server appear to misbehave."""

import json
import threading
import time
from contextlib import closing

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError
from botocore.httpsession import URLLib3Session

from rucket_platform.clients.iam import IamClient
from rucket_platform.clients.retries import UncertainOutcome
from rucket_platform.clients.s3 import Buckets, s3_client
from rucket_platform.verify.client_checks import check_sdk_checksums
from rucket_platform.verify.results import CheckEnded, Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.s3_checks import S3Checks
from rucket_platform.verify.scratch import Scratch
from rucket_platform.verify.subject import Region, Subject


@pytest.fixture
def region(target):
    return Region("", target, responding=[target.endpoint])


@pytest.fixture
def scratch(region):
    scratch = Scratch(Subject("test", (region,)), threading.Event())
    yield scratch
    scratch.remove_all(60)


@pytest.fixture
def hook(scratch, region):
    return scratch.client(region.connection()).meta.events.register


@pytest.fixture
def buckets(target):
    with Buckets(target.connection()) as buckets:
        yield buckets


@pytest.fixture
def run(region, scratch, progress):
    def run(name=None):
        runner = Runner()
        with closing(S3Checks(region, scratch, progress)) as s3:
            runner.run([[check] for check in s3.checks() if name in {None, check.name}], None)
        return [result.evidence for result in runner.results]

    return run


def test_rucket_passes_and_only_the_runs_own_buckets_are_deleted(run, scratch, buckets):
    buckets.create(f"{scratch.prefix}99")
    before = buckets.names()

    assert [evidence for evidence in run() if evidence.status is not Status.PASSED] == []
    assert scratch.remove_all(60).status is Status.PASSED
    assert buckets.names() == before


@pytest.mark.parametrize(
    ("check", "parameter", "problem"),
    [
        ("Concurrent overwrites", "Metadata", "ETag or metadata of another"),
        ("Concurrent versions", "VersionId", "content of a concurrent write"),
        ("Concurrent creates", "IfNoneMatch", "6 of 6"),
        ("Concurrent updates", "IfMatch", "6 of 6"),
    ],
)
def test_a_store_that_ignores_a_parameter_fails(run, hook, check, parameter, problem):
    def ignore(params, model, **_):
        if model.name != "DeleteObject":
            params.pop(parameter, None)

    hook("provide-client-params.s3", ignore)

    (evidence,) = run(check)
    assert evidence.status is Status.FAILED
    assert problem in evidence.text


@pytest.mark.parametrize(
    ("check", "code", "status", "expected"),
    [
        ("Concurrent creates", "NotImplemented", 501, Status.NOT_SUPPORTED),
        ("Concurrent creates", "AccessDenied", 403, Status.UNCHECKED),
        ("Concurrent creates", "InternalError", 500, Status.FAILED),
    ],
)
def test_a_refusal_is_classified_by_its_cause(run, hook, check, code, status, expected):
    def refuse(**_):
        response = {"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}
        raise ClientError(response, "PutObject")

    hook("before-call.s3.PutObject", refuse)

    assert [evidence.status for evidence in run(check)] == [expected]


@pytest.mark.parametrize("is_winner_uncertain", [False, True])
def test_a_race_is_judged_although_retries_hide_some_outcomes(run, hook, is_winner_uncertain):
    def hide(http_response, **_):
        if (http_response.status_code == 200) == is_winner_uncertain:
            raise UncertainOutcome

    hook("after-call.s3.PutObject", hide)

    assert [evidence.status for evidence in run("Concurrent creates")] == [Status.PASSED]


@pytest.mark.parametrize("is_applied", [False, True])
def test_a_race_passes_although_a_reused_connection_closes(run, monkeypatch, is_applied):
    send, used, closures = URLLib3Session.send, [], iter([True])

    def close_once(session, request):
        is_due = "If-None-Match" in request.headers and session in used
        used.append(session)
        if is_due and next(closures, False):
            if is_applied:
                send(session, request)
            raise ConnectionClosedError(endpoint_url=request.url)
        return send(session, request)

    monkeypatch.setattr(URLLib3Session, "send", close_once)
    monkeypatch.setattr("rucket_platform.clients.watched_connections.IDLE_S_MAX", 3600)

    assert [evidence.status for evidence in run("Concurrent creates")] == [Status.PASSED]
    assert next(closures, None) is None


def test_the_cleanup_continues_for_as_long_as_it_makes_progress(region, scratch, buckets):
    name, patience_s = scratch.bucket(region), 1.5
    scratch.client(region.connection()).put_object(Bucket=name, Key="k")
    remover = scratch._buckets(region.connection()).client
    remover.meta.events.register("before-call.s3", lambda **_: time.sleep(patience_s / 4))

    assert scratch.remove_all(patience_s).status is Status.PASSED
    assert not buckets.exists(name)


def test_the_cleanup_gives_up_on_a_deletion_that_is_refused_forever(region, scratch):
    def refuse(**_):
        raise ClientError({"Error": {"Code": "AccessDenied"}}, "DeleteBucket")

    name, events = scratch.bucket(region), scratch._buckets(region.connection()).client.meta.events
    events.register("before-call.s3.DeleteBucket", refuse)

    evidence = scratch.remove_all(0.5)

    events.unregister("before-call.s3.DeleteBucket", refuse)
    assert (evidence.status, name in evidence.text) == (Status.UNCHECKED, True)


def test_a_store_that_rejects_the_default_checksums_gets_a_hint(region, scratch):
    def reject(request, **_):
        if "x-amz-checksum-crc32" in request.headers:
            raise ClientError({"Error": {"Code": "InvalidArgument"}}, "PutObject")

    for has_checksums in (False, True):
        client = scratch.client(region.connection(), has_sdk_checksums=has_checksums)
        client.meta.events.register("before-send.s3.PutObject", reject)

    evidence = check_sdk_checksums(region, scratch)

    assert evidence.status is Status.NOT_SUPPORTED
    assert "AWS_REQUEST_CHECKSUM_CALCULATION" in evidence.text


def test_a_bucket_is_deleted_even_if_its_creation_lost_the_response(run, hook, scratch, buckets):
    def lose(**_):
        raise ConnectionClosedError(endpoint_url="")

    hook("after-call.s3.CreateBucket", lose)
    run("Copy")
    assert buckets.exists(f"{scratch.prefix}1")

    scratch.remove_all(60)

    assert not buckets.exists(f"{scratch.prefix}1")


def test_a_bucket_that_cannot_be_deleted_is_named(region, scratch):
    name, url = scratch.bucket(region), region.responding.pop()

    evidence = scratch.remove_all(60)

    region.responding.append(url)
    assert evidence.status is Status.UNCHECKED
    assert name in evidence.text
    with pytest.raises(CheckEnded, match="has ended"):
        scratch.bucket(region)


def test_a_temporary_account_is_isolated_and_removed_with_its_buckets(region, scratch, buckets):
    buckets.create("rkt-precious")
    with IamClient(region.connection()) as iam:
        principal = {"AWS": f"arn:aws:iam::{iam.account_id}:root"}
        statement = {"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}
        trust = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam.call("create_role", RoleName="precious", AssumeRolePolicyDocument=trust)
    before = buckets.names()

    account = scratch.account(region, "main")
    with closing(s3_client(region.target.connection(account))) as client:
        with pytest.raises(ClientError, match="AccessDenied"):
            client.delete_bucket(Bucket="rkt-precious")
        client.create_bucket(Bucket="held", ObjectLockEnabledForBucket=True)
        client.put_object(Bucket="held", Key="a", Body=b"1", ObjectLockLegalHoldStatus="ON")

    assert scratch.remove_all(60).status is Status.PASSED
    assert region.admin().find_user(f"{scratch.prefix}1") is None
    assert not buckets.exists("held")
    assert buckets.names() == before


def test_an_account_that_lists_existing_buckets_is_not_used(region, scratch, buckets, monkeypatch):
    buckets.create("visible")
    monkeypatch.setattr(Buckets, "names", lambda _: ["visible"])

    with pytest.raises(CheckEnded, match="s3-tests was not started"):
        scratch.account(region, "main")

    assert scratch.remove_all(60).status is Status.PASSED
    assert buckets.exists("visible")
