"""An upload by an HTML form: fields, and then the file, as multipart/form-data.

The file comes last, so that it can be written while it comes in; later fields are ignored. Source:
S3 API Reference, "POST Object"; RFC 7578.
"""

from __future__ import annotations

import re
from collections import deque
from typing import TYPE_CHECKING

from python_multipart.exceptions import FormParserError
from python_multipart.multipart import MultipartParser, parse_options_header

from rucket.model.checksums import ChecksumAlgorithm
from rucket.model.errors import (
    EntityTooLarge,
    EntityTooSmall,
    InvalidArgument,
    MalformedPOSTRequest,
    MaxPostPreDataLengthExceededError,
    PreconditionFailed,
)
from rucket.wire.s3.protocol.checksums import check_digest, new_hasher, parse_declared_checksum

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.s3.protocol.checksums import DeclaredChecksum, Hasher
    from rucket.wire.s3.protocol.operation import Body

FIELDS_SIZE_BYTES_MAX = 20 * 1024
"""All but the file, boundaries and the headers of parts included."""

_FILE = "file"
_BOUNDARY_LENGTH_MAX = 70
_NAME = re.compile(r"[\x20-\x7e]{1,256}")


class FormUpload:
    """The form in a request's body.

    Attributes:
        fields: by lower-case name; the first of each.
        file_name: the file's name in the browser, without folders.

    Raises:
        PreconditionFailed: it is the body of no form.
        MalformedPOSTRequest: its parts can't be told apart.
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
        self._size_bytes = 0  # up to the file
        self._boundary_size_bytes = len(boundary)
        self._is_file = False
        self._file_has_ended = False
        self._pieces: deque[bytes] = deque()
        self._parser = MultipartParser(
            boundary,
            {
                "on_part_begin": self._forget_headers,
                "on_header_field": self._add_header,
                "on_header_value": self._add_header_value,
                "on_header_end": self._end_header,
                "on_headers_finished": self._begin_part,
                "on_part_data": self._add_data,
                "on_part_end": self._end_part,
            },
        )

    async def read_fields(self) -> None:
        """Reads up to where the file begins.

        Raises:
            MalformedPOSTRequest, InvalidArgument: this is no form, or has no file.
            MaxPostPreDataLengthExceededError: the fields are longer than 20 KB.
        """
        received_bytes = 0
        while not self._is_file:
            # Bytes before the first boundary are in no part, and yet there can be many of them.
            if received_bytes > FIELDS_SIZE_BYTES_MAX:
                raise MaxPostPreDataLengthExceededError
            read_bytes = await self._read_on()
            received_bytes += read_bytes
            if not read_bytes:
                raise InvalidArgument(
                    "POST requires exactly one file upload per request.",
                    ArgumentName="file",
                    ArgumentValue="0",
                )

    async def read_file(self) -> bytes:
        """The next piece of the file, empty at its end."""
        while not self._pieces and not self._file_has_ended:
            if not await self._read_on():
                raise MalformedPOSTRequest
        if self._pieces:
            return self._pieces.popleft()
        while await self._body.read():
            pass  # later fields
        return b""

    async def _read_on(self) -> int:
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

    def _forget_headers(self) -> None:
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
            self._pieces.append(data[start:end])
        elif not self._is_file:
            self._count(end - start)
            self._value += data[start:end]

    def _end_part(self) -> None:
        if self._is_file:
            self._file_has_ended = True
        elif _NAME.fullmatch(self._name):
            self.fields.setdefault(self._name, self._value.decode("utf-8", "replace"))


class FormFile:
    """The file of a form, as a body: see `rucket.wire.s3.protocol.operation.Body`.

    Args:
        form: whose fields have been read.
        headers: made of the fields.
        size_bytes_range: how small and how large it may be.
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
        """The next piece, empty at the end.

        Raises:
            EntityTooLarge: there is more than the form's policy allows.
        """
        piece = await self._form.read_file()
        self._size_bytes += len(piece)
        if self._size_bytes > self._range[1]:
            raise EntityTooLarge(
                ProposedSize=str(self._size_bytes), MaxSizeAllowed=str(self._range[1])
            )
        return piece

    def hashers(self) -> list[Hasher]:
        """The hashers, which must see every byte."""
        return [] if self._hasher is None else [self._hasher]

    def hasher_of(self, algorithm: ChecksumAlgorithm) -> Hasher | None:
        """The one that computes this checksum, if one does."""
        declared = self.declared_checksum
        return self._hasher if declared is not None and declared.algorithm is algorithm else None

    def verify(self) -> None:
        """Compares the checksum and the size with the declared ones.

        Raises:
            BadDigest, EntityTooSmall: they differ.
        """
        if self._size_bytes < self._range[0]:
            raise EntityTooSmall(
                ProposedSize=str(self._size_bytes), MinSizeAllowed=str(self._range[0])
            )
        if self.declared_checksum is not None and self._hasher is not None:
            expected = self.declared_checksum.expected_digest({})
            check_digest(self.declared_checksum.algorithm, expected, self._hasher.digest())
