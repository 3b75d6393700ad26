"""Every global and S3 condition key of AWS is evaluated, or the manual lists it as absent."""

from __future__ import annotations

import json
import re
from typing import Any

import msgspec
import pytest

from rucket.policy.bucket_policy import check_policy
from rucket.policy.condition_keys import (
    ABSENT_KEYS,
    ABSENT_TAG_KEYS,
    PROVIDED_KEYS,
    TAG_KEYS,
)
from rucket.policy.identity_policy import check_identity_policy
from rucket.policy.requester import (
    LOG_DELIVERY_SERVICE,
    Identity,
    Requester,
    Session,
    SessionKind,
    WebIdentity,
)
from rucket.service.identity.users import derived_account_id
from rucket.wire.s3.protocol.request_conditions import RequestConditions
from tests.support.paths import REPOSITORY
from tests.unit.fakes import ALICE, BOB, NOW_MS, SETTINGS
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.s3.protocol.sample_request import REQUEST
from tests.unit.wire.user_below import PLACES, user_below

_PAGE = REPOSITORY / "docs" / "reference" / "authorization.md"
_ALICE_ACCOUNT = derived_account_id(ALICE.canonical_id)
_BOB_ACCOUNT = derived_account_id(BOB.canonical_id)
_TAGS = "<Tag><Key>team</Key><Value>{}</Value></Tag>"
_PROVIDER = "arn:aws:iam::111111111111:oidc-provider/id.example.com"
_SESSION = Requester(
    "a" * 64,
    "reader",
    "Alice",
    account_id="111111111111",
    identity=Identity("AROA1", "/apps/", (), is_role=True),
    session=Session(
        SessionKind.WEB_IDENTITY,
        "carol",
        NOW_MS,
        "carol@example.com",
        WebIdentity("id.example.com", _PROVIDER, (("sub", ("c",)), ("groups", ("a", "b")))),
    ),
    tags=(("Team", "red"),),
)


def _documented(heading: str) -> set[str]:
    section = _PAGE.read_text().partition(f"### {heading}\n")[2].partition("\n### ")[0]
    cells = [line.split("|")[1] for line in section.splitlines() if line.startswith("| `")]
    names = re.findall(r"`((?:aws|s3):[^`]+)`", " ".join(cells))
    return {name.lower().removesuffix("tag_key") for name in names}


def _statement(key: str, value: str, action: str = "s3:*", effect: str = "Allow") -> dict[str, Any]:
    return {
        "Effect": effect,
        "Action": action,
        "Resource": "arn:aws:s3:::bucket*",
        "Condition": {"StringEquals": {key: value}},
    }


def _document(statement: dict[str, Any]) -> bytes:
    return json.dumps({"Version": "2012-10-17", "Statement": statement}).encode()


def test_the_manual_lists_exactly_the_evaluated_and_the_absent_keys() -> None:
    assert _documented("Evaluated keys") == {*PROVIDED_KEYS, *TAG_KEYS}
    assert _documented("Absent keys") == {*ABSENT_KEYS, *ABSENT_TAG_KEYS}


def test_both_kinds_of_policy_accept_every_documented_key() -> None:
    for key in _documented("Evaluated keys") | _documented("Absent keys"):
        statement = _statement(f"{key}x" if key.endswith("/") else key, "x")
        assert check_identity_policy(_document(statement)).statements
        assert check_policy(_document({**statement, "Principal": "*"}), "bucket").statements


def test_an_absent_key_has_no_value() -> None:
    known = RequestConditions(msgspec.structs.replace(REQUEST, requester=_SESSION))

    assert {key for key in ABSENT_KEYS if known.values(key) is not None} == set()


@pytest.mark.parametrize(
    ("key", "values"),
    [
        ("aws:PrincipalArn", ("arn:aws:iam::111111111111:role/apps/reader",)),
        ("aws:PrincipalType", ("AssumedRole",)),
        ("aws:userid", ("AROA1:carol",)),
        ("aws:username", None),
        ("aws:PrincipalTag/team", ("red",)),
        ("aws:PrincipalTag/other", None),
        ("aws:TokenIssueTime", ("2023-11-14T22:13:20.000Z",)),
        ("aws:MultiFactorAuthPresent", ("false",)),
        ("aws:SourceIdentity", ("carol@example.com",)),
        ("aws:FederatedProvider", (_PROVIDER,)),
        ("id.example.com:sub", ("c",)),
        ("id.example.com:groups", ("a", "b")),
        ("other.example.com:sub", None),
    ],
)
def test_a_role_session_provides_its_keys(key: str, values: tuple[str, ...] | None) -> None:
    request = msgspec.structs.replace(REQUEST, requester=_SESSION)

    assert RequestConditions(request).values(key) == values


@pytest.mark.parametrize("key", ["aws:PrincipalServiceName", "aws:PrincipalServiceNamesList"])
def test_log_delivery_provides_its_service_name(key: str) -> None:
    request = msgspec.structs.replace(REQUEST, requester=LOG_DELIVERY_SERVICE)

    assert RequestConditions(request).values(key) == ("logging.s3.amazonaws.com",)


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("aws:ResourceAccount", _ALICE_ACCOUNT),
        ("s3:ResourceAccount", _ALICE_ACCOUNT),
        ("aws:RequestedRegion", SETTINGS.region),
        ("aws:ResourceTag/team", "red"),
        ("s3:BucketTag/team", "red"),
    ],
)
async def test_a_condition_on_the_bucket_decides(place: str, key: str, value: str) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    tagging = f"<Tagging><TagSet>{_TAGS.format('red')}</TagSet></Tagging>"
    await setting.alice.request("PUT", "/bucket?tagging", tagging.encode())
    user = await user_below(setting)

    for wanted, status in ((value, 200), ("other", 403)):
        await user.grant(place, _statement(key, wanted))
        for method, target in (("PUT", "/bucket/a"), ("GET", "/bucket/a"), ("GET", "/bucket")):
            assert (await user.client.request(method, target)).status == status


@pytest.mark.parametrize(("account", "status"), [(_BOB_ACCOUNT, 200), (_ALICE_ACCOUNT, 403)])
async def test_the_resource_account_of_a_foreign_bucket_is_its_owner(
    account: str, status: int
) -> None:
    setting = Setting()
    await setting.bob.request(
        "PUT", "/bucket", b"", {"x-amz-object-ownership": "BucketOwnerEnforced"}
    )
    user = await user_below(setting)
    conditional = _statement("aws:ResourceAccount", account)
    policy = _document({**conditional, "Principal": "*"})
    await setting.bob.request("PUT", "/bucket?policy", policy)
    await user.may(conditional)
    deletion = b"<Delete><Object><Key>a</Key></Object></Delete>"

    for client in (user.client, setting.nobody):
        assert (await client.request("PUT", "/bucket/a")).status == status
        assert (await client.request("GET", "/bucket/a")).status == status
        deleted = await client.request("POST", "/bucket?delete", deletion)
        assert bool(deleted.texts("Deleted/Key")) == (status == 200)


@pytest.mark.parametrize(
    ("key", "value", "element"),
    [
        (
            "s3:LocationConstraint",
            SETTINGS.region,
            f"<LocationConstraint>{SETTINGS.region}</LocationConstraint>",
        ),
        ("aws:RequestTag/team", "red", f"<Tags>{_TAGS.format('red')}</Tags>"),
        ("aws:TagKeys", "team", f"<Tags>{_TAGS.format('red')}</Tags>"),
    ],
)
async def test_a_condition_on_a_new_bucket_decides(key: str, value: str, element: str) -> None:
    setting = Setting()
    user = await user_below(setting)
    await user.may(_statement(key, value))
    body = f"<CreateBucketConfiguration>{element}</CreateBucketConfiguration>".encode()

    assert (await user.client.request("PUT", "/bucket")).status == 403
    assert (await user.client.request("PUT", "/bucket", body)).status == 200


@pytest.mark.parametrize("place", PLACES)
async def test_a_condition_on_the_tags_of_a_request_decides(place: str) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    user = await user_below(setting)
    await user.grant(
        place,
        _statement("aws:RequestTag/team", "red", "s3:TagResource"),
        _statement("aws:TagKeys", "team", "s3:UntagResource"),
    )
    target = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Abucket"

    for team, status in (("red", 204), ("blue", 403)):
        body = f"<TagResourceRequest><Tags>{_TAGS.format(team)}</Tags></TagResourceRequest>"
        assert (await user.client.request("POST", target, body.encode())).status == status
    for key, status in (("team", 204), ("other", 403)):
        assert (await user.client.request("DELETE", f"{target}?tagKeys={key}")).status == status
