"""A user or role does not inherit the grants of an earlier holder of its name."""

import json
from urllib.parse import unquote

import pytest

from rucket.service.declarations.applying import apply_declarations
from rucket.service.declarations.plan import Declarations, DeclaredBucket, DeclaredUser
from tests.unit.service.sessions.store import Caller, policy, reading

DENIED = "AccessDenied"


def grant(arn, effect="Allow", bucket="data"):
    resource = f"arn:aws:s3:::{bucket}/*"
    statement = {"Principal": {"AWS": arn}, "Action": "s3:GetObject", "Resource": resource}
    return policy({"Effect": effect, **statement})


def put_policy(store, document):
    return store.root.request("PUT", "/data?policy", document.encode()).code


def stored_policy(store):
    return store.root.request("GET", "/data?policy").answer.body.decode()


def arn_of(store, name):
    service = "sts" if name.startswith("assumed-role/") else "iam"
    return f"arn:aws:{service}::{store.account}:{name}"


def delete_user(store, name, user):
    store.root.do("DeleteAccessKey", UserName=name, AccessKeyId=user.key)
    store.root.do("DeleteUser", UserName=name)


@pytest.mark.parametrize("name", ["user/ann", "role/ann", "assumed-role/ann/test"])
def test_a_bucket_policy_grants_nothing_to_a_successor_until_it_is_stored_again(store, name):
    document, is_user = grant(arn_of(store, name)), name.startswith("user/")
    for _ in range(3):
        caller = store.user("ann") if is_user else store.root.session(RoleArn=store.role("ann"))
        assert caller.get() == DENIED
        assert put_policy(store, document) == "ok"
        assert caller.get() == "ok"
        assert stored_policy(store) == document
        if is_user:
            delete_user(store, "ann", caller)
        else:
            store.root.do("DeleteRole", RoleName="ann")
        store.restart()
        assert "arn:aws:iam::aws:deleted/" in stored_policy(store)


def test_editing_a_policy_or_repeating_its_text_does_not_renew_a_deleted_users_grant(store):
    ann, document = store.user("ann"), grant(arn_of(store, "user/ann"))
    put_policy(store, document)
    delete_user(store, "ann", ann)

    assert put_policy(store, document) == "MalformedPolicy"
    successor = store.user("ann")
    assert put_policy(store, stored_policy(store)) == "ok"

    assert successor.get() == DENIED


def test_renaming_passes_no_grant_to_another_user(store):
    ann, bea = store.user("ann"), store.user("bea")
    put_policy(store, grant(arn_of(store, "user/ann")))
    store.root.do("UpdateUser", UserName="ann", NewUserName="away")
    store.root.do("UpdateUser", UserName="away", NewUserName="ann")
    assert ann.get() == "ok"

    store.root.do("UpdateUser", UserName="ann", NewUserName="away")
    store.root.do("UpdateUser", UserName="bea", NewUserName="ann")

    assert bea.get() == DENIED


def test_a_refused_deletion_keeps_the_grant(store):
    role = store.role("job", reading("b/"))
    put_policy(store, grant(role))

    assert store.root.call("DeleteRole", RoleName="job").code == "DeleteConflict"

    assert store.root.session(RoleArn=role).get() == "ok"
    assert stored_policy(store) == grant(role)


def test_a_deny_and_a_grant_to_the_account_apply_to_a_successor(store):
    ann = store.user("ann")
    put_policy(store, grant(arn_of(store, "user/ann"), "Deny"))
    delete_user(store, "ann", ann)
    assert store.user("ann", reading("")).get() == DENIED

    store.alice.do("CreateUser", UserName="cy")
    store.alice.do("DeleteUser", UserName="cy")
    put_policy(store, grant(store.alice.do("GetCallerIdentity")["Account"]))
    assert store.user("cy", reading(""), store.alice).get() == "ok"


def test_a_simulated_draft_applies_to_the_current_holder_of_a_name(store):
    delete_user(store, "ann", store.user("ann"))
    store.user("ann")
    request = {"action": "s3:GetObject", "bucket": "data", "key": "a/1"}
    request |= {"user": f"{store.account}/ann", "policy": grant(arn_of(store, "user/ann"))}

    response = store.root.request(
        "POST", "/_admin/v1/policy/simulate", json.dumps(request).encode()
    )

    assert json.loads(response.answer.body)["allowed"]


def test_a_restart_does_not_give_a_declared_grant_to_a_successor(store, caplog):
    def start(bucket):
        document = grant(arn_of(store, "user/ann"), bucket=bucket).encode()
        declared = DeclaredBucket(bucket, documents={"policy": document})
        declarations = Declarations((declared,), users=(DeclaredUser("ann"),))
        # Each bucket has its own node, because a node revokes what it no longer declares.
        store.runner.run(apply_declarations(store.gateway, declarations, node=bucket))
        store.root.request("PUT", f"/{bucket}/a", b"x")
        key = store.root.do("CreateAccessKey", UserName="ann")
        ann = Caller(store, key["AccessKeyId"], key["SecretAccessKey"])
        code = ann.request("GET", f"/{bucket}/a").code
        delete_user(store, "ann", ann)
        return code

    assert [start("first"), start("second"), start("data")] == ["ok"] * 3
    assert "differs" not in caplog.text
    assert start("first") == DENIED
    assert "differs" in caplog.text


def test_a_successor_is_shown_the_prefixes_that_it_has_been_granted(store):
    delete_user(store, "ann", store.user("ann"))
    ann = store.user("ann")
    statement = {"Principal": {"AWS": arn_of(store, "user/ann")}, "Action": "s3:PutObject"}
    put_policy(store, policy({**statement, "Resource": "arn:aws:s3:::data/inbox/*"}))

    assert ann.do("GetCallerAccess", Bucket="data").texts("Prefix") == ["inbox/"]


@pytest.mark.parametrize("name", ["user/ann", "role/ann", "assumed-role/ann/test"])
def test_a_store_refuses_a_grant_to_a_principal_that_does_not_exist(store, name):
    arn = arn_of(store, name)

    assert put_policy(store, grant(arn)) == "MalformedPolicy"

    assert put_policy(store, grant(arn, "Deny")) == "ok"
    store.user("ann") if name.startswith("user/") else store.role("ann")
    assert put_policy(store, grant(arn)) == "ok"


def test_a_store_accepts_root_users_other_stores_and_single_sign_on(store):
    alice = store.alice.do("GetCallerIdentity")["Account"]
    arns = [
        f"arn:aws:iam::{alice}:user/alice",
        "arn:aws:iam::111111111111:user/ann",
        arn_of(store, "assumed-role/oidc:login.example.com/ada"),
    ]

    assert put_policy(store, grant(arns)) == "ok"
    assert put_policy(store, grant(arn_of(store, "user/alice"))) == "MalformedPolicy"


def test_a_declared_grant_to_a_missing_user_reaches_no_later_holder_and_keeps_its_deny(store):
    statements = [
        *json.loads(grant(arn_of(store, "user/ann")))["Statement"],
        *json.loads(grant(arn_of(store, "user/bea"), "Deny"))["Statement"],
    ]
    document = policy(*statements)
    declared = DeclaredBucket("data", documents={"policy": document.encode()})
    store.runner.run(apply_declarations(store.gateway, Declarations((declared,))))

    assert stored_policy(store) == document
    assert put_policy(store, document) == "ok"
    assert [store.user("ann").get(), store.user("bea", reading("")).get()] == [DENIED] * 2
    assert "arn:aws:iam::aws:deleted/" in stored_policy(store)


def test_editing_a_declared_policy_passes_no_grant_to_a_successor(store):
    def declare(*arns):
        declared = DeclaredBucket("data", documents={"policy": grant(list(arns)).encode()})
        store.runner.run(apply_declarations(store.gateway, Declarations((declared,))))

    ann, bea = store.user("ann"), store.user("bea")
    declare(arn_of(store, "user/ann"))
    delete_user(store, "ann", ann)
    successor = store.user("ann")

    declare(arn_of(store, "user/ann"), arn_of(store, "user/bea"))

    assert [successor.get(), bea.get()] == [DENIED, "ok"]


def test_a_policy_of_the_maximum_size_is_returned_byte_for_byte(store):
    ann, arn = store.user("ann"), arn_of(store, "user/ann")
    statement = json.loads(grant([arn] * 100))["Statement"][0] | {"Sid": f'"AWS": "{arn}"'}
    document = json.dumps({"Statement": statement}, indent=3).replace("/", "\\/").ljust(20 * 1024)

    assert put_policy(store, document) == "ok"

    assert [ann.get(), stored_policy(store)] == ["ok", document]
    assert put_policy(store, document + " ") == "MalformedPolicy"


@pytest.mark.parametrize("tag", ["#0", "#0123456789abcdef", "#=AIDAOTHER", "#AIDAOTHER"])
def test_a_client_cannot_choose_the_binding(store, tag):
    ann, arn = store.user("ann"), arn_of(store, "user/ann")

    assert put_policy(store, grant(arn + tag)) == "ok"

    assert [ann.get(), stored_policy(store)] == ["ok", grant(arn)]


def trusting(arn, effect="Allow"):
    return policy({"Effect": effect, "Action": "sts:AssumeRole", "Principal": {"AWS": arn}})


def put_trust(store, document):
    """Returns the results of storing a trust policy in a new role and in the role `job`."""
    created = store.root.call("CreateRole", RoleName="new", AssumeRolePolicyDocument=document)
    store.root.call("DeleteRole", RoleName="new")
    updated = store.root.call("UpdateAssumeRolePolicy", RoleName="job", PolicyDocument=document)
    return {created.code, updated.code}


@pytest.mark.parametrize("name", ["user/ann", "role/ann", "assumed-role/ann/test"])
def test_a_store_refuses_to_trust_a_principal_that_does_not_exist(store, name):
    store.role("job")
    arn = arn_of(store, name)

    assert put_trust(store, trusting(arn)) == {"MalformedPolicyDocument"}

    assert put_trust(store, trusting(arn, "Deny")) == {"ok"}
    store.user("ann") if name.startswith("user/") else store.role("ann")
    assert put_trust(store, trusting(arn)) == {"ok"}


def test_a_store_refuses_to_renew_the_trust_in_a_deleted_user(store):
    ann, arn = store.user("ann"), arn_of(store, "user/ann")
    role = store.role("job", Principal={"AWS": arn})
    delete_user(store, "ann", ann)
    shown = unquote(store.root.do("GetRole", RoleName="job")["AssumeRolePolicyDocument"])

    assert put_trust(store, trusting(arn)) == {"MalformedPolicyDocument"}
    assert put_trust(store, shown) == {"ok"}
    assert store.user("ann").assume(role) == DENIED
