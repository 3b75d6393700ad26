"""Audit records name who did what, and no text that a user controls can suppress them."""

import json
import random
from dataclasses import replace
from types import SimpleNamespace
from urllib.parse import quote
from xml.sax.saxutils import escape

import pytest

from rucket.jobs.delivery.audit_delivery import AuditDelivery
from rucket.model.encoding.json_lines import encode_line
from rucket.policy import bucket_policy, identity_policy
from rucket.service.audit.changes import AuditedCommits, server_task
from rucket.service.audit.request_queue import BYTES_PER_DELIVERY_MAX, RequestQueue
from rucket.service.identity import iam
from rucket.service.identity.key_use import KeyUseRecorder
from rucket.service.identity.users import find_requester
from rucket.service.sessions.credentials import resolve_credentials
from rucket.wire.app import make_app
from rucket.wire.s3 import request_audit
from rucket.wire.s3.protocol.event_origin import origin_of
from tests.unit.service.sessions.store import ISSUER, Caller, members, policy, reading

EVERYTHING = {"Action": "*", "Resource": "*"}
PUBLIC = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*", "Principal": "*"}
PIECES = [*'a/%?+<&"\\\0\n\r\x1c\x7f\x85\xff\u2028\u2029\uffff\U0001f600', "\ud83d", "\udc80"]


class AuditLog:
    """Turns on the audit log of a store, and acts as its sink, metrics and request observer."""

    def __init__(self, store):
        self.store, self.batches, self.served, self.errors = store, [], [], []
        self.dropped_count = 0
        node = store.node
        commits = AuditedCommits(node.commits, ("file",))
        store.gateway = gateway = replace(store.gateway, commits=commits)
        self.queue = RequestQueue(self, self, node.tasks, 1 << 24)
        self.delivery = AuditDelivery(gateway, "file", self, self, node.tasks)
        audit = request_audit.RequestAudit(gateway, [self.queue], "all")
        store.application = make_app(gateway, self, audit=audit)

    def write(self, lines, **_):
        self.batches.append(b"".join(lines))

    def delivered(self, *_):
        pass

    def dropped(self, count):
        self.dropped_count += count

    def finished(self, report):
        self.served.append(report.request_id)

    def crashed(self, _request_id, operation, error):
        self.errors.append((operation, error))

    def records(self, kind="request"):
        self.store.runner.run(self.queue.flush())
        while self.store.runner.run(self.delivery.step()):
            pass
        records = map(json.loads, b"".join(self.batches).decode().splitlines())
        return [each for each in records if each["type"] == kind]


@pytest.fixture
def log(store):
    return AuditLog(store)


def _text(generator):
    return "".join(generator.choices(PIECES, k=generator.randint(1, 4)))


def test_any_text_is_encoded_as_one_line_of_valid_json():
    generator = random.Random(0)
    for text in (_text(generator) for _ in range(2000)):
        (line,) = encode_line({text: [text, b"\xff", None]}).decode().splitlines()
        expected = text.replace("\ud83d", "\ufffd").replace("\udc80", "\ufffd")
        assert json.loads(line) == {expected: [expected, "/w==", None]}


def _send_everywhere(store, text):
    root, raw = store.root, text.encode(errors="surrogatepass")
    quoted, header = quote(raw, safe=""), bytes(each for each in raw if each > 32).decode("latin-1")
    root.request("PUT", f"/data/{quoted}", **{"user-agent": header})
    root.request("GET", f"/{quoted}?prefix={quoted}&versionId={quoted}&uploadId={quoted}")
    root.request("PUT", "/data/copy", **{"x-amz-copy-source": f"data/{header}"})
    root.request("PUT", f"/data/new?renameObject&x-amz-rename-source=data/{quoted}")
    deletion = f"<Delete><Object><Key>{escape(text)}</Key></Object></Delete>"
    root.request("POST", "/data?delete", deletion.encode(errors="surrogatepass"))
    for effect in ("Deny", "Allow"):
        root.request(
            "PUT", "/data?policy", policy({**PUBLIC, "Sid": text, "Effect": effect}).encode()
        )
        store.nobody.get()
    store.nobody.request("GET", "/", authorization=f"AWS {header}:x")
    root.call("CreateGroup", GroupName=raw)
    root.call("TagUser", UserName="clerk", **members("Tags", {"Key": raw, "Value": raw}))
    root.request("GET", f"/minio/admin/v3/user-info?accessKey={quoted}")
    store.revoke(issuer=ISSUER, subject=text)
    created = root.request("POST", "/_admin/v1/service-keys", json.dumps({"name": text}).encode())
    if created.answer.status == 201:
        key = json.loads(created.answer.body)
        Caller(store, key["access_key_id"], key["secret_access_key"]).get()
    sessions = [root.session(Policy=policy({**EVERYTHING, "Sid": text, "Effect": "Deny"}))]
    for claim in ("sub", "preferred_username", "email"):
        if store.exchange(token := store.id_token(**{claim: text})) == "ok":
            sessions += [store.sign_in(token)]
    for session in sessions:
        session.request("GET", "/data/a/1")
        session.do("SignOut")


@pytest.mark.thorough
def test_every_request_is_recorded_whatever_text_it_contains(store, log, monkeypatch):
    for module in (bucket_policy, identity_policy):  # Earlier releases stored such policies.
        monkeypatch.setattr(module, "check_unicode", lambda _: None)
    store.user("clerk")
    generator = random.Random(1)

    for text in [*PIECES, *(_text(generator) for _ in range(15))]:
        _send_everywhere(store, text)

    assert [each["id"] for each in log.records()] == log.served
    assert log.errors == []


def test_new_policies_must_be_valid_unicode(store):
    root, cut = store.root, {"Sid": "cut\ud83d"}
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": store.account}, **cut})
    for result in (
        root.request("PUT", "/data?policy", policy(PUBLIC | cut).encode()),
        root.call("AssumeRole", Policy=policy(EVERYTHING | cut)),
        root.call("CreatePolicy", PolicyName="cut", PolicyDocument=policy(EVERYTHING | cut)),
        root.call("CreateRole", RoleName="cut", AssumeRolePolicyDocument=trust),
    ):
        assert "unpaired surrogate" in result["Message"]
    root.do("AssumeRole", Policy=policy(EVERYTHING | {"Sid": "\U0001f600"}))


def test_a_record_that_fails_is_counted_and_the_request_is_still_logged(store, log, monkeypatch):
    monkeypatch.setattr(request_audit, "encode_line", lambda _: 1 / 0)

    assert store.root.get() == "ok"

    assert (log.dropped_count, len(log.served)) == (1, 1)


def test_large_records_are_delivered_in_small_batches(store, log):
    half = BYTES_PER_DELIVERY_MAX // 2
    for size_bytes in (half, half, half, 3 * half):
        log.queue.add(bytes(size_bytes))

    store.runner.run(log.queue.flush())

    assert [len(batch) for batch in log.batches] == [2 * half, half, 3 * half]


def test_records_name_the_source_that_was_really_used(store, log):
    padded = f"http://{'x' * 3000}/data/a/1?versionId=null"
    store.root.request("PUT", "/data/c%3Fd", **{"x-amz-copy-source": padded})
    store.root.request("PUT", "/data/e?renameObject", **{"x-amz-rename-source": "/data/c?d"})
    store.root.request("PUT", "/data/f?renameObject&x-amz-rename-source=data/e")
    store.root.request("GET", "/data?prefix=real&prefix=other")

    copy, first, second, listing = (each["request"] for each in log.records())
    assert store.root.get("f") == "ok"
    assert (copy["copy_source"], copy["copy_source_version_id"]) == ("data/a/1", "null")
    assert [first["rename_source"], second["rename_source"]] == ["/data/c?d", "data/e"]
    assert listing["parameters"] == {"prefix": "real"}


def test_both_types_of_record_name_the_person_behind_a_chain_of_roles(store, log):
    roles = [store.role(name, policy(EVERYTHING)) for name in ("first", "second")]
    user = store.user("clerk", policy(EVERYTHING))
    claims = {"sub": "42", "preferred_username": "ada", "email": "ada@example.com"}
    person = store.sign_in(store.id_token(policy="AdministratorAccess", **claims))
    for caller, expected in (
        (user, {"name": "clerk", "access_key_id": user.key}),
        (person, {"name": "ada", "subject": "42", "email": "ada@example.com", "issuer": ISSUER}),
    ):
        session = caller.session(RoleArn=roles[0]).session(RoleArn=roles[1])
        session.do("CreateGroup", GroupName=expected["name"])

        for kind in ("request", "change"):
            assert log.records(kind)[-1]["actor"]["session"]["origin"].items() >= expected.items()


def test_a_download_through_a_share_link_is_marked(store, log):
    assert store.nobody.request("GET", store.user("clerk", reading("")).share()).code == "ok"

    session = log.records()[-1]["actor"]["session"]
    assert (session["kind"], session["origin"]["name"]) == ("ShareLink", "clerk")


def test_notifications_name_the_person_who_signed_in(store):
    person = store.sign_in(store.id_token(sub="42", preferred_username="ada"))
    found = resolve_credentials(store.gateway, person.key, person.token, store.node.clock.now_ms)
    request = SimpleNamespace(requester=found.requester, remote="", request_id="", headers={})

    assert origin_of(request, "PutObject").user_name == "ada"


def test_the_servers_own_changes_are_recorded_without_its_housekeeping(store, log):
    store.user("clerk").get()
    count, gateway = len(log.records("change")), store.gateway

    async def work():
        await gateway.singleton(KeyUseRecorder).flush()
        with server_task("ApplyDeclarations"):
            user = await iam.create_iam_user(gateway, find_requester(gateway, "root"), "app", "/")
        await iam.add_access_key(gateway, user)

    store.runner.run(work())

    assert [
        (each["actor"]["type"], each["request"]["operation"], each["change"]["command"])
        for each in log.records("change")[count:]
    ] == [
        ("server", "ApplyDeclarations", "CreateIamUser"),
        ("server", "Maintenance", "PutAccessKey"),
    ]


def test_the_record_of_a_restore_has_its_time_and_options(store, log):
    store.root.request("GET", "/data?x-rucket-restore&time=2001-01-01T00%3A00Z&keep-new=true")

    (record,) = log.records()
    assert record["request"]["parameters"] == {"time": "2001-01-01T00:00Z", "keep-new": "true"}
