"""Badges, simulators and warnings agree with what real requests do."""

import re

import pytest

from tests.console.client import ConsoleClient, text_of
from tests.console.html_forms import Form, confirmed, press
from tests.console.people import allow, new_user, policy, unique
from tests.console.servers import client_of, console_url, running_server
from tests.support.server import ALICE

_VERSIONED = {"Status": "Enabled"}


def _simulator(console, kind, name):
    return Form(console, f"/identity/{kind}/detail?name={name}", "/simulate")


def _verdict(form, **fields):
    return text_of(form.save(**fields)).split()[0]


def test_a_bucket_behind_a_public_access_block_is_not_called_public(console, s3, bucket):
    public = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*", Principal="*")
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(public))
    paths = f"/buckets?search={bucket}", f"/buckets/{bucket}", f"/buckets/{bucket}/settings/policy"

    def badges():
        return [bool(re.search(">Public<|bucket is public", console.get(it).text)) for it in paths]

    assert badges() == [True] * 3
    block = {"RestrictPublicBuckets": True}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
    assert badges() == [False] * 3


def test_a_disabled_user_is_denied_and_its_service_keys_are_blocked(console, iam, bucket):
    name = unique("user")
    new_user(iam, allow("s3:*"), name=name)
    owner = f"user={iam.get_user(UserName=name)['User']['Arn'].split(':')[4]}/{name}"
    Form(console, f"/identity/service-keys/edit?{owner}").save(name="app")
    of_user = _simulator(console, "users", name)
    of_bucket = Form(console, f"/buckets/{bucket}/settings/policy", "/simulate")

    def verdicts():
        return _verdict(of_user, resource=f"{bucket}/a"), _verdict(of_bucket, user=name, key="a")

    assert verdicts() == ("Allowed", "Allowed")
    press(console, f"/identity/users/detail?name={name}", "Disable")
    assert verdicts() == ("Denied", "Denied")
    assert "Blocked" in text_of(console.get(f"/identity/service-keys?{owner}"))


def test_a_simulation_has_the_conditions_and_the_bucket_of_a_real_request(
    console, console_server, iam, s3, bucket
):
    name, foreign, arn = unique("user"), unique("foreign"), f"arn:aws:s3:::{bucket}"
    listing = allow("s3:ListBucket", arn, Condition={"StringLike": {"s3:prefix": "a/*"}})
    new_user(iam, listing, allow("s3:GetObject"), name=name)
    denial = allow("s3:GetObject", f"{arn}/secret", Effect="Deny", Principal="*")
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(denial))
    client_of(console_server, "s3", ALICE).create_bucket(Bucket=foreign)
    form = _simulator(console, "users", name)

    assert _verdict(form, action="s3:ListBucket", resource=f"{bucket}/a/") == "Allowed"
    assert _verdict(form, action="s3:ListBucket", resource=f"{bucket}/b/") == "Denied"
    assert _verdict(form, action="getobject", resource=f"s3://{bucket}/a") == "Allowed"
    assert _verdict(form, resource=f"{arn}/secret") == "Denied"
    assert _verdict(form, resource=f"{foreign}/a") == "Denied"
    assert _verdict(form, action="iam:ListUsers") == "Denied"
    assert "needs s3:GetObject" in form.error(action="s3:HeadObject", resource=f"{bucket}/a")
    assert "Did you mean s3:GetObject?" in form.error(action="s3:GetObjct", resource=f"{bucket}/a")
    assert "no bucket named" in form.error(resource="no-such-bucket/a")


def test_roles_and_groups_are_simulated_with_the_bucket_policy(console, iam, s3, bucket):
    name = unique("job")
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}})
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.create_group(GroupName=name)
    own = policy(allow("s3:GetObject", f"arn:aws:s3:::{bucket}/b"))
    iam.put_group_policy(GroupName=name, PolicyName="own", PolicyDocument=own)
    grant = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/a", Principal={"AWS": role})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(grant))
    path = f"/buckets/{bucket}/settings/policy"
    draft = Form(console, path).fields["policy"]

    for kind, expected in (("roles", ["Allowed", "Denied"]), ("groups", ["Denied", "Allowed"])):
        form = _simulator(console, kind, name)
        assert [_verdict(form, resource=f"{bucket}/{key}") for key in "ab"] == expected
    of_bucket = Form(console, path, "/simulate")
    assert _verdict(of_bucket, user=f"role/{name}", key="a", policy=draft) == "Allowed"


def test_a_user_who_cannot_read_the_bucket_policy_gets_no_firm_answer(iam, sign_in, bucket):
    name = unique("user")
    user = sign_in(*new_user(iam, allow(["iam:*", "s3:GetObject"]), name=name))

    result = text_of(_simulator(user, "users", name).save(resource=f"{bucket}/a"))

    assert result.startswith("The outcome is unknown")


def test_a_policy_that_denies_its_author_needs_a_confirmation(iam, sign_in, bucket):
    user, path = sign_in(*new_user(iam, allow("s3:*"))), f"/buckets/{bucket}/settings/policy"
    addition = {"policy": "", "template": "tls", "value": ""}
    text = user.post(f"/identity/editor/statement?bucket={bucket}", json=addition).json()["policy"]

    question = Form(user, path).submit(policy=text)

    assert "open this page, change the policy" in question.json()["text"]
    assert user.get(path).status_code == 200
    confirmed(user, question)
    assert user.get(path).status_code == 403


def test_a_full_quota_says_that_uploads_fail(console, s3, bucket):
    Form(console, f"/buckets/{bucket}/settings/quota").save(size="1", objects="1")
    paths = [f"/buckets/{bucket}{each}" for each in ("", "/objects", "/settings/quota")]

    assert not any("new objects fail" in console.get(path).text for path in paths)
    s3.put_object(Bucket=bucket, Key="a")
    assert all("new objects fail" in console.get(path).text for path in paths)


def test_compression_says_when_the_default_encryption_disables_it(tmp_path):
    config = {"storage": {"encryption": {"master_key": "ab" * 32, "enabled": False}}}
    with running_server(tmp_path, config) as server, ConsoleClient(console_url(server)) as console:
        s3, settings = client_of(server, "s3"), "/buckets/data/settings"
        s3.create_bucket(Bucket="data")
        Form(console.sign_in(), f"{settings}/compression").save(algorithm="zstd")

        def warnings():
            pages = (console.get(f"{settings}/{name}") for name in ("compression", "encryption"))
            return ["has no effect" in page.text for page in pages]

        assert warnings() == [False, False]
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        s3.put_bucket_encryption(Bucket="data", ServerSideEncryptionConfiguration={"Rules": [rule]})
        assert warnings() == [True, True]
        Form(console, f"{settings}/compression").save(compress_encrypted="on")
        assert warnings() == [False, False]


def test_ending_a_replication_gives_a_warning(console, s3, bucket):
    target = unique("target")
    s3.create_bucket(Bucket=target)
    for name in (bucket, target):
        s3.put_bucket_versioning(Bucket=name, VersioningConfiguration=_VERSIONED)
    rule = {"Prefix": "", "Status": "Enabled", "Destination": {"Bucket": f"arn:aws:s3:::{target}"}}
    rules = {"Role": "arn:aws:iam::000000000000:role/replication", "Rules": [rule]}
    s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=rules)

    page = text_of(console.get(f"/buckets/{target}/settings/delete"))
    form = Form(console, f"/buckets/{bucket}/settings/replication")
    question = form.submit(document=form.fields["document"][0].replace("Enabled", "Disabled"))

    assert f"The bucket {bucket} replicates its objects to {target}" in page
    assert f"no longer replicated to {target}" in question.json()["text"]


def test_a_default_retention_warns_about_presigned_uploads(console, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=_VERSIONED)

    question = Form(console, f"/buckets/{bucket}/settings/lock").submit(
        mode="GOVERNANCE", period="1"
    )

    assert "presigned uploads" in question.json()["text"]


@pytest.mark.parametrize(("actions", "is_offered"), [(["Get*", "List*"], False), (["*"], True)])
def test_only_permitted_changes_are_offered(iam, sign_in, bucket, actions, is_offered):
    name = unique("user")
    statement = allow([f"{service}:{it}" for service in ("s3", "iam") for it in actions])
    user = sign_in(*new_user(iam, statement, name=name))

    assert ("Drop to upload" in user.get(f"/buckets/{bucket}/objects").text) == is_offered
    assert ("Add rule" in user.get(f"/buckets/{bucket}/settings/cors").text) == is_offered
    assert ('data-open="create">' in user.get("/identity/users").text) == is_offered
    assert (
        'data-open="attach">' in user.get(f"/identity/users/detail?name={name}").text
    ) == is_offered
