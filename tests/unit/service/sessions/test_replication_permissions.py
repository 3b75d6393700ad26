"""Replication has the permissions of the user who configured it, or of the passed role."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.policy.wildcards import Pattern
from rucket.service.encryption.key_ring import KeyRing, MasterKey
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.state.rows import find_bucket
from rucket.wire.app import make_app
from tests.unit.in_process_client import Client
from tests.unit.service.sessions.deferred_work import (
    KEYS,
    PASS_ROLE,
    S3_SERVICE,
    admin,
    allow,
    create_versioned,
    deny,
    put_policy,
    put_rule,
    replicate,
)
from tests.unit.service.sessions.store import HOUR_MS, ISSUER, Caller, policy

DENIED = "AccessDenied"
OWN = allow("s3:*", "own", "own/*")
WRITE = allow(["s3:PutObject", "s3:DeleteObject"], "copy/*")
REPLICATE = policy(
    allow("s3:GetObjectVersionForReplication", "own/*"), allow("s3:Replicate*", "copy/*")
)
PUBLIC = {"x-amz-acl": "public-read"}
ENCRYPTION = "x-amz-server-side-encryption"
LOCK = b"""<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
    </ObjectLockConfiguration>"""
SECRET_TAG = {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}


@pytest.fixture
def store(store):
    create_versioned(store.root, "own", "copy")
    return store


def is_replicated(store, key, headers=None):
    client = Client(store.application, now_ms=store.node.clock.now_ms)
    assert store.runner.run(client.request("PUT", f"/own/{key}", b"x", headers)).status == 200
    failures = replicate(store, "own", key)
    exists = store.root.request("GET", f"/copy/{key}").code == "ok"
    assert exists != bool(failures)
    return exists


def runs_as(store):
    status = admin(store.root, "GET", "/_admin/v1/replication/own")
    return json.loads(status.body)["targets"][0]["runs_as"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("statements", "prefix", "code"),
    [
        ([], "", DENIED),
        ([WRITE], "", "ok"),
        ([allow("s3:PutObject", "copy/*")], "", DENIED),
        ([allow("s3:*", "copy/a/*")], "", DENIED),
        ([allow("s3:*", "copy/a/*")], "a/b", "ok"),
        ([allow("s3:*", "copy/?")], "", DENIED),
        ([allow("s3:*", "copy/${aws:username}/*")], "ann/", "ok"),
        ([allow("s3:*"), deny("s3:PutObject", "copy/b/*")], "", DENIED),
        ([allow("s3:*"), deny("s3:PutObject", "copy/b/*")], "a/", "ok"),
        ([WRITE, deny("s3:GetObject", "*.key")], "a/", DENIED),
        ([WRITE, deny("s3:Get*", Condition=SECRET_TAG)], "", DENIED),
        ([{"Action": "s3:*", "NotResource": "arn:aws:s3:::copy/b/*"}], "", DENIED),
    ],
)
def test_a_rule_needs_permission_for_its_whole_prefix(store, statements, prefix, code):
    ann = store.user("ann", policy(OWN, PASS_ROLE, *statements))

    assert put_rule(ann, prefix=prefix) == code
    if code == "ok":
        assert is_replicated(store, f"{prefix}1")
        assert runs_as(store).endswith("user/ann")


@given(st.text("ab*?", max_size=5), st.text("ab", max_size=3), st.text("ab", max_size=3))
def test_a_pattern_has_an_example_under_every_prefix_of_a_match(text, prefix, rest):
    example = Pattern(text).example(prefix, "x")

    assert (
        example.startswith(prefix)
        if example is not None
        else not Pattern(text).matches(prefix + rest)
    )


@pytest.mark.parametrize("kind", ["user", "session", "role", "service key", "single sign-on"])
def test_a_rule_outlasts_the_session_but_not_the_permission(store, kind):
    document = policy(
        OWN, PASS_ROLE, {**WRITE, "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}}
    )
    store.group("team", document)
    key = json.loads(admin(store.root, "POST", KEYS, policy=json.loads(document)).body)
    broad = store.user("broad", policy(allow("*")))
    caller = {
        "user": store.user("ann", document),
        "session": broad.session(Policy=document),
        "role": broad.session(RoleArn=store.role("job", document)),
        "service key": Caller(store, key["access_key_id"], key["secret_access_key"]),
        "single sign-on": store.sign_in(store.id_token(policy=None, groups=["team"])),
    }[kind]
    assert put_rule(caller) == "ok"
    store.advance(48 * HOUR_MS)
    store.restart()

    assert is_replicated(store, "before")
    assert not is_replicated(store, "public", {"x-amz-acl": "public-read"})
    assert not is_replicated(store, "tagged", {"x-amz-tagging": "a=b"})
    if kind == "service key":
        admin(store.root, "PATCH", f"{KEYS}/{caller.key}", disabled=True)
    elif kind == "single sign-on":
        store.root.do("DeleteGroupPolicy", GroupName="team", PolicyName="own")
    elif kind == "role":
        store.root.do("DeleteRolePolicy", RoleName="job", PolicyName="own")
    else:
        store.root.do(
            "DeleteUserPolicy", UserName="ann" if kind == "user" else "broad", PolicyName="own"
        )
    assert not is_replicated(store, "after")
    store.root.request("DELETE", "/own/before")
    assert replicate(store, "own", "before")
    assert store.root.request("GET", "/copy/before").code == "ok"


def test_a_passed_role_lends_its_permissions_while_it_trusts_the_service(store):
    role = store.role("copier", REPLICATE, Principal=S3_SERVICE)
    ann = store.user("ann", policy(OWN, PASS_ROLE))
    barred = store.user(
        "bea", policy(OWN, PASS_ROLE, {**PASS_ROLE, "Effect": "Deny", "Resource": role})
    )

    assert put_rule(barred, role=role.replace("copier", "COPIER")) == DENIED
    assert put_rule(ann, role=store.role("empty", Principal=S3_SERVICE)) == DENIED
    assert put_rule(ann, role=store.role("for-people", REPLICATE)) == DENIED
    assert put_rule(ann, role=role) == "ok"
    assert runs_as(store) == role
    assert is_replicated(store, "before")
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": store.account}})
    store.root.do("UpdateAssumeRolePolicy", RoleName="copier", PolicyDocument=trust)
    assert not is_replicated(store, "after")


def test_a_role_may_get_its_policy_after_the_rule_is_stored(store):
    role = store.role("copier", Principal=S3_SERVICE)

    assert put_rule(store.user("ann", policy(allow("*"))), role=role) == "ok"
    assert not is_replicated(store, "before")
    store.root.do("PutRolePolicy", RoleName="copier", PolicyName="own", PolicyDocument=REPLICATE)
    assert is_replicated(store, "after")


def test_other_accounts_do_not_get_the_permissions_of_the_owner(store):
    put_policy(store.root, "own", {**OWN, "Principal": "*"})
    role = store.role("copier", REPLICATE, Principal=S3_SERVICE)

    assert put_rule(store.bob, role=role) == put_rule(store.nobody) == DENIED


def test_a_remote_bucket_needs_permission_on_its_own_arn(store):
    store.restart(replication_targets={"far": frozenset()})
    remote = {**WRITE, "Resource": "arn:aws:s3:far::copy/*"}
    ann = store.user("ann", policy(OWN, PASS_ROLE, remote))

    assert put_rule(ann, target="far") == "ok"
    assert put_rule(ann, destination="own", target="far") == DENIED
    put_policy(store.root, "own", {**OWN, "Principal": "*"})
    assert put_rule(store.bob, target="far") == DENIED


@pytest.mark.parametrize("may_bypass", [False, True])
def test_shortening_the_retention_of_a_replica_needs_the_bypass_permission(store, may_bypass):
    for name in ("own", "copy"):
        assert store.root.request("PUT", f"/{name}?object-lock", LOCK).code == "ok"
    writing = allow("s3:*" if may_bypass else "s3:Replicate*", "copy/*")
    put_rule(store.user("ann", policy(OWN, PASS_ROLE, writing)))
    until = {
        "x-amz-object-lock-retain-until-date": "2090-01-01T00:00:00Z",
        "content-md5": "ndTkYSaMgDT1yFZOFVxnpg==",
    }
    assert is_replicated(store, "key", {"x-amz-object-lock-mode": "GOVERNANCE", **until})
    bypass = {"x-amz-bypass-governance-retention": "true"}
    store.runner.run(
        Client(store.application).request("PUT", "/own/key?retention", b"<Retention/>", bypass)
    )

    assert bool(replicate(store, "own", "key", ("retention",))) != may_bypass


def _retained_until(year):
    return {
        "x-amz-object-lock-mode": "COMPLIANCE",
        "x-amz-object-lock-retain-until-date": f"{year}-01-01T00:00:00Z",
    }


@pytest.mark.parametrize(
    ("condition", "refused", "accepted"),
    [
        ({"StringLike": {"s3:x-amz-acl": "public-*"}}, PUBLIC, {"x-amz-acl": "private"}),
        (
            {"StringLike": {"s3:x-amz-grant-read": "*AllUsers*"}},
            {"x-amz-grant-read": "uri=http://acs.amazonaws.com/groups/global/AllUsers"},
            {},
        ),
        (
            {"StringEquals": {"s3:RequestObjectTag/public": "yes"}},
            {"x-amz-tagging": "PUBLIC=no&public=yes&Public=no"},
            {"x-amz-tagging": "public=no"},
        ),
        ({"StringEquals": {"s3:object-lock-mode": "COMPLIANCE"}}, _retained_until(2090), {}),
        (
            {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": "36500"}},
            _retained_until(2200),
            _retained_until(2050),
        ),
        ({"StringNotEquals": {f"s3:{ENCRYPTION}": "AES256"}}, {}, {ENCRYPTION: "AES256"}),
    ],
)
def test_conditions_on_uploads_apply_to_replicas(store, condition, refused, accepted):
    encryption = ObjectEncryption(KeyRing(MasterKey(bytes(range(32)))))
    store.gateway = replace(store.gateway, encryption=encryption)
    store.application = make_app(store.gateway)
    for name in ("own", "copy"):
        assert store.root.request("PUT", f"/{name}?object-lock", LOCK).code == "ok"
    ann = store.user("ann", policy(allow("*"), deny("s3:Put*", "copy/*", Condition=condition)))
    checksum = {"content-md5": "ndTkYSaMgDT1yFZOFVxnpg=="}

    assert put_rule(ann) == "ok"

    assert not is_replicated(store, "refused", refused | checksum)
    assert is_replicated(store, "accepted", accepted | checksum)


@pytest.mark.parametrize("is_restricted", [False, True])
@pytest.mark.parametrize("bucket", ["own", "copy"])
def test_an_acl_without_effect_is_not_replicated_and_needs_no_permission(
    store, bucket, is_restricted
):
    put_rule(store.user("ann", policy(OWN, PASS_ROLE, WRITE)) if is_restricted else store.root)
    assert store.root.request("PUT", "/own/key", b"x", **PUBLIC).code == "ok"
    controls = b"""<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership>
        </Rule></OwnershipControls>"""
    assert store.root.request("PUT", f"/{bucket}?ownershipControls", controls).code == "ok"

    for changed in ((), ("acl",)):
        assert not replicate(store, "own", "key", changed)
        assert store.root.request("GET", "/copy/key").code == "ok"
        assert store.nobody.request("GET", "/copy/key").code == DENIED


def test_a_rule_from_a_role_session_stops_while_its_user_is_disabled(store):
    role = store.role("job", policy(OWN, PASS_ROLE, WRITE))
    assert put_rule(store.user("ann", policy(allow("sts:*"))).session(RoleArn=role)) == "ok"

    for is_disabled in (True, False):
        admin(store.root, "PATCH", "/_admin/v1/account/users/ann", disabled=is_disabled)
        assert is_replicated(store, f"key-{is_disabled}") != is_disabled


@pytest.mark.parametrize("assumes_role", [False, True])
@pytest.mark.parametrize("subject", ["42", "Zoë", "zoe@example.com"])
def test_a_rule_from_single_sign_on_stops_when_the_person_is_revoked(store, subject, assumes_role):
    store.group("team", policy(allow("*")))
    role = store.role("job", policy(allow("*")))
    names = {"sub": "42", "preferred_username": "Zoë", "email": "zoe@example.com"}

    def store_rule():
        person = store.sign_in(store.id_token(groups=["team"], **names))
        assert put_rule(person.session(RoleArn=role) if assumes_role else person) == "ok"

    store_rule()
    store.revoke(issuer=ISSUER, subject="someone-else")
    assert is_replicated(store, "before")
    store.revoke(issuer=ISSUER, subject=subject)
    assert not is_replicated(store, "revoked")
    store_rule()
    assert is_replicated(store, "stored-again")
    store.restart(issuers={})
    assert is_replicated(store, "in-a-region-without-the-issuer")


def test_repeating_a_rule_in_a_new_session_changes_nothing_while_the_rule_works(store):
    role = store.role("job", policy(OWN, PASS_ROLE, WRITE))
    ann, bea = (store.user(name, policy(allow("sts:*"))) for name in ("ann", "bea"))

    def stored_by(user, name):
        store.restart(region=f"{name}-region")
        store.advance(HOUR_MS)
        assert put_rule(user.session(RoleArn=role, RoleSessionName=name)) == "ok"
        return find_bucket(store.node.index, "own")

    assert stored_by(ann, "first") == stored_by(ann, "second") != stored_by(bea, "third")
    older = {"DateLessThan": {"aws:TokenIssueTime": str(store.node.clock.now_ms // 1000 + 60)}}
    document = policy(deny("*", Condition=older))
    store.root.do("PutRolePolicy", RoleName="job", PolicyName="old", PolicyDocument=document)
    assert not is_replicated(store, "denied")
    stored_by(bea, "fourth")
    assert is_replicated(store, "renewed")


@pytest.mark.parametrize("scope", ["access_key_id", "parent", "user", "role_arn", "issuer"])
def test_a_rule_stops_when_the_session_that_stored_it_is_revoked(store, scope):
    store.group("team", policy(allow("*")))
    role, ann = store.role("job", policy(allow("*"))), store.user("ann", policy(allow("*")))

    def store_rule():
        is_web = scope == "issuer"
        parent = store.sign_in(store.id_token(groups=["team"])) if is_web else ann.session()
        session = parent.session(RoleArn=role)
        assert put_rule(session) == "ok"
        return parent.key if scope == "parent" else session.key

    key = store_rule()
    assert store.revoke(access_key_id=ann.session().key) == 200
    assert is_replicated(store, "before")
    selection = {"user": f"{store.account}/ann", "role_arn": role, "issuer": ISSUER}
    name = scope if scope in selection else "access_key_id"
    assert store.revoke(**{name: selection.get(scope, key)}) == 200
    assert not is_replicated(store, "revoked")
    store_rule()
    assert is_replicated(store, "stored-again")
