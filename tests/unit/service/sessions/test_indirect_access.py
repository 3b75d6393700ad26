"""Restricted users gain nothing from the work that the server does later or elsewhere."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket.model.buckets.configurations import PLACEMENT, BucketPlacement, encode_configuration
from rucket.model.buckets.notifications import NotificationTarget
from rucket.service.context import HostNames
from rucket.service.s3.buckets import put_configuration
from rucket.state.job_controls import read_job_controls
from rucket.state.rows import find_bucket
from rucket.wire.app import make_app
from tests.unit.in_process_client import Client
from tests.unit.service.sessions.deferred_work import (
    CONSOLE_ADMIN,
    KEYS,
    accept_logs,
    admin,
    allow,
    deliver_log,
    put_logging,
    put_policy,
    start_with_declarations,
)
from tests.unit.service.sessions.store import Caller, policy, reading

DENIED = "AccessDenied"
OWN = allow("*", "own", "own/*")


@pytest.fixture
def ann(store):
    store.root.request("PUT", "/own")
    return store.user("ann", policy(OWN))


def test_access_logs_need_write_access_or_a_target_that_names_the_source(store, ann):
    writer = store.user("writer", policy(OWN, allow("s3:PutObject", "data/logs/*")))
    public = """<TargetGrants><Grant><Permission>READ</Permission><Grantee>
        <URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee></Grant></TargetGrants>"""
    accept_logs(store.root, "data")

    assert put_logging(ann, "own", "data") == put_logging(writer, "own", "data", public) == DENIED
    assert put_logging(writer, "own", "data") == "ok"
    accept_logs(store.root, "data", Condition={"ArnLike": {"aws:SourceArn": "arn:aws:s3:::own"}})
    assert put_logging(ann, "own", "data") == "ok"
    deliver_log(store, "own")
    assert store.root.request("GET", "/data?prefix=logs")["Key"].startswith("logs/")


def test_lifecycle_rules_need_permission_on_the_bucket_that_they_change(ann):
    body = b"""<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"""

    assert ann.request("PUT", "/own?lifecycle", body).code == "ok"
    assert ann.request("PUT", "/data?lifecycle", body).code == DENIED


def test_notifications_reach_only_the_targets_of_the_account(store, ann):
    store.restart(notification_targets=(NotificationTarget("hook", "webhook"),))
    store.bob.request("PUT", "/foreign")
    foreigner = store.user("fay", policy(allow("*")), store.bob)
    body = b"""<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>
        <Queue>arn:minio:sqs::hook:webhook</Queue></QueueConfiguration></NotificationConfiguration>"""

    assert ann.request("PUT", "/own?notification", body).code == "ok"
    assert ann.request("PUT", "/data?notification", body).code == DENIED
    assert foreigner.request("PUT", "/foreign?notification", body).code == "InvalidArgument"


def test_a_website_does_not_publish_private_objects(store):
    store.restart(host_names=HostNames(website_domains=("web.test",)))
    store.root.request("PUT", "/data/page", b"confidential")
    body = b"""<WebsiteConfiguration><IndexDocument><Suffix>page</Suffix></IndexDocument>
        <ErrorDocument><Key>page</Key></ErrorDocument></WebsiteConfiguration>"""
    user = store.user("web", policy(allow("s3:PutBucketWebsite")))
    assert user.request("PUT", "/data?website", body).code == "ok"

    def visit(path):
        request = Client(store.application, None).request(
            "GET", path, b"", {"host": "data.web.test"}
        )
        return store.runner.run(request).body

    assert b"confidential" not in visit("/") + visit("/page") + visit("/missing")
    put_policy(store.root, "data", allow("s3:GetObject", "data/*", Principal="*"))
    assert visit("/") == b"confidential"


def test_a_forwarded_request_keeps_the_signature_of_its_sender(store, ann):
    forwarded = []

    def forward(request):
        forwarded.append(request)
        return SimpleNamespace(status=404, headers=(), read=bytes, close=lambda: None)

    placement = encode_configuration(BucketPlacement(reads="Any"))
    bucket = find_bucket(store.node.index, "own")
    store.runner.run(put_configuration(store.gateway, bucket, PLACEMENT, placement))
    peers = {"far": SimpleNamespace(forward=forward)}
    store.application = make_app(replace(store.gateway, peer_regions=peers))

    assert ann.request("GET", "/own/missing").code == "NoSuchKey"
    assert f"Credential={ann.key}/" in forwarded[0].headers["authorization"]


def test_single_sign_on_keeps_its_session_policy_in_a_bucket_that_allows_everyone(store):
    put_policy(store.root, "data", allow("s3:*", "data/*", Principal="*"))
    session = store.sign_in(store.id_token(), Policy=reading(""))

    assert [session.get(), session.put()] == ["ok", DENIED]


def test_service_keys_of_other_accounts_need_a_separate_permission(store):
    developer = store.user("dev", policy(allow("admin:*ServiceKey")))
    support = store.user("support", policy(allow(["admin:*ServiceKey", "admin:ImpersonateUser"])))
    chosen = {"secret_access_key": "chosen-secret"}
    key_id = json.loads(admin(support, "POST", KEYS, user="bob").body)["access_key_id"]

    assert admin(developer, "POST", KEYS, access_key_id="chosen", **chosen).status == 201
    assert admin(developer, "POST", KEYS, user="bob").status == 403
    assert admin(developer, "PATCH", f"{KEYS}/{key_id}", **chosen).status == 403
    assert admin(support, "PATCH", f"{KEYS}/{key_id}", **chosen).status == 200
    assert admin(support, "POST", KEYS, user="root").status == 403


def test_only_an_administrator_reactivates_the_key_of_an_administrator(store, ann):
    helpdesk = store.user("helpdesk", policy(allow("iam:*")))
    boss = store.user("boss", policy(allow("admin:*")))

    for name, user, code in (("ann", ann, "ok"), ("boss", boss, DENIED)):
        key = {"UserName": name, "AccessKeyId": user.key}
        helpdesk.do("UpdateAccessKey", Status="Inactive", **key)
        assert helpdesk.call("UpdateAccessKey", Status="Active", **key).code == code


def test_an_operator_may_resume_but_not_pause_the_audit_log(store, ann):
    store.application = make_app(replace(store.gateway, jobs=SimpleNamespace(status=dict)))
    store.root.do(
        "AttachUserPolicy", UserName="ann", PolicyArn="arn:aws:iam::aws:policy/RucketOperator"
    )

    assert admin(ann, "POST", "/_admin/v1/jobs/scrub", paused=True).status == 200
    assert admin(ann, "POST", "/_admin/v1/jobs/audit", paused=True).status == 403
    assert {*read_job_controls(store.node.index).paused} == {"scrub"}
    assert admin(store.root, "POST", "/_admin/v1/jobs/audit", paused=True).status == 200
    assert admin(ann, "POST", "/_admin/v1/jobs/audit", paused=False).status == 200


def test_removals_that_a_restart_would_undo_are_refused(store):
    start_with_declarations(store)
    root, view = store.root, f"arn:aws:iam::{store.account}:policy/view"

    for result in (
        root.call("DeleteUser", UserName="BOSS"),
        root.call("DeleteAccessKey", UserName="boss", AccessKeyId="boss"),
        root.call("UpdateUser", UserName="boss", NewUserName="former"),
        root.call("RemoveUserFromGroup", UserName="boss", GroupName="Admins"),
        root.call(
            "DetachUserPolicy", UserName="boss", PolicyArn="arn:aws:iam::aws:policy/readonly"
        ),
        root.call("DetachGroupPolicy", GroupName="admins", PolicyArn=CONSOLE_ADMIN),
        root.call("DetachGroupPolicy", GroupName="viewers", PolicyArn=view),
        root.call("UpdateGroup", GroupName="admins", NewGroupName="former"),
        root.call("DeleteGroup", GroupName="viewers"),
        root.call("DeletePolicy", PolicyArn=view),
        root.request("DELETE", "/minio/admin/v3/remove-user?accessKey=boss"),
        root.request("DELETE", "/site?policy"),
        root.request("DELETE", "/site"),
    ):
        assert b"is declared in the server" in result.answer.body
    assert root.request("DELETE", "/plain").code == "ok"
    root.do("UpdateAccessKey", UserName="boss", AccessKeyId="boss", Status="Inactive")
    store.bob.do("CreateUser", UserName="boss")
    store.bob.do("DeleteUser", UserName="boss")


def test_declared_admin_policies_count_before_they_are_attached(store):
    start_with_declarations(store, applies=False)
    helpdesk = store.user("helpdesk", policy(allow("iam:*")))

    assert helpdesk.call("UpdateUser", UserName="helpdesk", NewUserName="boss").code != "ok"
    helpdesk.do("CreateUser", UserName="Boss")
    assert helpdesk.call("CreateAccessKey", UserName="Boss").code == DENIED
    for name in ("Admins", "viewers"):
        helpdesk.do("CreateGroup", GroupName=name)
        assert helpdesk.call("AddUserToGroup", GroupName=name, UserName="helpdesk").code == DENIED


def test_copies_need_permission_on_the_source_and_the_destination(ann):
    ann.request("PUT", "/own/mine", b"x")
    part = f"/own/big?partNumber=1&uploadId={ann.request('POST', '/own/big?uploads')['UploadId']}"

    def copy(source, target):
        return ann.request("PUT", target, **{"x-amz-copy-source": source}).code

    for target in ("/own/copy", part):
        assert [copy("data/a/1", target), copy("own/mine", target)] == [DENIED, "ok"]
    assert copy("own/mine", "/data/a/1") == DENIED


def test_a_rename_needs_permission_on_the_source_and_the_destination(store):
    needed = [
        allow("s3:GetObject", "data/a/1"),
        allow("s3:DeleteObject", "data/a/1"),
        allow("s3:PutObject", "data/new"),
    ]
    source = {"x-amz-rename-source": "data/a/1"}

    for number, missing in enumerate([*needed, None]):
        user = store.user(f"user{number}", policy(*(each for each in needed if each != missing)))
        result = user.request("PUT", "/data/new?renameObject", **source)
        assert result.code == (DENIED if missing else "ok")


def test_derived_credentials_have_only_the_current_permissions_of_their_creator(store):
    user, everything = store.user("clerk", reading("a/")), policy(allow("*"))
    key = json.loads(admin(user, "POST", KEYS, policy=json.loads(everything)).body)
    link = user.share()
    derived = [
        Caller(store, key["access_key_id"], key["secret_access_key"]),
        user.session(Policy=everything),
        user.session("GetSignInToken"),  # The console sends its requests with this session.
    ]
    assert store.nobody.request("GET", link).code == "ok"
    for each in derived:
        assert [each.get(), each.get("b/1"), each.put()] == ["ok", DENIED, DENIED]
        assert each.request("POST", "/data/b/1?x-rucket-share").code == DENIED

    store.root.do("DeleteUserPolicy", UserName="clerk", PolicyName="own")

    assert {store.nobody.request("GET", link).code, *(each.get() for each in derived)} == {DENIED}
