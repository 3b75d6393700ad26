"""The actions that headers require. Each test runs with an identity policy and a bucket policy."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.wire.app import make_app
from tests.unit.service.encryption.keys import ring
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.user_below import PLACES, user_below

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer, Client

_WRONG = f'"{"0" * 32}"'
_DATE = "Thu, 01 Jan 2015 00:00:00 GMT"
_PARTS = (
    b"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>"
    b"<ETag>8d777f385d3dfec8815d20f7496026dc</ETag></Part></CompleteMultipartUpload>"
)
_LOCKED = {
    "content-md5": "jXd/OF09/siBXSD3SWAm3A==",
    "x-amz-tagging": "team=red",
    "x-amz-object-lock-mode": "GOVERNANCE",
    "x-amz-object-lock-retain-until-date": "2030-01-01T00:00:00Z",
    "x-amz-object-lock-legal-hold": "ON",
}

both_places = pytest.mark.parametrize("place", PLACES)


def _allow(actions: str, keys: str = "*", **more: Any) -> dict[str, Any]:
    return {
        "Effect": "Allow",
        "Action": [f"s3:{action}" for action in actions.split()],
        "Resource": ["arn:aws:s3:::bucket", f"arn:aws:s3:::bucket/{keys}"],
        **more,
    }


def _is_denied(answer: Answer) -> bool:
    assert answer.status < 500, answer.body
    return b"<Code>AccessDenied</Code>" in answer.body


def _deletion(element: str) -> bytes:
    return f"<Delete><Object><Key>a</Key>{element}</Object></Delete>".encode()


async def _start_upload(client: Client, headers: dict[str, str] | None = None) -> str:
    started = await client.request("POST", "/bucket/a?uploads", headers=headers)
    return f"/bucket/a?uploadId={started.xml.findtext('UploadId')}"


@pytest.mark.thorough
@both_places
@pytest.mark.parametrize(
    ("request_line", "headers", "body", "needs_reading"),
    [
        ("PUT /bucket/a", {"if-match": _WRONG}, b"", True),
        ("PUT /bucket/missing", {"if-match": _WRONG}, b"", True),
        ("PUT /bucket/a", {"if-none-match": "*"}, b"", False),
        ("PUT /bucket/a", {"if-match": _WRONG, "x-amz-copy-source": "/bucket/source"}, b"", True),
        (
            "PUT /bucket/a?renameObject",
            {"if-match": _WRONG, "x-amz-rename-source": "/bucket/source"},
            b"",
            True,
        ),
        ("POST UPLOAD", {"if-match": _WRONG}, _PARTS, True),
        ("POST UPLOAD", {"if-none-match": "*"}, _PARTS, False),
        ("DELETE /bucket/a", {"if-match": _WRONG}, b"", True),
        ("DELETE /bucket/a", {"if-match": "*"}, b"", False),
        ("DELETE /bucket/a", {"x-amz-if-match-size": "9"}, b"", True),
        ("DELETE /bucket/a", {"x-amz-if-match-last-modified-time": _DATE}, b"", True),
        ("POST /bucket?delete", {}, _deletion(f"<ETag>{_WRONG}</ETag>"), True),
        ("POST /bucket?delete", {}, _deletion("<Size>9</Size>"), True),
        ("POST /bucket?delete", {}, _deletion("<ETag>*</ETag>"), False),
    ],
)
async def test_a_condition_on_the_contents_of_an_object_needs_get_object(
    place: str, request_line: str, headers: dict[str, str], body: bytes, *, needs_reading: bool
) -> None:
    setting = Setting()
    for target in ("/bucket", "/bucket/a", "/bucket/source"):
        await setting.alice.request("PUT", target)
    upload = await _start_upload(setting.alice)
    await setting.alice.request("PUT", f"{upload}&partNumber=1", b"data")
    method, target = request_line.replace("UPLOAD", upload).split()
    user = await user_below(setting)

    await user.grant(place, _allow("PutObject DeleteObject"), _allow("GetObject", "source"))
    assert _is_denied(await user.client.request(method, target, body, headers)) == needs_reading
    await user.grant(place, _allow("PutObject DeleteObject GetObject"))
    assert not _is_denied(await user.client.request(method, target, body, headers))


@both_places
async def test_if_match_is_authorized_with_the_tags_of_the_existing_object(place: str) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    for team in ("red", "blue"):
        await setting.alice.request("PUT", f"/bucket/{team}", b"", {"x-amz-tagging": f"t={team}"})
    user = await user_below(setting)
    is_red = {"StringEquals": {"s3:ExistingObjectTag/t": "red"}}
    await user.grant(place, _allow("PutObject"), _allow("GetObject", Condition=is_red))

    answers = [
        await user.client.request("PUT", f"/bucket/{team}", b"", {"if-match": _WRONG})
        for team in ("red", "blue")
    ]

    assert [answer.status for answer in answers] == [412, 403]


@both_places
@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize(
    ("action", "names"),
    [
        ("", ""),
        ("GetObjectTagging", "tagging-count"),
        ("GetObjectRetention", "object-lock-mode object-lock-retain-until-date"),
        ("GetObjectLegalHold", "object-lock-legal-hold"),
    ],
)
async def test_a_response_shows_only_the_tags_and_locks_that_the_requester_may_read(
    place: str, method: str, action: str, names: str
) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket", b"", {"x-amz-bucket-object-lock-enabled": "true"})
    await setting.alice.request("PUT", "/bucket/a", b"data", _LOCKED)
    user = await user_below(setting)
    await user.grant(place, _allow(f"GetObject {action}"))

    answer = await user.client.request(method, "/bucket/a")

    assert answer.status == 200
    shown = {name for name in answer.headers if "lock" in name or "tagging" in name}
    assert shown == {f"x-amz-{name}" for name in names.split()}


@both_places
async def test_a_listing_shows_owners_only_with_get_object_acl(place: str) -> None:
    setting = Setting()
    for target in ("/bucket", "/bucket/a"):
        await setting.alice.request("PUT", target)
    user = await user_below(setting)

    for actions, owner_count in (("ListBucket", 0), ("ListBucket GetObjectAcl", 1)):
        await user.grant(place, _allow(actions))
        answer = await user.client.request("GET", "/bucket?list-type=2&fetch-owner=true")
        assert answer.texts("Contents/Key") == ["a"]
        assert len(answer.texts("Contents/Owner/ID")) == owner_count


@both_places
async def test_a_policy_that_requires_encryption_allows_the_parts_of_an_encrypted_upload(
    place: str,
) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    user = await user_below(setting)
    with_keys = replace(setting.node.gateway, encryption=ObjectEncryption(ring(1)))
    user.client.application = make_app(with_keys)
    is_encrypted = {"StringEquals": {"s3:x-amz-server-side-encryption": "AES256"}}
    await user.grant(place, _allow("PutObject", Condition=is_encrypted))
    upload = await _start_upload(user.client, {"x-amz-server-side-encryption": "AES256"})

    part = await user.client.request("PUT", f"{upload}&partNumber=1", b"data")
    completion = await user.client.request("POST", upload, _PARTS)

    assert (part.status, completion.status) == (200, 200)
    assert (await user.client.request("POST", "/bucket/a?uploads")).status == 403


@pytest.mark.parametrize(
    ("headers", "actions"),
    [
        ({"x-amz-acl": "private"}, ""),
        ({"x-amz-acl": "bucket-owner-full-control"}, ""),
        ({"x-amz-acl": "public-read"}, "PutBucketAcl"),
        ({"x-amz-object-ownership": "ObjectWriter"}, "PutBucketOwnershipControls"),
        ({"x-amz-bucket-object-lock-enabled": "false"}, ""),
        (
            {"x-amz-bucket-object-lock-enabled": "true"},
            "PutBucketVersioning PutBucketObjectLockConfiguration",
        ),
    ],
)
async def test_creating_a_bucket_needs_the_actions_of_its_header_values(
    headers: dict[str, str], actions: str
) -> None:
    setting = Setting()
    user = await user_below(setting)
    needed = f"CreateBucket {actions}"
    for missing in needed.split():
        await user.may(_allow(needed.replace(missing, "ListBucket")))
        assert (await user.client.request("PUT", "/bucket", b"", headers)).status == 403
    await user.may(_allow(needed))
    assert (await user.client.request("PUT", "/bucket", b"", headers)).status == 200


async def test_a_bucket_policy_does_not_let_another_account_guess_contents() -> None:
    setting = Setting()
    for target in ("/bucket", "/bucket/a"):
        await setting.alice.request("PUT", target)
    policy = {"Statement": _allow("PutObject", Principal="*")}
    await setting.alice.request("PUT", "/bucket?policy", json.dumps(policy).encode())

    for client in (setting.bob, setting.nobody):
        guess = await client.request("PUT", "/bucket/a", b"", {"if-match": _WRONG})
        assert guess.status == 403


@pytest.mark.parametrize("size_bytes", [20 * 1024 + 1, 1024 * 1024])
async def test_an_oversized_bucket_policy_is_malformed_and_changes_nothing(size_bytes: int) -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    policy = json.dumps({"Statement": _allow("GetObject", Principal="*")}).encode()

    answer = await setting.alice.request("PUT", "/bucket?policy", policy.ljust(size_bytes))

    assert answer.error_code == "MalformedPolicy"
    assert (await setting.alice.request("GET", "/bucket?policy")).status == 404
