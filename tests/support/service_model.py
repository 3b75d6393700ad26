"""The operations of S3 as the newest botocore knows them, and something to ask each of them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import boto3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.session import get_session

if TYPE_CHECKING:
    from botocore.awsrequest import AWSPreparedRequest
    from botocore.model import OperationModel, Shape

MODEL = get_session().get_service_model("s3")
VALUES = {
    "Bucket": "bucket",
    "Key": "key",
    "PartNumber": 1,
    "CopySource": "bucket/key",
    "RenameSource": "bucket/key",
    "MaxDirectoryBuckets": 1,  # else nothing but the host tells it from ListBuckets
    "NotificationConfiguration": {},
    "RequestPaymentConfiguration": {"Payer": "BucketOwner"},
    "VersioningConfiguration": {"Status": "Enabled"},
}


def parameters_of(operation: OperationModel) -> dict[str, Any]:
    """What an operation can't do without."""
    shape = operation.input_shape
    wanted = {*shape.required_members, *(VALUES.keys() & shape.members)} if shape else set()
    return {name: value_of(name, shape.members[name]) for name in sorted(wanted)}


def value_of(name: str, shape: Shape) -> Any:
    """Something that a member may be."""
    if name in VALUES:
        return VALUES[name]
    match shape.type_name:
        case "structure":
            members = shape.required_members or list(shape.members)[:1]
            return {member: value_of(member, shape.members[member]) for member in members}
        case "list":
            return [value_of(name, shape.member)]
        case "string":
            return shape.enum[0] if shape.enum else "value-of-some-length"
        case "boolean":
            return True
        case "blob":
            return b"bytes"
        case "timestamp":
            return "2030-01-01T00:00:00Z"
        case _:
            return 1


class Sent(Exception):
    """A request has come as far as the network."""

    def __init__(self, request: AWSPreparedRequest) -> None:
        super().__init__()
        self.request = request


class Writer:
    """Has botocore write requests and sends none."""

    def __init__(self) -> None:
        self._client: Any = boto3.client(
            "s3",
            endpoint_url="http://127.0.0.1:9000",
            region_name="us-east-1",
            config=Config(
                signature_version=UNSIGNED,
                s3={"addressing_style": "path"},
                retries={"total_max_attempts": 1},
            ),
        )
        self._client.meta.events.register("before-send.s3", self._end)
        methods = self._client.meta.method_to_api_mapping
        self._methods = {operation: method for method, operation in methods.items()}

    def _end(self, request: AWSPreparedRequest, **_: Any) -> None:
        raise Sent(request)

    def request_of(self, operation: OperationModel) -> AWSPreparedRequest:
        """The request that an operation is, with what it can't do without."""
        try:
            getattr(self._client, self._methods[operation.name])(**parameters_of(operation))
        except Sent as sent:
            return sent.request
        raise AssertionError(f"botocore sent nothing for {operation.name}")
