"""`up` leaves a team's own resources alone. `make opentofu-test` uses the real AWS provider."""

import json
from contextlib import closing

import boto3
import pytest

from tests.deploy.project import create_bucket, s3_client
from tests.deploy.team import TeamStack

ALLOW = {"Effect": "Allow", "Action": "s3:*Object", "Resource": "arn:aws:s3:::thumbnails/*"}


@pytest.mark.slow
def test_up_leaves_the_bucket_and_the_key_of_a_team_alone(project):
    stack = TeamStack(project)
    (account,) = stack.outputs["users"]["media-team"]
    create_bucket(s3_client(stack.outputs, account), "thumbnails")
    iam = boto3.client(
        "iam",
        stack.outputs["s3_region"],
        endpoint_url=stack.outputs["endpoints"][0],
        **{f"aws_{name}": value for name, value in account.items()},
    )
    with closing(iam):
        iam.create_user(UserName="thumbnailer")
        policy = json.dumps({"Version": "2012-10-17", "Statement": [ALLOW]})
        iam.put_user_policy(UserName="thumbnailer", PolicyName="app", PolicyDocument=policy)
        key = iam.create_access_key(UserName="thumbnailer")["AccessKey"]

    stack.assert_up_leaves_the_team_alone(
        {"access_key_id": key["AccessKeyId"], "secret_access_key": key["SecretAccessKey"]}
    )
