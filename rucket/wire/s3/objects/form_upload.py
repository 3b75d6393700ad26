"""Parses a browser form upload (multipart/form-data).

The file is the last field, so that it can be stored as it arrives. Fields after the file are
ignored. Source: S3 API Reference, "POST Object", and RFC 7578.
"""

from __future__ import annotations

import re
from collections import deque
from typing import TYPE_CHECKING

from python_multipart.exceptions import FormParserError
from python_multipart.multipart import MultipartParser, parse_options_header

from rucket.model.errors import (
    EntityTooLarge,
    EntityTooSmall,
    InvalidArgument,
    MalformedPOSTRequest,
    MaxPostPreDataLengthExceededError,
    PreconditionFailed,
)
from rucket.model.objects.checksums import ChecksumAlgorithm
from rucket.service.data.checksum_hashers import new_hasher
from rucket.wire.s3.protocol.checksums import check_digest, parse_declared_checksum

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.data.checksum_hashers import Hasher
    from rucket.wire.s3.protocol.checksums import DeclaredChecksum
    from rucket.wire.s3.protocol.operation import Body

FIELDS_SIZE_BYTES_MAX = 20 * 1024
"""The size limit for everything except the file, including boundaries and part headers."""

_FILE = "file"
_BOUNDARY_LENGTH_MAX = 70
_NAME = re.compile(r"[\x20-\x7e]{1,256}")


class FormUpload:
    """A streaming parser for the form in a request body.

    Attributes:
        fields: the first value of each field, by lowercase name.
        file_name: the file name that the browser sent, without directories.

    Raises:
        PreconditionFailed: the content type is not multipart/form-data.
        MalformedPOSTRequest: the boundary is missing or too long.
    """

    def __init__(self, body: Body, content_type: str) -> None:
        kind, options = parse_options_header(content_type)
        boundary = options.get(b"boundary", b"")
        if kind.lower() != b"multipart/form-data":
            raise PreconditionFailed(
                Condition="Bucket POST must be of the enclosure-type multipart/form-data"
            )
        if not 0 < len(boundary) <= _BOUNDARY_LENGTH_MAX:
            raise MalformedPOSTRequest
        self._body = body
        self.memory = body.memory
        self.fields: dict[str, str] = {}
        self.file_name = ""
        self._header = bytearray()
        self._header_value = bytearray()
        self._headers: dict[str, bytes] = {}
        self._name = ""
        self._value = bytearray()
        self._size_bytes = 0  # bytes before the file
        self._boundary_size_bytes = len(boundary)
        self._is_file = False
        self._file_has_ended = False
        self._chunks: deque[bytes] = deque()
        self._parser = MultipartParser(
            boundary,
            {
                "on_part_begin": self._reset_headers,
                "on_header_field": self._add_header,
                "on_header_value": self._add_header_value,
                "on_header_end": self._end_header,
                "on_headers_finished": self._begin_part,
                "on_part_data": self._add_data,
                "on_part_end": self._end_part,
            },
        )

    async def read_fields(self) -> None:
        """Reads the fields that precede the file.

        Raises:
            MalformedPOSTRequest, InvalidArgument: the form is malformed or has no file.
            MaxPostPreDataLengthExceededError: the fields are longer than 20 KB.
        """
        received_bytes = 0
        while not self._is_file:
            # The preamble before the first boundary belongs to no part, but must also be limited.
            if received_bytes > FIELDS_SIZE_BYTES_MAX:
                raise MaxPostPreDataLengthExceededError
            read_bytes = await self._feed_parser()
            received_bytes += read_bytes
            if not read_bytes:
                raise InvalidArgument(
                    "POST requires exactly one file upload per request.",
                    ArgumentName="file",
                    ArgumentValue="0",
                )

    async def read_file(self) -> bytes:
        """Returns the next chunk of the file, or empty bytes at the end."""
        while not self._chunks and not self._file_has_ended:
            if not await self._feed_parser():
                raise MalformedPOSTRequest
        if self._chunks:
            return self._chunks.popleft()
        while await self._body.read():
            pass  # skip the fields after the file
        return b""

    async def _feed_parser(self) -> int:
        data = await self._body.read()
        if data:
            try:
                self._parser.write(bytes(data))
            except FormParserError as error:
                raise MalformedPOSTRequest from error
        return len(data)

    def _count(self, size_bytes: int) -> None:
        if not self._is_file:
            self._size_bytes += size_bytes
            if self._size_bytes > FIELDS_SIZE_BYTES_MAX:
                raise MaxPostPreDataLengthExceededError

    def _reset_headers(self) -> None:
        self._count(self._boundary_size_bytes)
        self._headers.clear()

    def _add_header(self, data: bytes, start: int, end: int) -> None:
        self._count(end - start)
        self._header += data[start:end]

    def _add_header_value(self, data: bytes, start: int, end: int) -> None:
        self._count(end - start)
        self._header_value += data[start:end]

    def _end_header(self) -> None:
        self._headers[self._header.decode("latin-1").lower()] = bytes(self._header_value)
        self._header.clear()
        self._header_value.clear()

    def _begin_part(self) -> None:
        _, options = parse_options_header(self._headers.get("content-disposition", b""))
        self._name = options.get(b"name", b"").decode("utf-8", "replace").lower()
        self._value.clear()
        if self._name == _FILE and not self._file_has_ended:
            self._is_file = True
            path = options.get(b"filename", b"").decode("utf-8", "replace")
            self.file_name = path.replace("\\", "/").rpartition("/")[2]

    def _add_data(self, data: bytes, start: int, end: int) -> None:
        if self._is_file and not self._file_has_ended:
            self._chunks.append(data[start:end])
        elif not self._is_file:
            self._count(end - start)
            self._value += data[start:end]

    def _end_part(self) -> None:
        if self._is_file:
            self._file_has_ended = True
        elif _NAME.fullmatch(self._name):
            self.fields.setdefault(self._name, self._value.decode("utf-8", "replace"))


class FormFile:
    """Presents the file in a form as a `rucket.wire.s3.protocol.operation.Body`.

    Args:
        form: the form, whose fields must already have been read.
        headers: the headers derived from the form's fields.
        size_bytes_range: the minimum and maximum file size.
    """

    md5: Hasher | None = None
    size_bytes: int | None = None

    def __init__(
        self, form: FormUpload, headers: Mapping[str, str], size_bytes_range: tuple[int, int]
    ) -> None:
        self._form = form
        self.memory = form.memory
        self._range = size_bytes_range
        self._size_bytes = 0
        self.declared_checksum: DeclaredChecksum | None = parse_declared_checksum(headers)
        self._hasher: Hasher | None = None
        if self.declared_checksum is not None:
            self._hasher = new_hasher(self.declared_checksum.algorithm)
            if self.declared_checksum.algorithm is ChecksumAlgorithm.MD5:
                self.md5 = self._hasher

    async def read(self) -> bytes:
        """Returns the next chunk, or empty bytes at the end.

        Raises:
            EntityTooLarge: the file is larger than the form's policy allows.
        """
        chunk = await self._form.read_file()
        self._size_bytes += len(chunk)
        if self._size_bytes > self._range[1]:
            raise EntityTooLarge(
                ProposedSize=str(self._size_bytes), MaxSizeAllowed=str(self._range[1])
            )
        return chunk

    def hashers(self) -> list[Hasher]:
        """Returns the hashers, which must be fed every byte."""
        return [] if self._hasher is None else [self._hasher]

    def hasher_of(self, algorithm: ChecksumAlgorithm) -> Hasher | None:
        """Returns the hasher for `algorithm`, or None if the form has no such checksum."""
        declared = self.declared_checksum
        return self._hasher if declared is not None and declared.algorithm is algorithm else None

    def verify(self) -> None:
        """Checks the file's checksum and minimum size.

        Raises:
            BadDigest, EntityTooSmall: a check failed.
        """
        if self._size_bytes < self._range[0]:
            raise EntityTooSmall(
                ProposedSize=str(self._size_bytes), MinSizeAllowed=str(self._range[0])
            )
        if self.declared_checksum is not None and self._hasher is not None:
            expected = self.declared_checksum.expected_digest({})
            check_digest(self.declared_checksum.algorithm, expected, self._hasher.digest())
