"""Manages the IAM resources of a region's root account."""

from __future__ import annotations

import json
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any, Self

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.clients.admin import AccessKeyPair
from rucket_platform.clients.boto_session import shared_session
from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.errors import AdminApiError, ServerUnreachable

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.connection import Connection

POLICY_NAME = "stack"
"""The name of the inline policy that a stack manages."""


@dataclass(frozen=True, slots=True)
class IamUserRecord:
    """An IAM user as reported by the server.

    Attributes:
        policy: The inline policy that `put_policy` manages, or None if it is missing.
        description: The `User` element of IAM's response.
    """

    user_id: str
    path: str
    policy: Mapping[str, Any] | None
    access_key_ids: tuple[str, ...]
    description: Mapping[str, Any]


class IamClient:
    """A context manager for the IAM API of one region.

    Every method raises `AdminApiError` if the server refuses the request, and `ServerUnreachable`
    if the server does not respond.
    """

    def __init__(self, connection: Connection) -> None:
        self._endpoint = connection.endpoint
        with shared_session() as session:
            self._client: Any = session.client(
                "iam",
                endpoint_url=connection.endpoint,
                region_name=connection.s3_region,
                aws_access_key_id=connection.access_key_id,
                aws_secret_access_key=connection.secret_access_key,
                aws_session_token=connection.session_token,
                verify=ca_file_for(connection.authority),
                # Retrying CreateAccessKey could leave behind a key whose secret was never received.
                config=Config(
                    retries={"total_max_attempts": 1},
                    connect_timeout=5,
                    read_timeout=30,
                    proxies=connection.proxies,
                ),
            )

    @property
    def client(self) -> Any:
        """The client that sends the requests."""
        return self._client

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._client.close()

    @cached_property
    def account_id(self) -> str:
        """The ID of the account that the connection's key belongs to."""
        return str(self.call("get_user")["User"]["Arn"].split(":")[4])

    def find_user(self, name: str) -> IamUserRecord | None:
        """Return the user, or None if it does not exist."""
        found = self.call_if_exists("get_user", UserName=name)
        if found is None:
            return None
        policy = self.call_if_exists("get_user_policy", UserName=name, PolicyName=POLICY_NAME)
        keys = self.call("list_access_keys", UserName=name)["AccessKeyMetadata"]
        return IamUserRecord(
            user_id=found["User"]["UserId"],
            path=found["User"]["Path"],
            policy=None if policy is None else policy["PolicyDocument"],
            access_key_ids=tuple(key["AccessKeyId"] for key in keys),
            description=found["User"],
        )

    def create_user(self, name: str, path: str) -> IamUserRecord:
        """Create a user without permissions or access keys."""
        user = self.call("create_user", UserName=name, Path=path)["User"]
        return IamUserRecord(user["UserId"], path, None, (), user)

    def put_policy(self, name: str, policy: Mapping[str, Any]) -> None:
        """Create or replace the inline policy that the stack manages for the user."""
        document = json.dumps(policy)
        self.call("put_user_policy", UserName=name, PolicyName=POLICY_NAME, PolicyDocument=document)

    def create_access_key(self, name: str) -> AccessKeyPair:
        """Create a random access key. The server never returns the secret again."""
        key = self.call("create_access_key", UserName=name)["AccessKey"]
        return AccessKeyPair(key["AccessKeyId"], key["SecretAccessKey"])

    def delete_access_key(self, name: str, access_key_id: str) -> None:
        """Delete an access key if it exists."""
        self.call_if_exists("delete_access_key", UserName=name, AccessKeyId=access_key_id)

    def delete_user(self, name: str) -> None:
        """Delete a user, if it exists, along with its access keys and policies."""
        record = self.find_user(name)
        if record is None:
            return
        for access_key_id in record.access_key_ids:
            self.delete_access_key(name, access_key_id)
        for policy in self.call("list_user_policies", UserName=name)["PolicyNames"]:
            self.call_if_exists("delete_user_policy", UserName=name, PolicyName=policy)
        for policy in self.call("list_attached_user_policies", UserName=name)["AttachedPolicies"]:
            self.call_if_exists("detach_user_policy", UserName=name, PolicyArn=policy["PolicyArn"])
        self.call_if_exists("delete_user", UserName=name)

    def list_all(self, operation: str, list_field: str, **parameters: Any) -> list[Any]:
        """Call a paginated operation, and collect the items in `list_field` from every page."""
        items = []
        while True:
            page = self.call(operation, **parameters)
            items += page[list_field]
            if not page.get("IsTruncated"):
                return items
            parameters["Marker"] = page["Marker"]

    def call_if_exists(self, operation: str, **parameters: Any) -> Any:
        """Like `call`, but return None if the resource does not exist."""
        try:
            return self.call(operation, **parameters)
        except AdminApiError as error:
            if error.code != "NoSuchEntity":
                raise
            return None

    def call(self, operation: str, **parameters: Any) -> Any:
        """Call an operation by its boto3 name, and return the response."""
        try:
            return getattr(self._client, operation)(**parameters)
        except ClientError as error:
            details = error.response.get("Error", {})
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            raise AdminApiError(
                status, details.get("Code", ""), details.get("Message", "")
            ) from error
        except BotoCoreError as error:
            raise ServerUnreachable(
                f"the IAM API at {self._endpoint} is not responding: {error}"
            ) from error
