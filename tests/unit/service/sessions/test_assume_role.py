"""GetSessionToken and AssumeRole, with and without a role."""

import hashlib
from typing import Any

import pytest

from rucket.ports.index import Table
from tests.unit.service.sessions.store import READ_ONLY, Store, members, policy, reading

EVERYTHING = policy({"Action": "*", "Resource": "*"})
DENIED = "AccessDenied"


def tags(**values: str) -> dict[str, str]:
    return members("Tags", *({"Key": key, "Value": value} for key, value in values.items()))


def test_a_session_token_has_the_current_rights_of_its_user(store: Store) -> None:
    session = store.user("ada", reading("a/")).session("GetSessionToken")
    assert [session.get("a/1"), session.get("b/1")] == ["ok", DENIED]

    store.root.do("PutUserPolicy", UserName="ada", PolicyName="own", PolicyDocument=reading("b/"))

    assert [session.get("a/1"), session.get("b/1")] == [DENIED, "ok"]
    assert session.do("GetCallerIdentity")["Arn"].endswith(":user/ada")
    assert session.call("GetSessionToken").code == DENIED


def test_durations_have_the_defaults_and_limits_of_aws(store: Store) -> None:
    ada, role = store.user("ada", EVERYTHING), store.role("long", hours=2)

    assert ada.session("GetSessionToken").lifetime_s == 12 * 3600
    assert ada.session("GetSessionToken", DurationSeconds=129_600).lifetime_s == 129_600
    assert store.root.session("GetSessionToken", DurationSeconds=7200).lifetime_s == 3600
    assert ada.session(RoleArn=role).lifetime_s == 3600
    assert ada.session(RoleArn=role, DurationSeconds=7200).lifetime_s == 7200
    for duration in (7201, 899, 0, -1, "soon", 10**30):
        assert ada.assume(role, DurationSeconds=duration) == "ValidationError"


@pytest.mark.parametrize("role", [{}, {"RoleArn": "arn:xxx:xxx:xxx:xxxx"}])
def test_assume_role_without_a_role_only_narrows(store: Store, role: dict[str, str]) -> None:
    ada = store.user("ada", reading("a/"))

    wide, other = (ada.session(Policy=each, **role) for each in (EVERYTHING, reading("b/")))

    assert [wide.get("a/1"), wide.get("b/1"), wide.put()] == ["ok", DENIED, DENIED]
    assert [other.get("a/1"), other.get("b/1")] == [DENIED, DENIED]


def test_the_policy_of_an_iceberg_catalog_is_accepted(store: Store) -> None:
    bucket, under_prefix = "arn:aws:s3:::data", {"StringLike": {"s3:prefix": ["a/*"]}}
    document = policy(
        {"Sid": "Table", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"{bucket}/a/*"},
        {"Action": "s3:ListBucket", "Resource": bucket, "Condition": under_prefix},
        {"Action": "s3:GetBucketLocation", "Resource": bucket},
        {"Action": ["kms:Decrypt", "kms:DescribeKey"], "Resource": "arn:aws:kms:us-east-1:*:key/*"},
    )

    session = store.root.session(Policy=document, ExternalId="catalog", Version="2011-06-15")

    assert [session.put("a/2"), session.put("b/2")] == ["ok", DENIED]
    assert [session.request("GET", f"/data?prefix={it}/").code for it in "ab"] == ["ok", DENIED]


def test_a_narrowed_root_is_limited_in_every_api(store: Store) -> None:
    narrowed, whole = store.root.session(Policy=reading("a/")), store.root.session()

    assert [narrowed.get("a/1"), narrowed.get("b/1"), narrowed.put()] == ["ok", DENIED, DENIED]
    assert narrowed.call("CreateUser", UserName="x").code == DENIED
    assert narrowed.assume(store.role("any")) == DENIED
    assert narrowed.request("GET", "/_admin/v1/users").answer.status == 403
    assert whole.call("CreateUser", UserName="x").code == "ok"
    assert whole.request("GET", "/_admin/v1/users").answer.status == 200


def test_narrowing_again_gains_neither_rights_nor_time(store: Store) -> None:
    first = store.root.session(Policy=reading("a/"), DurationSeconds=900)

    for second in (first.session(), first.session(Policy=EVERYTHING, DurationSeconds=43200)):
        assert [second.get("a/1"), second.get("b/1")] == ["ok", DENIED]
        assert second.expires_ms == first.expires_ms


def test_a_bucket_policy_does_not_widen_a_narrowed_session(store: Store) -> None:
    ada = store.user("ada")
    principal = {"AWS": f"arn:aws:iam::{store.account}:user/ada"}
    grant = policy({"Principal": principal, "Action": "s3:*", "Resource": "arn:aws:s3:::data/*"})
    store.root.request("PUT", "/data?policy", grant.encode())

    session = ada.session(Policy=reading("a/"))

    assert [session.get("a/1"), session.get("b/1")] == ["ok", DENIED]


def test_a_deny_prevents_sessions_of_the_users_own_identity(store: Store) -> None:
    ada = store.user("ada", policy({"Effect": "Deny", "Action": "sts:*", "Resource": "*"}))

    assert [ada.call("AssumeRole").code, ada.call("GetSessionToken").code] == [DENIED, DENIED]


def test_a_role_session_has_the_rights_and_the_name_of_the_role(store: Store) -> None:
    ada = store.user("ada", EVERYTHING)

    session = ada.session(RoleArn=store.role("reader", reading("a/")), RoleSessionName="night")

    assert [session.get("a/1"), session.get("b/1"), session.put()] == ["ok", DENIED, DENIED]
    identity = session.do("GetCallerIdentity")
    assert identity["Arn"] == f"arn:aws:sts::{store.account}:assumed-role/reader/night"
    assert identity["UserId"].endswith(":night")


def test_a_missing_role_looks_like_a_role_that_refuses(store: Store) -> None:
    role = store.role("reader")

    for caller, arn in ((store.user("ada"), role), (store.bob, role), (store.root, f"{role}x")):
        result = caller.call("AssumeRole", RoleArn=arn, RoleSessionName="test")
        assert result.code == DENIED
        assert result["Message"].endswith(f"perform: sts:AssumeRole on resource: {arn}")


def test_another_account_needs_the_external_id(store: Store) -> None:
    role = store.role(
        "partner",
        reading(""),
        Principal={"AWS": store.bob.do("GetCallerIdentity")["Account"]},
        Condition={"StringEquals": {"sts:ExternalId": "4711"}},
    )
    worker = store.user("worker", EVERYTHING, store.bob)

    assert [worker.assume(role), worker.assume(role, ExternalId="4712")] == [DENIED, DENIED]
    assert worker.session(RoleArn=role, ExternalId="4711").get() == "ok"


def test_managed_session_policies_are_read_by_id_on_each_request(store: Store) -> None:
    role = store.role("all", EVERYTHING)
    arn = store.root.do("CreatePolicy", PolicyName="a", PolicyDocument=reading("a/"))["Arn"]
    foreign = store.bob.do("CreatePolicy", PolicyName="a", PolicyDocument=EVERYTHING)["Arn"]
    own = store.root.session(RoleArn=role, **members("PolicyArns", {"arn": arn}))
    built_in = store.root.session(RoleArn=role, **members("PolicyArns", {"arn": READ_ONLY}))
    assert [own.get("a/1"), own.get("b/1")] == ["ok", DENIED]
    assert [built_in.get(), built_in.put()] == ["ok", DENIED]

    store.root.do("DeletePolicy", PolicyArn=arn)
    store.root.do("CreatePolicy", PolicyName="a", PolicyDocument=EVERYTHING)

    assert [own.get("a/1"), own.get("b/1")] == [DENIED, DENIED]
    refused = store.root.assume(role, **members("PolicyArns", {"arn": foreign}))
    assert refused == "MalformedPolicyDocument"


def test_a_chain_lasts_an_hour_at_most_and_never_returns_to_a_role(store: Store) -> None:
    one, two = (store.role(name, EVERYTHING, hours=12) for name in ("one", "two"))
    first = store.root.session(RoleArn=one, DurationSeconds=7200)

    assert first.assume(two, DurationSeconds=3601) == "ValidationError"
    assert first.session().assume(two, DurationSeconds=3601) == "ValidationError"
    second = first.session(RoleArn=two)
    assert second.lifetime_s == 3600
    assert [second.assume(one), second.assume(two), first.assume(one)] == [DENIED] * 3
    store.advance(7000 * 1000)
    assert first.session(RoleArn=two).expires_ms == first.expires_ms


def test_a_chain_has_a_bounded_length(store: Store) -> None:
    session = store.root
    for _ in range(8):
        session = session.session()

    assert [session.get(), session.call("AssumeRole").code] == ["ok", DENIED]


def test_session_tags_need_permission_and_only_transitive_tags_are_inherited(store: Store) -> None:
    by_tag = policy(
        {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/${aws:PrincipalTag/team}/*"},
        {"Action": "sts:*", "Resource": "*"},
    )
    one, two = store.role("one", by_tag), store.role("two", by_tag)
    untaggable = store.role("three", by_tag, Action="sts:AssumeRole")
    store.root.do("TagRole", RoleName="one", **tags(Team="b"))

    plain = store.root.session(RoleArn=one, **tags(team="a"))
    lasting = store.root.session(
        RoleArn=one, **tags(team="a"), **members("TransitiveTagKeys", "TEAM")
    )

    assert store.root.session(RoleArn=one).get("b/1") == "ok"
    assert [plain.get("a/1"), plain.get("b/1")] == ["ok", DENIED]
    assert [each.session(RoleArn=two).get() for each in (plain, lasting)] == [DENIED, "ok"]
    assert lasting.assume(two, **tags(Team="b")) == "ValidationError"
    assert [store.root.assume(untaggable, **tags(a="b")), lasting.assume(untaggable)] == [
        DENIED
    ] * 2
    assert plain.call("AssumeRole", **tags(team="b")).code == "ValidationError"


def test_a_source_identity_stays_through_a_chain(store: Store) -> None:
    only_ada = {"StringEquals": {"aws:SourceIdentity": "ada"}}
    one = store.role("one", EVERYTHING)
    two = store.role("two", policy({"Action": "s3:*", "Resource": "*", "Condition": only_ada}))
    first = store.root.session(RoleArn=one, SourceIdentity="ada")

    assert first.session(RoleArn=two).get() == "ok"
    assert store.root.session(RoleArn=two).get() == DENIED
    assert first.assume(two, SourceIdentity="eve") == "ValidationError"


def test_a_policy_of_the_largest_size_fits_into_a_token(store: Store) -> None:
    noise = "".join(hashlib.sha256(bytes([number])).hexdigest() for number in range(40))
    document = reading("two  spaces" + noise[: 2037 - len(reading(""))])
    assert len(document) == 2048

    session = store.root.session(Policy=document)

    assert session.token is not None
    assert len(session.token) <= 4096
    assert store.root.session(Policy=reading("a /")).get("a/1") == DENIED


_NOISY_TAGS = {f"k{n}": hashlib.sha512(bytes([n])).hexdigest() * 2 for n in range(50)}


@pytest.mark.parametrize(
    ("parameters", "code"),
    [
        ({"Policy": reading("x" * 2048)}, "ValidationError"),
        ({"Policy": ""}, "ValidationError"),
        ({"Policy": "{"}, "MalformedPolicyDocument"),
        ({"Policy": "[" * 2000}, "MalformedPolicyDocument"),
        ({"Policy": policy({"Action": "s3:*"})}, "MalformedPolicyDocument"),
        (members("PolicyArns", *[{"arn": READ_ONLY}] * 11), "ValidationError"),
        (members("PolicyArns", {"arn": f"{READ_ONLY}x"}), "MalformedPolicyDocument"),
        (members("PolicyArns", READ_ONLY), "ValidationError"),
        (tags(**_NOISY_TAGS), "PackedPolicyTooLarge"),
        (tags(**{f"k{n}": "" for n in range(51)}), "ValidationError"),
        (tags(a="1", A="2"), "ValidationError"),
        (tags(**{"aws:x": "1"}), "ValidationError"),
        (members("TransitiveTagKeys", "absent"), "ValidationError"),
        ({"RoleSessionName": "a/b"}, "ValidationError"),
        ({"RoleSessionName": ""}, "ValidationError"),
        ({"RoleArn": "reader"}, "ValidationError"),
        ({"RoleArn": "arn:aws:iam::123456789012:user/reader"}, "ValidationError"),
        ({"ExternalId": "x"}, "ValidationError"),
        ({"SerialNumber": "GAHT12345678", "TokenCode": "123456"}, "ValidationError"),
    ],
)
def test_a_bad_request_changes_nothing(store: Store, parameters: dict[str, Any], code: str) -> None:
    usual = {"RoleArn": store.role("reader"), "RoleSessionName": "test"}
    before = store.node.index.scan(Table.ENTITIES, b"", None, 1000)

    result = store.root.call("AssumeRole", **usual | parameters)

    assert (result.answer.status, result.code) == (400, code)
    assert result.answer.xml.tag == "{https://sts.amazonaws.com/doc/2011-06-15/}ErrorResponse"
    assert store.node.index.scan(Table.ENTITIES, b"", None, 1000) == before


@pytest.mark.parametrize(
    ("action", "service", "name"),
    [
        ("AssumeRoleWithSAML", "sts", "SAML"),
        ("CreateSAMLProvider", "iam", "SAML"),
        ("CreateTopic", "sns", "SNS"),
        ("AssumeRoleWithLDAPIdentity", "sts", "LDAP"),
    ],
)
def test_saml_sns_and_ldap_are_refused_by_name(
    store: Store, action: str, service: str, name: str
) -> None:
    for caller in (store.root, store.nobody):
        result = caller.request("POST", "/", f"Action={action}".encode(), service)

        assert result.code == "InvalidAction"
        assert f" {name}." in result["Message"]


def test_parameters_may_be_in_the_query_as_for_minio(store: Store) -> None:
    result = store.root.request("POST", "/?Action=AssumeRole&DurationSeconds=900", service="sts")
    twice = store.root.request("POST", "/?Action=AssumeRole", b"Action=GetSessionToken", "sts")

    assert result["AccessKeyId"].startswith("ASIA")
    assert twice.code == "ValidationError"


def test_sessions_need_a_signature(store: Store) -> None:
    assert store.nobody.call("AssumeRole").code == "MissingAuthenticationToken"
