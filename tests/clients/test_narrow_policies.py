"""Real clients work as IAM users whose policies allow no more than the clients' manuals ask for."""

import json
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest
from mypy_boto3_s3 import S3Client

from tests.clients.configured import RCLONE_ROOT_OPTIONS, aws_as, rclone_as, restic_as, s3cmd_as
from tests.clients.conftest import ProvideClient
from tests.clients.file_trees import MIB, tree_digests, write_file, write_tree
from tests.clients.locked_environments import AWS_CLI, RCLONE, RESTIC, S3CMD
from tests.support.clients import boto_client
from tests.support.server import Credentials
from tests.support.target import Target

pytestmark = pytest.mark.clients

_BUCKET_ACTIONS = ["s3:ListBucket", "s3:GetBucketLocation"]
_OBJECT_ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]


@pytest.fixture(params=["identity policy", "bucket policy"])
def user(
    request: pytest.FixtureRequest, target: Target, owner_s3: S3Client, bucket: str
) -> Iterator[Credentials]:
    """An IAM user who may list the bucket, and read, write and delete its objects."""
    iam = boto_client(target, "iam", target.owner)
    name = f"narrow-{secrets.token_hex(4)}"
    arn = iam.create_user(UserName=name)["User"]["Arn"]
    key = iam.create_access_key(UserName=name)["AccessKey"]
    is_own = request.param == "identity policy"
    effect = {"Effect": "Allow"} if is_own else {"Effect": "Allow", "Principal": {"AWS": arn}}
    statements = [
        {**effect, "Action": _BUCKET_ACTIONS, "Resource": f"arn:aws:s3:::{bucket}"},
        {**effect, "Action": _OBJECT_ACTIONS, "Resource": f"arn:aws:s3:::{bucket}/*"},
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    if is_own:
        iam.put_user_policy(UserName=name, PolicyName="narrow", PolicyDocument=policy)
    else:
        owner_s3.put_bucket_policy(Bucket=bucket, Policy=policy)
    yield Credentials(name, key["AccessKeyId"], key["SecretAccessKey"])
    if is_own:
        iam.delete_user_policy(UserName=name, PolicyName="narrow")
    iam.delete_access_key(UserName=name, AccessKeyId=key["AccessKeyId"])
    iam.delete_user(UserName=name)


@pytest.fixture
def sent(home: Path) -> dict[str, str]:
    """The digests of the directory `up`, which has a file that needs a multipart upload."""
    digests = write_tree(home / "up", ["a.bin", "folder/b.bin"])
    digests["large.bin"] = write_file(home / "up" / "large.bin", 9 * MIB)
    return digests


def test_the_aws_cli_synchronizes_but_cannot_publish(
    target: Target,
    provide_client: ProvideClient,
    home: Path,
    bucket: str,
    user: Credentials,
    sent: dict[str, str],
) -> None:
    aws = aws_as(target, provide_client(AWS_CLI), home, user)
    aws.run("s3", "sync", "up", f"s3://{bucket}", "--acl", "bucket-owner-full-control")
    aws.run("s3", "sync", f"s3://{bucket}", "down")
    published = aws.attempt("s3", "cp", "up/a.bin", f"s3://{bucket}", "--acl", "public-read")

    assert tree_digests(home / "down") == sent
    assert "AccessDenied" in published.stderr


def test_rclone_synchronizes_with_a_private_acl(
    target: Target,
    provide_client: ProvideClient,
    home: Path,
    bucket: str,
    user: Credentials,
    sent: dict[str, str],
) -> None:
    options = ("--s3-acl", "private", "--s3-no-check-bucket", "--s3-upload-cutoff", "5M")
    rclone = rclone_as(
        target, [*provide_client(RCLONE), *RCLONE_ROOT_OPTIONS, *options], home, user
    )
    rclone.run("sync", "up", f"store:{bucket}/first")
    rclone.run("move", f"store:{bucket}/first", f"store:{bucket}/second")
    rclone.run("sync", f"store:{bucket}/second", "down")

    assert tree_digests(home / "down") == sent


def test_restic_backs_up_and_restores(
    target: Target,
    provide_client: ProvideClient,
    home: Path,
    bucket: str,
    user: Credentials,
    sent: dict[str, str],
) -> None:
    restic = restic_as(target, [*provide_client(RESTIC), "--no-cache"], home, user, bucket)
    restic.run("init")
    restic.run("backup", "up")
    restic.run("restore", "latest", "--target", "down")

    assert tree_digests(next((home / "down").rglob("large.bin")).parent) == sent


def test_s3cmd_synchronizes(
    target: Target,
    provide_client: ProvideClient,
    home: Path,
    bucket: str,
    user: Credentials,
    sent: dict[str, str],
) -> None:
    s3cmd = s3cmd_as(target, provide_client(S3CMD), home, user)
    s3cmd.run("sync", "--acl-private", "up/", f"s3://{bucket}/")
    (home / "down").mkdir()
    s3cmd.run("sync", f"s3://{bucket}/", "down/")

    assert tree_digests(home / "down") == sent
