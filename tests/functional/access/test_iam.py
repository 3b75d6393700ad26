"""Users below an account, by the IAM API that every SDK has, and what S3 lets them do."""

from __future__ import annotations

import json
import secrets
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import httpx
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials as BotocoreCredentials
from botocore.exceptions import ClientError

from tests.functional.admin_api import Admin, credentials_of
from tests.support.clients import boto_client, s3_client
from tests.support.raw_http import RawClient
from tests.support.server import Credentials

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.target import Target

S3_FULL = "arn:aws:iam::aws:policy/AmazonS3FullAccess"


class Account:
    """An account, as its root has it."""

    def __init__(self, target: Target, root: Credentials) -> None:
        self.target, self.root = target, root
        self.iam = client("iam", target, root)
        self.s3 = s3_client(target, root)
        self.bucket = f"iam-{secrets.token_hex(6)}"
        self.s3.create_bucket(Bucket=self.bucket)
        self.s3.put_object(Bucket=self.bucket, Key="reports/a", Body=b"a")

    def new_user(self, name: str = "", policy: dict[str, Any] | None = None) -> tuple[str, Any]:
        """Makes a user with an access key; returns the name and an S3 client of theirs."""
        name = name or f"user-{secrets.token_hex(4)}"
        self.iam.create_user(UserName=name)
        if policy is not None:
            document = json.dumps({"Version": "2012-10-17", "Statement": [policy]})
            self.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document)
        key = self.iam.create_access_key(UserName=name)["AccessKey"]
        credentials = Credentials(name, key["AccessKeyId"], key["SecretAccessKey"])
        return name, s3_client(self.target, credentials)


def client(service: str, target: Target, who: Credentials) -> Any:
    """A client of boto3 for another service than S3."""
    return boto_client(target, service, who)


def refusal(call: Any, **parameters: Any) -> str:
    """The code of the error that a call ends with."""
    with pytest.raises(ClientError) as caught:
        call(**parameters)
    return str(caught.value.response["Error"]["Code"])


@pytest.fixture
def account(target: Target, root_credentials: Credentials) -> Iterator[Account]:
    """An account with a bucket and an object."""
    made = Account(target, root_credentials)
    yield made
    for user in made.iam.list_users()["Users"]:
        remove(made.iam, user["UserName"])


def remove(iam: Any, name: str) -> None:
    """Takes a user all they have, and deletes them."""
    for policy in iam.list_user_policies(UserName=name)["PolicyNames"]:
        iam.delete_user_policy(UserName=name, PolicyName=policy)
    for policy in iam.list_attached_user_policies(UserName=name)["AttachedPolicies"]:
        iam.detach_user_policy(UserName=name, PolicyArn=policy["PolicyArn"])
    for key in iam.list_access_keys(UserName=name)["AccessKeyMetadata"]:
        iam.delete_access_key(UserName=name, AccessKeyId=key["AccessKeyId"])
    iam.delete_user(UserName=name)


def test_a_new_user_may_do_nothing(account: Account) -> None:
    """But learn who they are."""
    name, s3 = account.new_user()

    assert refusal(s3.list_buckets) == "AccessDenied"
    assert refusal(s3.create_bucket, Bucket=f"{account.bucket}-2") == "AccessDenied"
    assert refusal(s3.list_objects_v2, Bucket=account.bucket) == "AccessDenied"
    assert refusal(s3.get_object, Bucket=account.bucket, Key="reports/a") == "AccessDenied"
    assert refusal(s3.put_object, Bucket=account.bucket, Key="b", Body=b"b") == "AccessDenied"
    assert refusal(s3.get_bucket_policy, Bucket=account.bucket) == "AccessDenied"
    answer = s3.delete_objects(Bucket=account.bucket, Delete={"Objects": [{"Key": "reports/a"}]})
    assert [error["Code"] for error in answer["Errors"]] == ["AccessDenied"]
    own = account.iam.get_user(UserName=name)["User"]
    assert own["Arn"].endswith(f":user/{name}")


def test_a_policy_lets_a_user_do_what_it_says(account: Account) -> None:
    """And nothing besides; what they make belongs to the account."""
    policy = {
        "Effect": "Allow",
        "Action": ["s3:GetObject", "s3:PutObject", "ec2:RunInstances"],
        "Resource": f"arn:aws:s3:::{account.bucket}/reports/*",
    }
    _, s3 = account.new_user(policy=policy)

    assert s3.get_object(Bucket=account.bucket, Key="reports/a")["Body"].read() == b"a"
    s3.put_object(Bucket=account.bucket, Key="reports/b", Body=b"b")

    assert refusal(s3.put_object, Bucket=account.bucket, Key="b", Body=b"b") == "AccessDenied"
    assert refusal(s3.delete_object, Bucket=account.bucket, Key="reports/a") == "AccessDenied"
    assert refusal(s3.list_buckets) == "AccessDenied"
    owners = {
        entry["Owner"]["ID"] for entry in account.s3.list_objects(Bucket=account.bucket)["Contents"]
    }
    assert owners == {account.s3.list_buckets()["Owner"]["ID"]}


def test_a_policy_of_a_user_can_deny_what_another_allows(account: Account) -> None:
    """Whatever else there is."""
    denial = {"Effect": "Deny", "Action": "s3:Delete*", "Resource": "*"}
    name, s3 = account.new_user(policy=denial)
    account.iam.attach_user_policy(UserName=name, PolicyArn=S3_FULL)

    s3.put_object(Bucket=account.bucket, Key="b", Body=b"b")
    assert refusal(s3.delete_object, Bucket=account.bucket, Key="b") == "AccessDenied"
    assert account.bucket in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]

    account.iam.delete_user_policy(UserName=name, PolicyName="own")
    s3.delete_object(Bucket=account.bucket, Key="b")


def test_changes_to_a_group_and_a_boundary_apply_to_the_next_request(account: Account) -> None:
    iam, (name, s3) = account.iam, account.new_user()
    group, report = f"group-{secrets.token_hex(4)}", {"Bucket": account.bucket, "Key": "reports/a"}
    iam.create_group(GroupName=group)
    iam.attach_group_policy(GroupName=group, PolicyArn=S3_FULL)
    assert refusal(s3.get_object, **report) == "AccessDenied"

    iam.add_user_to_group(GroupName=group, UserName=name)
    s3.put_object(**report, Body=b"b")
    read_only = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    iam.put_user_permissions_boundary(UserName=name, PermissionsBoundary=read_only)
    assert refusal(s3.put_object, **report, Body=b"c") == "AccessDenied"
    iam.update_user(UserName=name, NewUserName=f"{name}-2")
    assert s3.get_object(**report)["Body"].read() == b"b"
    iam.remove_user_from_group(GroupName=group, UserName=f"{name}-2")
    assert refusal(s3.get_object, **report) == "AccessDenied"

    iam.detach_group_policy(GroupName=group, PolicyArn=S3_FULL)
    iam.delete_group(GroupName=group)


def test_a_bucket_lets_in_whom_its_policy_names(account: Account) -> None:
    """A user of the same account by the ARN; the account's name alone lets in none of them."""
    name, s3 = account.new_user()
    arn = account.iam.get_user(UserName=name)["User"]["Arn"]
    root = account.iam.get_user()["User"]["Arn"]

    for principal, is_allowed in ((root, False), (arn, True)):
        statement = {
            "Effect": "Allow",
            "Principal": {"AWS": principal},
            "Action": "s3:GetObject",
            "Resource": f"arn:aws:s3:::{account.bucket}/*",
        }
        document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        account.s3.put_bucket_policy(Bucket=account.bucket, Policy=document)
        if is_allowed:
            s3.get_object(Bucket=account.bucket, Key="reports/a")
        else:
            code = refusal(s3.get_object, Bucket=account.bucket, Key="reports/a")
            assert code == "AccessDenied"


def test_a_bucket_denies_users_what_it_denies_the_account(account: Account) -> None:
    """The root can mend its policy all the same; they can't."""
    _, s3 = account.new_user(policy={"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
    denial = {
        "Effect": "Deny",
        "Principal": "*",
        "Action": ["s3:GetBucketPolicy", "s3:PutBucketPolicy", "s3:DeleteBucketPolicy"],
        "Resource": f"arn:aws:s3:::{account.bucket}",
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": [denial]})
    account.s3.put_bucket_policy(Bucket=account.bucket, Policy=document)

    assert refusal(s3.get_bucket_policy, Bucket=account.bucket) == "AccessDenied"
    assert refusal(s3.delete_bucket_policy, Bucket=account.bucket) == "AccessDenied"
    account.s3.delete_bucket_policy(Bucket=account.bucket)
    assert refusal(s3.get_bucket_policy, Bucket=account.bucket) == "NoSuchBucketPolicy"


@pytest.mark.parametrize("version", ["s3", "s3v4"])
def test_links_and_forms_open_what_their_maker_may(
    account: Account, target: Target, version: str
) -> None:
    """Whoever uses them, and only as long as the maker may."""
    name, _ = account.new_user()
    key = account.iam.create_access_key(UserName=name)["AccessKey"]
    credentials = Credentials(name, key["AccessKeyId"], key["SecretAccessKey"])
    own = s3_client(target, credentials, Config(signature_version=version))
    link = own.generate_presigned_url("get_object", {"Bucket": account.bucket, "Key": "reports/a"})
    form = own.generate_presigned_post(account.bucket, "reports/b")
    everything = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": everything})
    policy = {"UserName": name, "PolicyName": "own"}

    with httpx.Client(trust_env=False) as browser:

        def use() -> list[int]:
            got = browser.get(link)
            sent = browser.post(form["url"], data=form["fields"], files={"file": b"b"})
            return [got.status_code, sent.status_code]

        assert use() == [403, 403]
        account.iam.put_user_policy(**policy, PolicyDocument=document)
        assert use() == [200, 204]
        account.iam.delete_user_policy(**policy)
        assert use() == [403, 403]


def test_locks_are_passed_by_who_may_pass_them(account: Account) -> None:
    """It isn't enough to be let delete versions."""
    locked = f"{account.bucket}-locked"
    account.s3.create_bucket(Bucket=locked, ObjectLockEnabledForBucket=True)
    until = datetime(2060, 1, 1, tzinfo=UTC)
    lock: Any = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}
    put = account.s3.put_object(Bucket=locked, Key="a", Body=b"a", **lock)
    version: Any = {"Bucket": locked, "Key": "a", "VersionId": put["VersionId"]}
    deletion = {"Effect": "Allow", "Action": "s3:DeleteObjectVersion", "Resource": "*"}
    _, deleting = account.new_user(policy=deletion)
    _, passing = account.new_user(
        policy={**deletion, "Action": ["s3:DeleteObjectVersion", "s3:BypassGovernanceRetention"]}
    )

    bypass: Any = {"BypassGovernanceRetention": True}
    assert refusal(deleting.delete_object, **version, **bypass) == "AccessDenied"
    objects: Any = {"Objects": [{"Key": "a", "VersionId": put["VersionId"]}]}
    answer = deleting.delete_objects(Bucket=locked, Delete=objects, **bypass)
    assert [error["Code"] for error in answer["Errors"]] == ["AccessDenied"]
    assert refusal(passing.delete_object, **version) == "AccessDenied"
    passing.delete_object(**version, **bypass)
    account.s3.delete_bucket(Bucket=locked)


def test_an_access_key_that_is_switched_off_opens_nothing(account: Account) -> None:
    """Until it is switched on again. There are two at most, to change from one to the other."""
    name, s3 = account.new_user(policy={"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
    (key,) = account.iam.list_access_keys(UserName=name)["AccessKeyMetadata"]
    switch = {"UserName": name, "AccessKeyId": key["AccessKeyId"]}

    account.iam.update_access_key(**switch, Status="Inactive")
    assert refusal(s3.list_buckets) == "InvalidAccessKeyId"
    account.iam.update_access_key(**switch, Status="Active")
    s3.list_buckets()

    account.iam.create_access_key(UserName=name)
    assert refusal(account.iam.create_access_key, UserName=name) == "LimitExceeded"
    account.iam.delete_access_key(**switch)
    assert refusal(s3.list_buckets) == "InvalidAccessKeyId"


def test_users_of_an_account_that_is_disabled_are_out_with_it(
    target: Target, root_credentials: Credentials
) -> None:
    """And in again once it is enabled."""
    with RawClient(target.endpoint, target.region, root_credentials) as raw:
        admin = Admin(raw)
        name = f"user-{secrets.token_hex(4)}"
        account = Account(target, credentials_of(admin.call("POST", "/users", {"name": name})[1]))
        below, user = account.new_user(
            policy={"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
        )
        object_of_account = {"Bucket": account.bucket, "Key": "reports/a"}
        user.get_object(**object_of_account)

        admin.call("PATCH", f"/users/{name}", {"disabled": True})
        assert refusal(user.get_object, **object_of_account) == "InvalidAccessKeyId"
        admin.call("PATCH", f"/users/{name}", {"disabled": False})

        user.delete_object(**object_of_account)
        account.s3.delete_bucket(Bucket=account.bucket)
        remove(account.iam, below)
        assert admin.call("DELETE", f"/users/{name}")[0] == 204


def test_users_are_listed_changed_and_deleted_as_in_aws(account: Account) -> None:
    """By pages, below paths, with the errors that tools know."""
    iam = account.iam
    names = [f"{letter}-{secrets.token_hex(3)}" for letter in "cab"]
    for name in names:
        iam.create_user(UserName=name, Path="/team/")

    pages = iam.get_paginator("list_users").paginate(
        PathPrefix="/team/", PaginationConfig={"PageSize": 2}
    )
    found = [user["UserName"] for page in pages for user in page["Users"]]
    assert found == sorted(names)
    iam.update_user(UserName=names[0], NewPath="/gone/")
    assert iam.get_user(UserName=names[0])["User"]["Path"] == "/gone/"

    assert refusal(iam.create_user, UserName=names[0].upper()) == "EntityAlreadyExists"
    assert refusal(iam.create_user, UserName="no spaces") == "ValidationError"
    assert refusal(iam.get_user, UserName="nobody") == "NoSuchEntity"
    assert refusal(iam.create_account_alias, AccountAlias="alias") == "InvalidAction"
    iam.create_access_key(UserName=names[0])
    assert refusal(iam.delete_user, UserName=names[0]) == "DeleteConflict"


@pytest.mark.parametrize(
    "changes",
    [
        {"Action": "GetObject"},
        {"Resource": "bucket"},
        {"Principal": "*"},
        {"Effect": "Maybe"},
        {"Condition": {"Bool": {"aws:SecureTransprt": "false"}}},
    ],
)
def test_what_is_no_policy_is_refused(account: Account, changes: dict[str, Any]) -> None:
    """It would let in the wrong people, or keep out nobody."""
    name, _ = account.new_user()
    statement = {"Effect": "Deny", "Action": "s3:*", "Resource": "*", **changes}
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})

    for text in (document, document[:-1]):
        parameters = {"UserName": name, "PolicyName": "own", "PolicyDocument": text}
        code = refusal(account.iam.put_user_policy, **parameters)
        assert code == "MalformedPolicyDocument"


def test_users_administer_others_if_a_policy_lets_them(account: Account, target: Target) -> None:
    """And never get more by it than IAM says: the admin API isn't for them at all."""
    name = f"admin-{secrets.token_hex(4)}"
    account.iam.create_user(UserName=name)
    key = account.iam.create_access_key(UserName=name)["AccessKey"]
    own = client("iam", target, Credentials(name, key["AccessKeyId"], key["SecretAccessKey"]))

    assert refusal(own.list_users) == "AccessDenied"
    assert refusal(own.get_user) == "AccessDenied"
    assert refusal(own.attach_user_policy, UserName=name, PolicyArn=S3_FULL) == "AccessDenied"

    account.iam.attach_user_policy(
        UserName=name, PolicyArn="arn:aws:iam::aws:policy/IAMReadOnlyAccess"
    )
    assert own.get_user()["User"]["UserName"] == name
    assert refusal(own.create_user, UserName="other") == "AccessDenied"


def test_an_administrator_can_be_kept_from_more_than_they_have(
    account: Account, target: Target
) -> None:
    """By what they attach, and where they move users to: a denial that never fits would be none."""
    name = f"admin-{secrets.token_hex(4)}"
    account.iam.create_user(UserName=name)
    key = account.iam.create_access_key(UserName=name)["AccessKey"]
    own = client("iam", target, Credentials(name, key["AccessKeyId"], key["SecretAccessKey"]))
    full = "arn:aws:iam::aws:policy/AdministratorAccess"
    statements = [
        {"Effect": "Allow", "Action": "iam:*", "Resource": "*"},
        {
            "Effect": "Deny",
            "Action": "iam:AttachUserPolicy",
            "Resource": "*",
            "Condition": {"ArnEquals": {"iam:PolicyARN": full}},
        },
        {"Effect": "Deny", "Action": "iam:*", "Resource": "arn:aws:iam::*:user/heads/*"},
    ]
    policy = {"UserName": name, "PolicyName": "own"}
    document = json.dumps({"Version": "2012-10-17", "Statement": statements})
    account.iam.put_user_policy(**policy, PolicyDocument=document)

    assert refusal(own.attach_user_policy, UserName=name, PolicyArn=full) == "AccessDenied"
    own.attach_user_policy(UserName=name, PolicyArn=S3_FULL)
    assert refusal(own.update_user, UserName=name, NewPath="/heads/") == "AccessDenied"
    own.update_user(UserName=name, NewPath="/hands/")

    typing_error = document.replace("PolicyARN", "PolicyArm")
    code = refusal(account.iam.put_user_policy, **policy, PolicyDocument=typing_error)
    assert code == "MalformedPolicyDocument"


def test_policies_that_everybody_has_can_be_read(account: Account) -> None:
    """As tools do that show what a user may."""
    policy = account.iam.get_policy(PolicyArn=S3_FULL)["Policy"]
    which = {"PolicyArn": S3_FULL, "VersionId": policy["DefaultVersionId"]}

    version = account.iam.get_policy_version(**which)["PolicyVersion"]

    assert version["Document"]["Statement"][0]["Action"][0] == "s3:*"
    assert version["IsDefaultVersion"]
    assert refusal(account.iam.get_policy_version, **{**which, "VersionId": "v9"}) == "NoSuchEntity"


@pytest.mark.parametrize(
    ("body", "is_signed", "code"),
    [
        ("", True, "InvalidAction"),
        ('{"Action": "ListUsers"}', True, "InvalidAction"),
        ("Action=%ff", True, "ValidationError"),
        (f"Action=ListUsers&Marker={'a' * 530_000}", True, "MaxMessageLengthExceeded"),
        ("Action=ListUsers", False, "MissingAuthenticationToken"),
    ],
    ids=["nothing", "json", "not-utf-8", "too-long", "unsigned"],
)
def test_requests_that_are_wrong_are_told_so(
    target: Target, root_credentials: Credentials, body: str, code: str, *, is_signed: bool
) -> None:
    """In the form that SDKs read, though no SDK would send them."""
    request = AWSRequest("POST", f"{target.endpoint}/", data=body.encode())
    if is_signed:
        key = root_credentials.access_key, root_credentials.secret_key
        SigV4Auth(BotocoreCredentials(*key), "iam", target.region).add_auth(request)

    with httpx.Client(trust_env=False) as sender:
        answer = sender.post(request.url, content=request.data, headers=dict(request.headers))

    assert answer.status_code in (400, 403)
    assert "<ErrorResponse" in answer.text
    assert f"<Code>{code}</Code>" in answer.text


def test_everybody_learns_who_they_are(account: Account, target: Target) -> None:
    """As `aws sts get-caller-identity` asks."""
    name, _ = account.new_user()
    key = account.iam.create_access_key(UserName=name)["AccessKey"]
    who = Credentials(name, key["AccessKeyId"], key["SecretAccessKey"])

    root = client("sts", target, account.root).get_caller_identity()
    own = client("sts", target, who).get_caller_identity()

    assert root["Arn"] == f"arn:aws:iam::{root['Account']}:root"
    assert own["Arn"] == f"arn:aws:iam::{root['Account']}:user/{name}"
    wrong = Credentials(name, key["AccessKeyId"], "wrong" * 8)
    assert refusal(client("sts", target, wrong).get_caller_identity) == "SignatureDoesNotMatch"
    nobody = Credentials(name, "RKIANOBODY", "wrong" * 8)
    assert refusal(client("sts", target, nobody).get_caller_identity) == "InvalidClientTokenId"


def test_who_is_below_an_account_goes_with_its_root(
    target: Target, root_credentials: Credentials
) -> None:
    """And isn't there again when the root is."""
    name = f"root-{secrets.token_hex(4)}"
    with RawClient(target.endpoint, target.region, root_credentials) as raw:
        admin = Admin(raw)
        _, made = admin.call("POST", "/users", {"name": name})
        account = client("iam", target, credentials_of(made))
        account.create_user(UserName="below")
        key = account.create_access_key(UserName="below")["AccessKey"]
        below = Credentials("below", key["AccessKeyId"], key["SecretAccessKey"])
        _, listed = admin.call("GET", "/users")

        assert admin.call("DELETE", f"/users/{name}")[0] == 204

        assert [user["name"] for user in listed["users"] if "below" in user["name"]] == []
        assert refusal(s3_client(target, below).list_buckets) == "InvalidAccessKeyId"
        again = {"name": name, "canonical_id": made["canonical_id"]}
        _, made_again = admin.call("POST", "/users", again)
        assert made_again["account_id"] == made["account_id"]
        assert client("iam", target, credentials_of(made_again)).list_users()["Users"] == []
        admin.call("DELETE", f"/users/{name}")


def test_a_policy_cannot_allow_a_user_who_does_not_exist(account: Account) -> None:
    account_id = account.iam.get_user()["User"]["Arn"].split(":")[4]
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": f"arn:aws:iam::{account_id}:user/nobody-has-this-name"},
        "Action": "s3:GetObject",
        "Resource": f"arn:aws:s3:::{account.bucket}/*",
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})

    code = refusal(account.s3.put_bucket_policy, Bucket=account.bucket, Policy=document)

    assert code == "MalformedPolicy"
