"""An IAM client for an application in memory, which checks responses against botocore's model."""

from __future__ import annotations

import hashlib
import json
from functools import cache, partial
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode
from xml.etree import ElementTree as ET

import botocore.session
from botocore.parsers import create_parser
from botocore.serialize import create_serializer

from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ALICE
from tests.unit.in_process_client import HOST, Client
from tests.unit.wire.app_setting import Records

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.service.context import ServiceContext

S3_FULL = "arn:aws:iam::aws:policy/AmazonS3FullAccess"


class IamError(Exception):
    """An error response. The text starts with the code."""


@cache
def service_model() -> Any:
    """Returns botocore's description of IAM."""
    return botocore.session.get_session().get_service_model("iam")


def document(effect: str, action: str | list[str], resource: str = "*", **condition: Any) -> str:
    """Builds a policy with one statement."""
    statement = {"Effect": effect, "Action": action, "Resource": resource}
    statements = [{**statement, "Condition": condition} if condition else statement]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def trusting(principal: str) -> str:
    """Builds a trust policy."""
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


class Iam:
    """Each attribute that starts with a capital letter is an action."""

    def __init__(
        self,
        gateway: ServiceContext,
        key_id: str = ALICE.access_key_id,
        secret: str = ALICE.secret_access_key,
    ) -> None:
        self.gateway, self.key_id, self._secret = gateway, key_id, secret
        self._client = Client(make_app(gateway, Records()), None)

    def __getattr__(self, action: str) -> Callable[..., Awaitable[Any]]:
        return partial(self.call, action)

    def at(self, gateway: ServiceContext) -> Iam:
        """Returns a client with the same key for another region."""
        return Iam(gateway, self.key_id, self._secret)

    async def call(self, action: str, **parameters: Any) -> Any:
        """Returns the parsed result, or raises `IamError`."""
        operation = service_model().operation_model(action)
        serializer = create_serializer("query", include_validation=False)
        body = await self.send(**serializer.serialize_to_request(parameters, operation)["body"])
        result = ET.fromstring(body).find(f"{{*}}{action}Result")
        if operation.output_shape is not None:
            _assert_matches(result, operation.output_shape)
        response = {"status_code": 200, "headers": {}, "body": body}
        parsed = create_parser("query").parse(response, operation.output_shape)
        del parsed["ResponseMetadata"]
        return parsed

    async def send(self, **form: Any) -> bytes:
        """Sends a form and returns the body of the response, or raises `IamError`."""
        body = urlencode(form).encode()
        headers = sign_headers(
            SignedRequest("POST", b"/", b"", {"host": HOST}),
            SigningCredentials(self.key_id, self._secret, service="iam"),
            self.gateway.clock.wall_ms(),
            hashlib.sha256(body).hexdigest(),
        )
        response = await self._client.request("POST", "/", body, headers)
        if response.status != 200:
            error = ET.fromstring(response.body)
            raise IamError(f"{error.findtext('.//{*}Code')}: {error.findtext('.//{*}Message')}")
        return response.body

    async def error_of(self, action: str, **parameters: Any) -> str:
        """Returns the error code of a call, or an empty string if the call succeeds."""
        try:
            await self.call(action, **parameters)
        except IamError as error:
            return str(error).partition(":")[0]
        return ""

    async def all_of(self, action: str, name: str, **parameters: Any) -> list[Any]:
        """Returns the members of a list from all pages."""
        members: list[Any] = []
        while True:
            page = await self.call(action, **parameters)
            assert len(page[name]) <= parameters.get("MaxItems", 100)
            members += page[name]
            if not page["IsTruncated"]:
                return members
            parameters["Marker"] = page["Marker"]

    async def new_user(self, name: str, *documents: str, **parameters: Any) -> Iam:
        """Creates a user with inline policies and a key, and returns the user's client."""
        await self.CreateUser(UserName=name, **parameters)
        for number, text in enumerate(documents):
            await self.PutUserPolicy(UserName=name, PolicyName=f"p{number}", PolicyDocument=text)
        key = (await self.CreateAccessKey(UserName=name))["AccessKey"]
        return Iam(self.gateway, key["AccessKeyId"], key["SecretAccessKey"])

    async def new_policy(self, name: str, text: str, **parameters: Any) -> str:
        """Creates a managed policy and returns its ARN."""
        created = await self.CreatePolicy(PolicyName=name, PolicyDocument=text, **parameters)
        return str(created["Policy"]["Arn"])

    async def new_role(self, name: str, **parameters: Any) -> Any:
        """Creates a role and returns its description."""
        parameters.setdefault("AssumeRolePolicyDocument", trusting("123456789012"))
        return (await self.CreateRole(RoleName=name, **parameters))["Role"]

    async def may_list(self) -> set[str]:
        """Returns which of users, groups and roles this client is allowed to list."""
        return {
            each for each in ("Users", "Groups", "Roles") if not await self.error_of(f"List{each}")
        }


def _assert_matches(element: Any, shape: Any) -> None:
    names = [child.tag.partition("}")[2] for child in element]
    if shape.type_name == "structure":
        assert set(shape.required_members) <= set(names) <= set(shape.members), (shape.name, names)
        for name, child in zip(names, element, strict=True):
            _assert_matches(child, shape.members[name])
    elif shape.type_name == "list":
        assert set(names) <= {"member"}
        for child in element:
            _assert_matches(child, shape.member)
