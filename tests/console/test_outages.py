"""The console of a region whose peer does not confirm changes."""

from contextlib import ExitStack

from tests.console.client import ConsoleClient, text_of
from tests.console.servers import console_url, with_console
from tests.support.clients import boto_client
from tests.support.machine import admin_json
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT

_POLICY = '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", %s}]}'
_ALLOW = _POLICY % '"Action": "s3:*", "Resource": "*"'
_TRUST = _POLICY % '"Action": "sts:AssumeRole", "Principal": {"AWS": "*"}'


def test_deleting_a_user_or_a_role_ends_its_access_although_its_policies_stay(tmp_path):
    regions = Regions(tmp_path)
    near = regions.servers[NAMES[0]]
    with ExitStack() as stack:
        with_console(near)
        regions.start(stack)
        iam = boto_client(near, "iam")
        account = iam.create_user(UserName="app")["User"]["Arn"].split(":")[4]
        iam.put_user_policy(UserName="app", PolicyName="all", PolicyDocument=_ALLOW)
        for _ in range(2):
            iam.create_access_key(UserName="app")
        owner = "--user", f"{account}/app"
        admin_json(near, "admin", "service-key", "create", *owner)
        iam.create_role(RoleName="job", AssumeRolePolicyDocument=_TRUST)
        iam.put_role_policy(RoleName="job", PolicyName="all", PolicyDocument=_ALLOW)
        console = stack.enter_context(ConsoleClient(console_url(near)))
        console.sign_in(ROOT.access_key, ROOT.secret_key)
        admin_json(near, "admin", "job", "pause", "region-replication")

        user = text_of(console.post("/identity/users/delete?name=app"))
        role = text_of(console.post("/identity/roles/delete?name=job"))

        assert "All access keys and service keys of the user were deleted" in user
        assert iam.list_access_keys(UserName="app")["AccessKeyMetadata"] == []
        assert "access_key_id" not in str(admin_json(near, "admin", "service-key", "list", *owner))
        assert "The sessions of the role were revoked" in role
