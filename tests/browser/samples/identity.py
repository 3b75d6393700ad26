"""A small team with users, groups, a role, policies and service keys."""

import json

from tests.console.client import ConsoleClient
from tests.console.servers import client_of, console_url
from tests.support.server import RucketProcess

PAGES = [
    f"/identity/{path}"
    for path in """
    users users/detail?name=amara groups groups/detail?name=engineering roles
    roles/detail?name=ci-deploy roles/edit policies policies/edit
    policies/detail?name=arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess service-keys
    service-keys/edit accounts accounts/detail?name=research
    """.split()
]


def _policy(**statement: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def seed(server: RucketProcess) -> None:
    iam = client_of(server, "iam")
    uploads = _policy(Action="s3:PutObject", Resource="arn:aws:s3:::product-images/*")
    arn = iam.create_policy(PolicyName="upload-images", PolicyDocument=uploads)["Policy"]["Arn"]
    for name in ("engineering", "support"):
        iam.create_group(GroupName=name)
    read_only = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    iam.attach_group_policy(GroupName="engineering", PolicyArn=read_only)
    for name in ("amara", "backup-agent", "jonas", "mei"):
        iam.create_user(UserName=name, Tags=[{"Key": "team", "Value": "storefront"}])
        iam.add_user_to_group(UserName=name, GroupName="engineering")
    iam.create_access_key(UserName="amara")
    iam.attach_user_policy(UserName="amara", PolicyArn=arn)
    iam.put_user_policy(UserName="amara", PolicyName="home-folder", PolicyDocument=uploads)
    iam.create_role(
        RoleName="ci-deploy",
        Description="Publishes images from the build pipeline.",
        AssumeRolePolicyDocument=_policy(
            Action="sts:AssumeRole", Principal={"AWS": arn.partition(":policy/")[0] + ":root"}
        ),
    )
    iam.attach_role_policy(RoleName="ci-deploy", PolicyArn=arn)
    with ConsoleClient(console_url(server)) as console:
        console.sign_in()
        for path, fields in (
            ("service-keys/edit", {"name": "nightly-backup", "expiry": "never"}),
            ("service-keys/edit", {"name": "image-resizer", "expiry": "90", "policy": uploads}),
            ("accounts", {"name": "research", "email": "research@example.com"}),
        ):
            console.post(f"/identity/{path}", data=fields).raise_for_status()
