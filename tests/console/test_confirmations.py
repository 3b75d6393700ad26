"""The server asks before it stores a change that deletes, publishes or locks data."""

import pytest

from rucket.console.pages.buckets.effects import confirmation_for
from rucket.console.revisions import revision_of
from tests.console.html_forms import Form, confirmed
from tests.console.people import allow, policy

_EXPIRE = "<Expiration><Days>1</Days></Expiration>"
_PURGE = (
    "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>"
)
_PUBLIC = allow("s3:GetObject", "arn:aws:s3:::data/*", Principal="*")
_DENY = {**_PUBLIC, "Effect": "Deny", "Resource": "arn:aws:s3:::data/secret/*"}
_GRANT = "<Grantee><URI>groups/global/AllUsers</URI></Grantee><Permission>WRITE</Permission>"


def _rule(content, status="Enabled"):
    return f'<L xmlns="urn:s3"><Rule><Status>{status}</Status>{content}</Rule></L>'


@pytest.mark.parametrize(
    ("name", "old", "new", "effect"),
    [
        ("lifecycle", "", _rule(f"<Filter><And><Prefix/></And></Filter>{_EXPIRE}"), "1 day after"),
        ("lifecycle", _rule(_EXPIRE, "Disabled"), _rule(_EXPIRE), "Every object in the bucket"),
        ("lifecycle", "", _rule(f"<Prefix>a/</Prefix>{_PURGE}"), "under a/, all previous versions"),
        ("lifecycle", "", _rule("<Expiration><Date>2020-01-01</Date></Expiration>"), "2020-01-01"),
        ("lifecycle", "", _rule(f"<Prefix>a/</Prefix>{_EXPIRE}"), None),
        ("lifecycle", _rule(_EXPIRE), _rule(f"<ID>renamed</ID>{_EXPIRE}"), None),
        ("policy", "", policy(_PUBLIC), "can download objects in data/*"),
        ("policy", policy(_PUBLIC, _DENY), policy(_PUBLIC), "data/secret/*"),
        ("policy", policy(_PUBLIC), policy(_DENY, _PUBLIC), None),
        ("policy", "", "{", None),
        ("acl", "", f"<A><Grant>{_GRANT}</Grant></A>", "overwrite and delete"),
        ("object-lock", "", "<O><Mode>COMPLIANCE</Mode><Years>30</Years></O>", "for 30 years"),
    ],
)
def test_only_a_new_dangerous_effect_needs_a_confirmation(name, old, new, effect):
    question = confirmation_for("data", name, old, new)

    assert question is None if effect is None else effect in question.text


@pytest.mark.parametrize(
    "empty_filter", [{"tags": "\r\n"}, {"larger_than": "0"}, {"smaller_than": " "}]
)
def test_a_confirmation_covers_only_the_rule_that_it_described(console, s3, bucket, empty_filter):
    path = f"/buckets/{bucket}/settings/lifecycle/rule"
    fields = {"enabled": "on", "expire_days": "30", **empty_filter}

    question = console.post(path, data=fields)
    headers = {"x-rucket-confirmed": question.json()["token"]}
    changed = console.post(path, data={**fields, "expire_days": "3"}, headers=headers)

    assert (question.status_code, changed.status_code) == (409, 409)
    confirmed(console, question)
    (rule,) = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert rule["Expiration"] == {"Days": 30}


def test_a_compliance_retention_is_confirmed_with_its_date_and_period(console, bucket):
    fields = {"mode": "COMPLIANCE", "until": "2207-01-02T03:04"}

    question = console.post(f"/buckets/{bucket}/objects/retention?key=a", data=fields).json()

    assert "2207-01-02 03:04 UTC" in question["text"]
    assert question["title"].endswith(" years?")


def test_the_public_access_block_shows_its_real_state(console, s3, bucket):
    path = f"/buckets/{bucket}/settings/public-access"
    assert Form(console, path).fields.keys() == {"revision"}
    assert "placeholder" not in console.get(f"{path}/xml").text

    assert Form(console, path).submit(IgnorePublicAcls="on").status_code == 204
    question = Form(console, path).submit(IgnorePublicAcls="").json()

    assert "Ignore public ACLs" in question["text"]
    block = s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]
    assert [name for name, is_on in block.items() if is_on] == ["IgnorePublicAcls"]


def test_a_confirmed_public_policy_lifts_only_the_block_that_it_needs(console, s3, bucket):
    acls = {"BlockPublicAcls": True, "IgnorePublicAcls": True}
    policies = {"BlockPublicPolicy": True, "RestrictPublicBuckets": True}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=acls | policies)
    text = policy(allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*", Principal="*"))
    fields = {"policy": text, "revision": revision_of("")}

    question = console.post(f"/buckets/{bucket}/settings/policy", data=fields)
    assert "Block new public policies" in question.text
    confirmed(console, question)

    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    block = s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]
    assert block == acls | dict.fromkeys(policies, False)
