"""What the documents of a bucket say is in force, or refused: nothing of it is dropped."""

from __future__ import annotations

import base64
import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.wire.app import make_app
from tests.unit.fakes import ALICE
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer

EXPIRATION = "<Status>Enabled</Status><Expiration><Days>1</Days></Expiration>"
ENCRYPTION = "ServerSideEncryptionConfiguration"
BLOCKING = (
    "<Rule><BlockedEncryptionTypes><EncryptionType>{}</EncryptionType></BlockedEncryptionTypes>"
    "</Rule>"
)
ABORT = "AbortIncompleteMultipartUpload"
NEWER = (
    "<NoncurrentVersionExpiration><NewerNoncurrentVersions>{}</NewerNoncurrentVersions>"
    "</NoncurrentVersionExpiration>"
)
RETENTION = "<DefaultRetention><Mode>GOVERNANCE</Mode><Days>7</Days></DefaultRetention>"
COPY_SOURCE = "x-amz-copy-source"
MINIMUM_SIZE = "x-amz-transition-default-minimum-object-size"


async def put(setting: Setting, target: str, root: str, content: str, **headers: str) -> Answer:
    """Sends a document as Alice."""
    document = f"<{root}>{content}</{root}>".encode()
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return await setting.alice.request("PUT", target, document, named)


async def test_a_bucket_is_made_with_its_tags() -> None:
    """As the newest SDKs and CloudFormation make it."""
    setting = Setting()
    tag = "<Tags><Tag><Key>team</Key><Value>blue</Value></Tag></Tags>"
    made = await put(setting, "/bucket", "CreateBucketConfiguration", tag)

    found = await setting.alice.request("GET", "/bucket?tagging")

    assert made.headers["x-amz-bucket-arn"] == "arn:aws:s3:::bucket"
    assert b"<Tag><Key>team</Key><Value>blue</Value></Tag>" in found.body


async def test_tags_of_which_none_are_left_are_none() -> None:
    """Clients take the last one away by an empty set."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    tag = "<Tag><Key>team</Key><Value>blue</Value></Tag>"
    for tags in (tag, ""):
        await put(setting, "/bucket?tagging", "Tagging", f"<TagSet>{tags}</TagSet>")

    assert (await setting.alice.request("GET", "/bucket?tagging")).error_code == "NoSuchTagSet"


@pytest.mark.parametrize(
    ("tags", "status"),
    [("a=1,b=2", 400), ("a;b=2", 400), ("gr%C3%B6%C3%9Fe=5+%2B-=._:/@", 200), ("a=", 200)],
)
async def test_tags_have_the_characters_that_s3_takes(tags: str, status: int) -> None:
    """Tags parted by commas would be one, with a strange value."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")

    answer = await setting.alice.request("PUT", "/bucket/key", b"", {"x-amz-tagging": tags})

    assert answer.status == status


@pytest.mark.parametrize(
    ("subresource", "root", "content"),
    [
        ("lifecycle", "LifecycleConfiguration", f"<Rule><Filter/>{EXPIRATION}<New>1</New></Rule>"),
        ("cors", "CORSConfiguration", "<CORSRule><AllowedOrigins>*</AllowedOrigins></CORSRule>"),
        ("publicAccessBlock", "PublicAccessBlockConfiguration", "<BlockAll>true</BlockAll>"),
    ],
)
async def test_an_unknown_element_is_refused(subresource: str, root: str, content: str) -> None:
    """Whoever writes one means something by it, and S3 gets new ones."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")

    answer = await put(setting, f"/bucket?{subresource}", root, content)

    assert (answer.status, answer.error_code) == (501, "NotImplemented")


async def test_a_lifecycle_rule_says_which_objects_it_is_about() -> None:
    """A forgotten filter would remove all of them."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    root, target = "LifecycleConfiguration", "/bucket?lifecycle"

    forgotten = await put(setting, target, root, f"<Rule>{EXPIRATION}</Rule>")
    empty = await put(setting, target, root, f"<Rule><Filter/>{EXPIRATION}</Rule>")

    assert (forgotten.error_code, empty.status) == ("MalformedXML", 200)


@pytest.mark.parametrize(
    "condition",
    [
        "<Tag><Key>a</Key><Value>b</Value></Tag>",
        "<And><Prefix>a</Prefix><Tag><Key>a</Key><Value>b</Value></Tag></And>",
        "<ObjectSizeGreaterThan>5</ObjectSizeGreaterThan>",
    ],
    ids=["tag", "prefix and tag", "size"],
)
@pytest.mark.parametrize(
    "action",
    [
        f"<{ABORT}><DaysAfterInitiation>1</DaysAfterInitiation></{ABORT}>",
        "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
    ],
    ids=["uploads", "markers"],
)
async def test_what_has_neither_tags_nor_size_is_not_chosen_by_them(
    condition: str, action: str
) -> None:
    """A rule for some objects would end every upload in the bucket."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    rule = f"<Rule><Filter>{condition}</Filter><Status>Enabled</Status>{action}</Rule>"

    answer = await put(setting, "/bucket?lifecycle", "LifecycleConfiguration", rule)

    assert (answer.status, answer.error_code) == (400, "InvalidRequest")


@pytest.mark.parametrize(
    ("found", "action", "code"),
    [
        ("", "<NoncurrentVersionExpiration/>", "MalformedXML"),
        ("", NEWER.format(0), "InvalidArgument"),
        ("", NEWER.format(-1), "InvalidArgument"),
        ("<And/>", "<Expiration><Days>1</Days></Expiration>", "MalformedXML"),
    ],
    ids=["no days", "none kept", "fewer than none kept", "nothing to filter by"],
)
async def test_a_lifecycle_rule_leaves_nothing_out(found: str, action: str, code: str) -> None:
    """A template that isn't filled in would remove all there is."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    rule = f"<Rule><Filter>{found}</Filter><Status>Enabled</Status>{action}</Rule>"

    answer = await put(setting, "/bucket?lifecycle", "LifecycleConfiguration", rule)

    assert (answer.status, answer.error_code) == (400, code)


@pytest.mark.parametrize("content", ["", f"<Rule>{RETENTION}</Rule>"], ids=["empty", "rule alone"])
async def test_nobody_locks_a_bucket_without_saying_so(content: str) -> None:
    """It can't be undone; and an empty document would take the default retention away."""
    setting = Setting()
    lock = {"x-amz-bucket-object-lock-enabled": "true"}
    await setting.alice.request("PUT", "/bucket", headers=lock)
    root, target = "ObjectLockConfiguration", "/bucket?object-lock"
    enabled = f"<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{RETENTION}</Rule>"
    assert (await put(setting, target, root, enabled)).status == 200

    answer = await put(setting, target, root, content)

    assert (answer.status, answer.error_code) == (400, "MalformedXML")
    found = await setting.alice.request("GET", target)
    assert found.texts("Rule/DefaultRetention/Days") == ["7"]


async def test_whoever_makes_an_object_is_told_how_long_it_stays() -> None:
    """However it is made; and when an upload ends that isn't completed."""
    setting = Setting()
    alice = setting.alice
    await alice.request("PUT", "/bucket")
    days = "<DaysAfterInitiation>2</DaysAfterInitiation>"
    rule = f"<Rule><ID>a b</ID><Filter/>{EXPIRATION}<{ABORT}>{days}</{ABORT}></Rule>"
    assert (await put(setting, "/bucket?lifecycle", "LifecycleConfiguration", rule)).status == 200

    made = [await alice.request("PUT", "/bucket/key", b"x")]
    made.append(await alice.request("PUT", "/bucket/copy", b"", {COPY_SOURCE: "/bucket/key"}))
    begun = await alice.request("POST", "/bucket/big?uploads")
    upload = f"/bucket/big?uploadId={begun.texts('UploadId')[0]}"
    part = await alice.request("PUT", f"{upload}&partNumber=1", b"x")
    listed = await alice.request("GET", upload)
    body = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    document = f"<CompleteMultipartUpload>{body}</CompleteMultipartUpload>".encode()
    made.append(await alice.request("POST", upload, document))

    assert {answer.headers["x-amz-expiration"] for answer in made} == {
        'expiry-date="Thu, 16 Nov 2023 00:00:00 GMT", rule-id="a%20b"'
    }
    for answer in (begun, listed):
        assert answer.headers["x-amz-abort-date"] == "Fri, 17 Nov 2023 00:00:00 GMT"
        assert answer.headers["x-amz-abort-rule-id"] == "a%20b"


@pytest.mark.parametrize("size", ["all_storage_classes_128K", "varies_by_storage_class", None])
async def test_the_minimum_size_of_transitions_comes_back(size: str | None) -> None:
    """Terraform and Pulumi wait for it."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    headers = {} if size is None else {MINIMUM_SIZE: size}
    rule = f"<Rule><Filter/>{EXPIRATION}</Rule>"

    answer = await put(setting, "/bucket?lifecycle", "LifecycleConfiguration", rule, **headers)
    found = await setting.alice.request("GET", "/bucket?lifecycle")

    assert (answer.status, found.status) == (200, 200)
    wanted = size or "all_storage_classes_128K"
    assert answer.headers[MINIMUM_SIZE] == found.headers[MINIMUM_SIZE] == wanted
    assert b"Transition" not in found.body


async def test_a_copy_onto_itself_encrypts_as_the_bucket_says_by_now() -> None:
    """Nothing else of the object has to change."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/key", b"body")
    source = {"x-amz-copy-source": "bucket/key"}
    before = await setting.alice.request("PUT", "/bucket/key", b"", source)
    await put(setting, "/bucket?encryption", ENCRYPTION, BLOCKING.format("NONE"))

    after = await setting.alice.request("PUT", "/bucket/key", b"", source)

    assert (before.status, after.status) == (400, 200)


async def test_a_bucket_may_refuse_customers_keys() -> None:
    """Of new objects; it needn't say how others are encrypted."""
    key = b"k" * 32
    prefix = "x-amz-server-side-encryption-customer-"
    with_key = {
        f"{prefix}algorithm": "AES256",
        f"{prefix}key": base64.b64encode(key).decode(),
        f"{prefix}key-md5": base64.b64encode(hashlib.md5(key).digest()).decode(),
    }

    setting = Setting()
    settings = replace(setting.node.gateway.settings, customer_keys_without_tls=True)
    gateway = replace(setting.node.gateway, settings=settings)
    setting.alice = Client(make_app(gateway), ALICE)
    await setting.alice.request("PUT", "/bucket")
    statuses = []
    for kind in ("NONE", "SSE-C"):
        rule = BLOCKING.format(kind)
        assert (await put(setting, "/bucket?encryption", ENCRYPTION, rule)).status == 200
        answer = await setting.alice.request("PUT", "/bucket/key", b"body", with_key)
        statuses.append(answer.status)
    found = await setting.alice.request("GET", "/bucket?encryption")

    assert statuses == [200, 403]
    assert b"<EncryptionType>SSE-C</EncryptionType>" in found.body
    assert (await setting.alice.request("GET", "/bucket/key", b"", with_key)).body == b"body"
