"""AssumeRoleWithWebIdentity: which tokens are accepted, and what they allow."""

import asyncio
import base64
import hmac
import json
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.unit.service.sessions.store import HOUR_MS, ISSUER, Store, policy, private_key, reading

DENIED, INVALID, UNREACHABLE = "AccessDenied", "InvalidIdentityToken", "IDPCommunicationError"
PROVIDER = "login.example.com"


def _encoded(value: object) -> str:
    raw = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def _role(store: Store, document: str = reading(""), **trust: Any) -> dict[str, str]:
    client_ids = {"ClientIDList.member.1": "ci"}
    provider = store.root.do("CreateOpenIDConnectProvider", Url=ISSUER, **client_ids)
    principal = {"Federated": provider["OpenIDConnectProviderArn"]}
    arn = store.role("job", document, Principal=principal, **trust)
    return {"RoleArn": arn, "RoleSessionName": "run-1"}


def test_a_person_reads_for_an_hour_what_their_groups_allow(store: Store) -> None:
    store.group("analysts", reading("a/"))
    store.group("auditors", reading("b/"))
    token = store.id_token(policy=None, groups=["/Analysts", "canteen", 7, "x" * 3000, "a\0b"])

    session = store.sign_in(token, RoleSessionName="boss")

    assert [session.get("a/1"), session.get("b/1"), session.put()] == ["ok", DENIED, DENIED]
    assert session.do("GetCallerIdentity")["Arn"].endswith(f"assumed-role/oidc:{PROVIDER}/ada")
    store.advance(HOUR_MS - 1000)
    assert session.get() == "ok"
    store.advance(1000)
    assert session.get() == "ExpiredToken"


def test_a_recreated_group_gives_nothing_to_old_sessions(store: Store) -> None:
    store.group("analysts", reading("a/"))
    session = store.sign_in(store.id_token(policy=None, groups="analysts"))

    store.root.do("DeleteGroupPolicy", GroupName="analysts", PolicyName="own")
    store.root.do("DeleteGroup", GroupName="analysts")
    store.group("analysts", reading(""))

    assert session.get() == DENIED


def test_a_nested_claim_names_policies_that_may_use_claims(store: Store) -> None:
    store.restart({"policies_claim": "realm.roles"})
    home = reading(f"${{{PROVIDER}:preferred_username}}/")
    store.root.do("CreatePolicy", PolicyName="home", PolicyDocument=home)

    session = store.sign_in(store.id_token(realm={"roles": "other, home"}, preferred_username="b"))

    assert [session.get("a/1"), session.get("b/1")] == [DENIED, "ok"]


def test_claims_name_only_what_the_issuers_account_has(store: Store) -> None:
    arn = store.bob.do("CreatePolicy", PolicyName="all", PolicyDocument=reading(""))["Arn"]
    store.group("kings", reading(""))

    token = store.id_token(policy=[arn, "all"], groups=["\N{KELVIN SIGN}ings"])
    assert store.exchange(token) == DENIED
    store.restart({"account": "bob"})
    session = store.sign_in(token)
    assert session.get() == DENIED
    assert session.do("GetCallerIdentity")["Account"] in arn
    store.restart({"groups_claim": "", "policies_claim": ""})
    assert store.exchange(store.id_token()) == "ValidationError"


def test_a_token_holds_150_groups_and_never_drops_a_group(store: Store) -> None:
    names = [f"g{number}" for number in range(290)]
    for name in names:
        store.root.do("CreateGroup", GroupName=name)

    assert store.exchange(store.id_token(groups=names[:150])) == "ok"
    assert store.exchange(store.id_token(groups=names)) == "PackedPolicyTooLarge"


def test_the_issuers_settings_limit_its_sessions(store: Store) -> None:
    store.restart({"max_session_s": 1800})
    session = store.sign_in(store.id_token(), Policy=reading("b/"))

    assert (session.lifetime_s, session.get("a/1"), session.get("b/1")) == (1800, DENIED, "ok")
    assert store.exchange(store.id_token(), DurationSeconds=1801) == "ValidationError"
    store.restart(issuers={})
    assert session.get("b/1") == "InvalidToken"


def test_the_trust_policy_chooses_by_any_claim(store: Store) -> None:
    wanted = {f"{PROVIDER}:sub": "repo:site", f"{PROVIDER}:aud": "ci", f"{PROVIDER}:ref": "main"}
    role = _role(store, reading("a/"), Condition={"StringEquals": wanted})
    claims = {"sub": "repo:site", "aud": ["rucket", "ci"], "ref": "main"}

    session = store.sign_in(store.id_token(**claims), **role)

    assert [session.get("a/1"), session.get("b/1")] == ["ok", DENIED]
    assert session.do("GetCallerIdentity")["Arn"].endswith("assumed-role/job/run-1")
    for change in ({"ref": "fork"}, {"ref": None}, {"sub": "other", "SUB": "repo:site"}):
        assert store.exchange(store.id_token(**claims | change), **role) == DENIED
    assert (
        store.exchange(store.id_token(**claims), **role, DurationSeconds=3601) == "ValidationError"
    )
    assert store.exchange(store.id_token(**claims), **role | {"RoleArn": store.role("x")}) == DENIED


def test_a_role_needs_the_provider_and_its_client_id(store: Store) -> None:
    role = _role(store)
    assert store.exchange(store.id_token(aud="rucket"), **role) == INVALID

    arn = f"arn:aws:iam::{store.account}:oidc-provider/{PROVIDER}"
    store.root.do("DeleteOpenIDConnectProvider", OpenIDConnectProviderArn=arn)

    assert store.exchange(store.id_token(aud="ci"), **role) == INVALID


@pytest.mark.parametrize(
    ("action", "team", "code"),
    [
        ("sts:*", ["a"], "ok"),
        ("sts:AssumeRoleWithWebIdentity", ["a"], DENIED),
        ("sts:*", ["a", "b"], INVALID),
    ],
)
def test_session_tags_come_from_the_token(store: Store, action: str, team: Any, code: str) -> None:
    role = _role(store, reading("${aws:PrincipalTag/team}/"), Action=action)
    tags = {"https://aws.amazon.com/tags": {"principal_tags": {"team": team}}}
    token = store.id_token(aud="ci", **tags)

    assert store.exchange(token, **role) == code
    if code == "ok":
        assert [store.sign_in(token, **role).get(key) for key in ("a/1", "b/1")] == ["ok", DENIED]


def test_an_unverified_email_is_no_condition_key(store: Store) -> None:
    only = {"StringEquals": {f"{PROVIDER}:email": "ada@example.com"}}
    store.group("all", policy({"Action": "s3:*", "Resource": "*", "Condition": only}))
    claims = {"policy": None, "groups": "all", "email": "ada@example.com"}

    sessions = [store.sign_in(store.id_token(**claims, email_verified=it)) for it in (True, False)]

    assert [session.get() for session in sessions] == ["ok", DENIED]


@pytest.mark.parametrize(
    "claims",
    [
        *({"aud": value} for value in ("other", None, [], ["other"], {"rucket": 1}, [["rucket"]])),
        *({"iss": value} for value in ("https://other.example.com", f"{ISSUER}/", None, [ISSUER])),
        *({"exp": value} for value in (None, "never", True, float("nan"), float("inf"))),
        *({"sub": value} for value in (None, "", 7, "x" * 256, "a\nb")),
        {"nbf": 2**40},
        {"iat": 2**40},
    ],
    ids=lambda claims: str(claims)[:30],
)
def test_a_token_with_a_wrong_claim_is_refused(store: Store, claims: dict[str, Any]) -> None:
    assert store.exchange(store.id_token(**claims)) == INVALID


def test_a_token_expires_on_time(store: Store) -> None:
    token = store.id_token()

    store.advance(299_000)
    assert store.exchange(token) == "ok"
    store.advance(1000)
    assert store.exchange(token) == "ExpiredTokenException"


def test_only_the_issuers_signature_is_accepted(store: Store) -> None:
    payload, good = _encoded(store.claims()), store.id_token("rsa")
    public = private_key("rsa").public_key()
    pem = public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    symmetric = f"{_encoded({'alg': 'HS256', 'kid': 'rsa'})}.{payload}"
    header, _, signature = good.split(".")
    forged = [
        *(f"{_encoded({'alg': name})}.{payload}." for name in ("none", "None", "RS256", None, [])),
        f"{symmetric}.{_encoded(hmac.digest(pem, symmetric.encode(), 'sha256'))}",
        f"{header}.{_encoded(store.claims(sub='boss'))}.{signature}",
        f"{header}.{_encoded([])}.{signature}",
        f"{_encoded(b'[' * 5000)}.{payload}.{signature}",
        store.id_token("stranger", kid="first"),
        store.id_token("first", kid="rsa"),
        store.id_token("stranger"),
        *("x", "a.b.c", "é.é.é", good[:-8]),
    ]

    assert [store.exchange(token) for token in forged] == [INVALID] * len(forged)
    assert store.exchange(f"{good}\n", WebIdentityAccessToken="as minio-go sends") == "ok"
    assert store.exchange("x" * 20_001) == "ValidationError"


def test_a_symmetric_key_in_the_key_set_is_ignored(store: Store) -> None:
    keys = [{"kty": "oct", "k": _encoded(b"k" * 32)}, {"kty": "RSA"}, {"kty": "EC", "crv": []}, 7]
    store.keys.document = json.dumps({"keys": keys}).encode()
    signed = f"{_encoded({'alg': 'HS256'})}.{_encoded(store.claims())}"
    token = f"{signed}.{_encoded(hmac.digest(b'k' * 32, signed.encode(), 'sha256'))}"

    assert [store.exchange(token), store.exchange(store.id_token())] == [INVALID, INVALID]


@pytest.mark.filterwarnings("ignore:The RSA key is")
def test_a_short_rsa_key_is_ignored(store: Store) -> None:
    store.keys.names = ["rsa-weak"]

    assert store.exchange(store.id_token("rsa-weak")) == INVALID


def test_key_rotation_is_followed_at_a_bounded_rate(store: Store) -> None:
    assert store.exchange(store.id_token()) == "ok"
    store.keys.names = ["first", "second"]

    assert {store.exchange(store.id_token("second")) for _ in range(5)} == {INVALID}
    assert store.keys.fetch_count == 1
    store.advance(10_000)
    assert [store.exchange(store.id_token(key)) for key in ("second", "first")] == ["ok", "ok"]
    store.keys.names = ["second"]
    store.advance(300_000)
    assert [store.exchange(store.id_token(key)) for key in ("first", "second")] == [INVALID, "ok"]
    assert store.keys.fetch_count == 3


@pytest.mark.parametrize("outage", [{"is_down": True}, {"document": b"<html>"}])
def test_known_keys_bridge_an_outage_of_an_hour(store: Store, outage: dict[str, Any]) -> None:
    session = store.sign_in(store.id_token(), DurationSeconds=7200)
    vars(store.keys).update(outage)

    store.advance(HOUR_MS - 1000)
    assert store.exchange(store.id_token()) == "ok"
    store.advance(1000)
    assert [store.exchange(store.id_token()), session.get()] == [UNREACHABLE, "ok"]
    vars(store.keys).update(is_down=False, document=None)
    store.advance(10_000)
    assert store.exchange(store.id_token()) == "ok"


def test_a_hanging_issuer_costs_one_fetch_and_a_bounded_wait(store: Store) -> None:
    store.restart({"timeout_s": 0.01})
    store.keys.hangs_until = asyncio.Event()

    for _ in range(3):
        store.advance(60_000)
        assert [store.exchange(store.id_token()), store.root.get()] == [UNREACHABLE, "ok"]
    assert store.keys.fetch_count == 1
    store.keys.hangs_until.set()
    store.runner.run(asyncio.sleep(0))
    assert store.exchange(store.id_token()) == "ok"


def test_deleting_a_group_or_policy_leaves_the_other_permissions(store: Store) -> None:
    store.group("analysts", reading("a/"))
    store.root.do("CreateGroup", GroupName="unused")
    arn = store.root.do("CreatePolicy", PolicyName="more", PolicyDocument=reading("b/"))["Arn"]
    token = store.id_token(groups=["analysts", "unused"], policy="more")
    session = store.sign_in(token)
    narrowed = store.sign_in(token, **{"PolicyArns.member.1.arn": arn})
    assert [session.get("b/1"), narrowed.get("b/1")] == ["ok", "ok"]

    store.root.do("DeleteGroup", GroupName="unused")
    store.root.do("DeletePolicy", PolicyArn=arn)

    assert [session.get("a/1"), session.get("b/1")] == ["ok", DENIED]
    assert [narrowed.get("a/1"), narrowed.get("b/1")] == [DENIED, DENIED]


def test_sts_accepts_get_requests_but_iam_does_not(store: Store) -> None:
    target = f"/?Action=AssumeRoleWithWebIdentity&WebIdentityToken={store.id_token()}"

    result = store.nobody.request("GET", target)

    assert result["SessionToken"]
    assert result.answer.headers["cache-control"] == "no-store"
    identity = store.root.request("GET", "/?Action=GetCallerIdentity", service="sts")
    assert identity["Account"] == store.account
    for query in ("Action=CreateUser", "Action=GetCallerIdentity&Action=CreateUser"):
        assert store.root.request("GET", f"/?{query}&UserName=x", service="sts").code != "ok"


@pytest.mark.parametrize(
    ("groups", "expected"),
    [
        ("CN=Staff,DC=corp", "ok"),
        ("x, org:team", "ok"),
        (["Org:Team"], DENIED),
        (["staff"], DENIED),
    ],
)
def test_a_mapped_value_selects_only_its_groups(store: Store, groups: Any, expected: str) -> None:
    store.group("staff", reading(""))
    mapped = {"CN=Staff,DC=corp": ("staff",), "org:team": ("missing", "staff"), "staff": ()}
    store.restart({"group_map": mapped})

    assert store.exchange(store.id_token(policy=None, groups=groups)) == expected


@pytest.mark.parametrize(
    ("claims", "reason"),
    [
        ({"_claim_names": {"groups": "src1"}}, "more than 200 groups"),
        ({"hasgroups": True}, "more than 200 groups"),
        ({"policy": None}, "has no groups or policy claim"),
        ({"policy": None, "groups": ["other"]}, "does not match any group"),
    ],
)
def test_a_missing_groups_claim_is_explained(store: Store, claims: Any, reason: str) -> None:
    result = store.nobody.call(
        "AssumeRoleWithWebIdentity", WebIdentityToken=store.id_token(**claims)
    )

    assert result.code == DENIED
    assert reason in result["Message"]
