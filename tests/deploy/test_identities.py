"""The manual's stack with groups, roles, policies and a provider, with the real engine."""

import json

import boto3
import yaml

from tests.support.server import free_ports
from tests.support.sign_on_page import blocks


def test_identities_are_created_repaired_edited_and_removed(project):
    (text,) = blocks("yaml", "../reference/stacks.md")["Identities in a stack"]
    topology = yaml.safe_load(text)["config"]["rucket:topology"] | {"data": "delete"}
    (region,) = topology["regions"]
    region["nodes"][0] |= dict(zip(("port", "metrics_port"), free_ports(2), strict=True))
    project.declare(topology)

    project.pulumi("up", "--yes", "--skip-preview")

    project.pulumi("preview", "--refresh", "--expect-no-changes")
    outputs = json.loads(project.pulumi("stack", "output", "regions", "--show-secrets", "-j").out)[
        "eu"
    ]
    iam = boto3.client(
        "iam",
        endpoint_url=outputs["endpoints"][0],
        region_name="eu",
        aws_access_key_id=outputs["access_key_id"],
        aws_secret_access_key=outputs["secret_access_key"],
    )
    assert project.settings("eu", "eu-1")["auth"]["issuers"][0]["audiences"] == ["rucket"]
    role = iam.get_role(RoleName="ci")["Role"]
    assert role["MaxSessionDuration"] == 7200
    assert outputs["roles"] == {"ci": role["Arn"]}

    iam.remove_user_from_group(GroupName="analysts", UserName="dana")
    del region["policies"], region["oidc_providers"], region["users"][0]["boundary"]
    del region["groups"][0]["policies"], region["roles"][0]["policies"]
    del region["roles"][0]["trust_policy"]["Statement"][0]
    project.declare(topology)
    project.pulumi("up", "--yes", "--skip-preview", "--refresh")

    assert [user["UserName"] for user in iam.get_group(GroupName="analysts")["Users"]] == ["dana"]
    assert iam.get_role(RoleName="ci")["Role"]["RoleId"] == role["RoleId"]
    assert iam.list_policies(Scope="Local")["Policies"] == []
    assert iam.list_open_id_connect_providers()["OpenIDConnectProviderList"] == []
