"""Every standard S3 and IAM route refuses a narrow user and a Deny, and audits the refusal.

The routes come from the routers' own tables, so a new route is covered without an entry.
"""

import hashlib
from dataclasses import replace
from urllib.parse import urlencode

import pytest

from rucket.wire.iam.api import IAM_OPERATIONS
from rucket.wire.s3.routing import _TABLE, Level
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import NOW_MS, ROOT
from tests.unit.in_process_client import HOST
from tests.unit.wire.audited_world import World
from tests.unit.wire.iam_client import S3_FULL, document, service_model, trusting
from tests.unit.wire.user_below import user_below

pytestmark = pytest.mark.parametrize(
    "statements",
    [
        [{"Effect": "Allow", "Action": "*", "Resource": "arn:aws:s3:::other*"}],
        [{"Effect": each, "Action": "*", "Resource": "*"} for each in ("Allow", "Deny")],
    ],
    ids=["narrow", "denied"],
)

_PATHS = {
    Level.SERVICE: "/",
    Level.BUCKET: "/data",
    Level.OBJECT: "/data/k",
    Level.CONTROL: "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Adata",
}
_QUERIES = {"list-type": "list-type=2", "uploadId": f"uploadId={'0' * 32}"}
_HEADERS = {
    "GetObjectAttributes": {"x-amz-object-attributes": "ETag"},
    "RenameObject": {"x-amz-rename-source": "data/source"},
}
_AUTHORIZED_BY_BODY = {"PostObject", "DeleteObjects"}
"""These operations take their keys from the body, and have their own tests."""


async def _world(statements):
    world = World()
    for path in ("/data", "/data/k", "/data/source"):
        await world.root.request("PUT", path)
    user = await user_below(world, ROOT.name)
    await user.may(*statements)
    return world, user.client


async def _last_refusal(world):
    record = (await world.requests())[-1]
    is_refused = record["result"]["status"] == 403 and record["decision"] is not None
    return record["request"]["operation"], record["actor"]["name"], is_refused


async def test_every_s3_operation_is_refused_and_audited(statements):
    world, client = await _world(statements)
    account = {"x-amz-account-id": await _account_id(world, client)}
    for (level, method), routes in _TABLE.items():
        for subresource, route in routes.items():
            if route.name in _AUTHORIZED_BY_BODY:
                continue
            query = _QUERIES.get(subresource, subresource.replace("&id", "&id=1"))
            query += "&partNumber=1" if route.name == "UploadPart" else ""
            headers = account if level is Level.CONTROL else _HEADERS.get(route.name, {})
            await client.request(method, f"{_PATHS[level]}?{query}", b"", headers)

            assert await _last_refusal(world) == (route.name, "worker", True)


async def _account_id(world, client):
    await client.request("GET", "/")
    return (await world.requests())[-1]["actor"]["account_id"]


async def test_every_iam_operation_is_refused_and_audited(statements):
    world, client = await _world(statements)
    account_id = await _account_id(world, client)
    credentials = SigningCredentials(
        client.user.access_key_id, client.user.secret_access_key, service="iam"
    )
    values = {
        "AccessKeyId": "A" * 20,
        "AssumeRolePolicyDocument": trusting(account_id),
        "OpenIDConnectProviderArn": f"arn:aws:iam::{account_id}:oidc-provider/id.test",
        "PermissionsBoundary": S3_FULL,
        "PolicyArn": S3_FULL,
        "PolicyDocument": document("Allow", "s3:*"),
        "PolicySourceArn": f"arn:aws:iam::{account_id}:user/other",
        "Status": "Active",
        "Url": "https://id.test",
        "VersionId": "v1",
    }
    lists = {
        "ActionNames": {"ActionNames.member.1": "s3:GetObject"},
        "TagKeys": {"TagKeys.member.1": "a"},
        "Tags": {"Tags.member.1.Key": "a", "Tags.member.1.Value": "b"},
    }
    for name in sorted(IAM_OPERATIONS):
        form, shape = {"Action": name}, service_model().operation_model(name).input_shape
        for member in shape.required_members if shape else ():
            form |= lists.get(member) or {member: values.get(member, "other")}
        body = urlencode(form).encode()
        request = SignedRequest("POST", b"/", b"", {"host": HOST})
        headers = sign_headers(request, credentials, NOW_MS, hashlib.sha256(body).hexdigest())
        await replace(client, user=None).request("POST", "/", body, headers)

        assert await _last_refusal(world) == (name, "worker", True)
