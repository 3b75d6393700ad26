"""The operations on configurations of buckets: get, put and delete, for each kind alike.

The particulars of a kind are in its check (`rucket.wire.s3.validation.configuration_checks`).
Source: S3 API Reference, the page of each operation.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Generic, TypeVar

from rucket.model.configurations import (
    BucketLoggingStatus,
    Configuration,
    Tagging,
    encode_configuration,
    find_configuration,
)
from rucket.model.errors import OperationNotImplemented
from rucket.service.s3 import buckets
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.body import read_small
from rucket.wire.s3.protocol.operation import Operation, S3Request, S3Response, xml_response
from rucket.wire.xml.configurations import (
    CONFIGURATION_SIZE_BYTES_MAX,
    read_configuration,
    write_configuration,
)
from rucket.wire.xml.reader import parse_document
from rucket.wire.xml.writer import document

if TYPE_CHECKING:
    from rucket.model.errors import S3Error
    from rucket.model.records import BucketInfo
    from rucket.service.gateway import Gateway
    from rucket.wire.xml.reader import Element

T = TypeVar("T", bound=Configuration)

Check = Callable[[T, "BucketInfo", "Gateway"], Configuration]
"""Returns the stored form of a client's configuration; raises S3Error if a bucket can't have it."""

_NO_CONTENT = 204


@dataclass(frozen=True, slots=True)
class BucketDocument(Generic[T]):
    """A kind of configuration, with the operations of GET and PUT.

    Attributes:
        operation: their name in S3, without Get and Put.
        action: that the requester needs permission for, likewise.
        name: in `BucketInfo.configurations`.
        kind: as requests have it.
        root: the outermost element of the document.
        absence: S3's error where there is none; None for an empty document.
        stored_kind: where that is another one.
        put_status: of the answer to PUT.
    """

    operation: str
    action: str
    name: str
    kind: type[T]
    root: str
    check: Check[T]
    absence: type[S3Error] | None = None
    stored_kind: type[Configuration] | None = None
    put_status: int = 200

    async def get(self, request: S3Request, gateway: Gateway) -> S3Response:
        """Answers with the configuration of a bucket."""
        bucket = bucket_of(gateway, request, f"s3:Get{self.action}")
        kind = self.stored_kind or self.kind
        found = find_configuration(bucket, self.name, kind)
        if found is None:
            if self.absence is not None:
                raise self.absence(BucketName=bucket.name)
            found = kind()
        return xml_response(write_configuration(found, self.root))

    async def put(self, request: S3Request, gateway: Gateway) -> S3Response:
        """Configures a bucket. An empty document may remove the configuration: for some kinds S3
        has no DELETE.
        """
        bucket = bucket_of(gateway, request, f"s3:Put{self.action}")
        body = await read_small(request.body, CONFIGURATION_SIZE_BYTES_MAX)
        wanted = self.check(read_configuration(body, self.root, self.kind), bucket, gateway)
        is_nothing = wanted in (BucketLoggingStatus(), Tagging())
        stored = None if is_nothing else encode_configuration(wanted)
        await buckets.put_configuration(gateway, bucket, self.name, stored)
        return S3Response(self.put_status)


@dataclass(frozen=True, slots=True)
class FixedDocument:
    """A configuration that all buckets have, with the operations of GET and PUT; see
    `BucketDocument`.

    Attributes:
        is_the_case: whether a client's document changes nothing; all others are refused. Raises
            MalformedXML if it is malformed.
        content: of the outermost element.
    """

    operation: str
    action: str
    root: str
    is_the_case: Callable[[Element], bool] = lambda _: False
    content: str = ""

    async def get(self, request: S3Request, gateway: Gateway) -> S3Response:
        """Answers with the configuration."""
        bucket_of(gateway, request, f"s3:Get{self.action}")
        return xml_response(document(self.root, self.content))

    async def put(self, request: S3Request, gateway: Gateway) -> S3Response:
        """Accepts what is the case."""
        bucket_of(gateway, request, f"s3:Put{self.action}")
        body = await read_small(request.body, CONFIGURATION_SIZE_BYTES_MAX)
        if not self.is_the_case(parse_document(body, self.root, CONFIGURATION_SIZE_BYTES_MAX)):
            raise OperationNotImplemented(
                "This configuration isn't implemented.", ResourceType=self.root
            )
        return S3Response()


def delete_configuration(action: str, name: str) -> Operation:
    """An operation that takes a configuration away; deleting a missing one succeeds."""

    async def operation(request: S3Request, gateway: Gateway) -> S3Response:
        bucket = bucket_of(gateway, request, action)
        if name in bucket.configurations:
            await buckets.put_configuration(gateway, bucket, name, None)
        return S3Response(_NO_CONTENT)

    return operation


def absent_configuration(action: str, absence: type[S3Error]) -> Operation:
    """An operation that answers that there is none, of a kind that no bucket has."""

    async def operation(request: S3Request, gateway: Gateway) -> S3Response:
        raise absence(BucketName=bucket_of(gateway, request, action).name)

    return operation
