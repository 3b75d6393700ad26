"""Generic GET, PUT and DELETE operations for bucket configurations.

`rucket.wire.s3.validation.configuration_checks` contains the rules for each kind. Source: S3 API
Reference, the section on each operation.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import (
    BucketLoggingStatus,
    Configuration,
    encode_configuration,
    find_configuration,
)
from rucket.model.errors import OperationNotImplemented
from rucket.service.s3 import buckets
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import Operation, S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.requested_configuration import requested_configuration
from rucket.wire.xml.configurations import (
    CONFIGURATION_SIZE_BYTES_MAX,
    write_configuration,
)
from rucket.wire.xml.reader import parse_document
from rucket.wire.xml.writer import document

if TYPE_CHECKING:
    from rucket.model.errors import S3Error
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext
    from rucket.wire.xml.reader import Element


type Check[T] = Callable[[T, BucketInfo, ServiceContext], Configuration]
"""Validates a client's configuration and returns its stored form. Raises S3Error if it is
invalid.
"""

_NO_CONTENT = 204


@dataclass(frozen=True, slots=True)
class BucketDocument[T: Configuration]:
    """A kind of bucket configuration, with its GET and PUT operations.

    Attributes:
        operation: the S3 operation name without the Get or Put prefix.
        name: the key in `BucketInfo.configurations`.
        kind: the type of the configuration in requests.
        root: the root element of the document.
        not_found_error: the error for a missing configuration, or None to return an empty document.
        stored_kind: the stored type, if it differs from `kind`.
        authorize: checks the permissions that depend on the content of a valid configuration.
    """

    operation: str
    name: str
    kind: type[T]
    root: str
    check: Check[T]
    not_found_error: type[S3Error] | None = None
    stored_kind: type[Configuration] | None = None
    authorize: Callable[[S3Request, ServiceContext, BucketInfo, T], Awaitable[None]] | None = None

    async def get(self, request: S3Request, context: ServiceContext) -> S3Response:
        """Returns the bucket's configuration."""
        bucket = bucket_of(context, request, f"Get{self.operation}")
        kind = self.stored_kind or self.kind
        found = find_configuration(bucket, self.name, kind)
        if found is None:
            if self.not_found_error is not None:
                raise self.not_found_error(BucketName=bucket.name)
            found = kind()
        return xml_response(write_configuration(found, self.root))

    async def put(self, request: S3Request, context: ServiceContext) -> S3Response:
        """Sets the bucket's configuration. For some kinds of configuration, S3 has no DELETE
        operation, so an empty document removes the configuration.
        """
        bucket_of(context, request, f"Put{self.operation}")
        requested = await requested_configuration(request, context, self.root, self.kind)
        await retry_if_overtaken(lambda: self._store(request, context, requested))
        return S3Response()

    async def _store(self, request: S3Request, context: ServiceContext, requested: T) -> None:
        bucket = bucket_of(context, request, f"Put{self.operation}")
        configuration = self.check(requested, bucket, context)
        if self.authorize is not None:
            await self.authorize(request, context, bucket, requested)
        is_empty = configuration == BucketLoggingStatus()
        stored = None if is_empty else encode_configuration(configuration)
        await buckets.put_configuration(context, bucket, self.name, stored)


@dataclass(frozen=True, slots=True)
class FixedDocument:
    """A configuration that is the same for all buckets, with its GET and PUT operations. See
    `BucketDocument`.

    Attributes:
        matches: whether a client's document matches the fixed configuration. Any other document
            is rejected. Raises MalformedXML for a malformed document.
        content: the content of the root element.
        get_operation: the name of the GET operation, if it does not start with Get.
    """

    operation: str
    root: str
    matches: Callable[[Element], bool] = lambda _: False
    content: str = ""
    get_operation: str = ""

    async def get(self, request: S3Request, context: ServiceContext) -> S3Response:
        """Returns the configuration, which is the same for every bucket."""
        bucket_of(context, request, self.get_operation or f"Get{self.operation}")
        return xml_response(document(self.root, self.content))

    async def put(self, request: S3Request, context: ServiceContext) -> S3Response:
        """Accepts only a document that matches the fixed configuration."""
        bucket_of(context, request, f"Put{self.operation}")
        body = await read_small_body(request.body, CONFIGURATION_SIZE_BYTES_MAX)
        if not self.matches(parse_document(body, self.root, CONFIGURATION_SIZE_BYTES_MAX)):
            raise OperationNotImplemented(
                "Rucket does not support the requested bucket configuration.",
                ResourceType=self.root,
            )
        return S3Response()


def delete_configuration(operation_name: str, name: str) -> Operation:
    """Builds an operation that deletes a configuration. Deleting a missing configuration
    succeeds.
    """

    async def operation(request: S3Request, context: ServiceContext) -> S3Response:
        await retry_if_overtaken(
            lambda: buckets.delete_configuration(
                context, bucket_of(context, request, operation_name), name
            )
        )
        return S3Response(_NO_CONTENT)

    return operation


def absent_configuration(operation_name: str, not_found_error: type[S3Error]) -> Operation:
    """Builds a handler for an unsupported configuration type. It always reports "not found"."""

    async def operation(request: S3Request, context: ServiceContext) -> S3Response:
        raise not_found_error(BucketName=bucket_of(context, request, operation_name).name)

    return operation
